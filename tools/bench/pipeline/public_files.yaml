# The datasets of public_files.py. docs/internals/public-tables.md lists their sources.
# `source` is passed to `sluice init --source`. Only the plain script uses `pandas` and `dates`.
bank: {file: bank-additional.csv, target: "y", pandas: {sep: ";"}}
intents: {file: banking77.csv, target: category}
birds:
  file: birdstrikes.csv
  target: Effect Amount of damage
  dates: {Flight Date: "%Y-%m-%d"}
marvel: {file: marvel-wikia-data.csv, target: ALIGN}
sms:
  file: sms.tsv
  target: label
  source: ["header=[label, text]"]
  pandas: {sep: "\t", names: [label, text]}
letters: {file: letterdata.csv, target: letter}
movies: {file: movies.json, target: IMDB Rating, dates: {Release Date: "%b %d %Y"}}
power: {file: Folds5x2_pp.xlsx, target: EP, pandas: {engine: calamine}}
bikes: {file: SeoulBikeData.csv, target: Rented Bike Count, dates: {Date: "%d/%m/%Y"}}
orders: {file: chipotle.tsv, target: item_price, pandas: {sep: "\t"}}
