# /// script
# requires-python = ">=3.11,<3.13"
# dependencies = [
#   "flaml[automl]==2.7.0",
#   "lightgbm==4.7.0",
#   "pandas==3.1.1",
#   "pyarrow==25.0.1",
#   "scikit-learn==1.9.1",
#   "xgboost-cpu==2.1.4",
# ]
#
# [tool.uv]
# override-dependencies = ["xgboost; sys_platform == 'never'"] # it is xgboost-cpu, less 500 MB
# ///
"""Train FLAML on the rows that `search.py` saved. `search.py` runs this in its own environment.

Usage: `uv run --script flaml_script.py ASKED`. ASKED is JSON with the input folder (`rows`), the
destination of the predictions (`to`), the `target`, and arguments for FLAML's `fit`. Prints a
summary as a line of JSON.
"""

import json
import sys
import time
from pathlib import Path

import pandas as pd
from flaml import AutoML  # type: ignore[import-not-found]

asked = json.loads(sys.argv[1])
folder, to, target = Path(asked["rows"]), Path(asked["to"]), asked["target"]
rows = pd.read_parquet(folder / "train.parquet")
unseen = pd.read_parquet(folder / "holdout.parquet").drop(columns=target)
truth = rows.pop(target)

automl = AutoML()
began = time.monotonic()
automl.fit(rows, truth, **asked["fit"])
seconds = time.monotonic() - began

if asked["fit"]["task"] == "regression":
    answers = pd.DataFrame({"answer": automl.predict(unseen)})
else:
    answers = pd.DataFrame(automl.predict_proba(unseen), columns=automl.classes_)
answers.to_parquet(to / "answers.parquet")
print(json.dumps({"seconds": round(seconds, 1), "estimator": automl.best_estimator}))
