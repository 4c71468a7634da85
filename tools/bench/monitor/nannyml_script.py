# /// script
# requires-python = ">=3.11,<3.13"
# dependencies = ["nannyml==0.13.1", "statsmodels>=0.14"]
#
# [tool.uv]
# override-dependencies = [ # CBPE needs neither, and they are 600 MB
#   "kaleido; sys_platform == 'never'",
#   "nvidia-nccl-cu12; sys_platform == 'never'",
# ]
# ///
"""Estimate accuracy with NannyML's CBPE. `estimate.py` runs this in its own environment.

Usage: `uv run --script nannyml_script.py FOLDER ROWS`. Adds NannyML's census data to the folder's
`NAME.csv` tables, and writes the accuracy of each chunk of ROWS rows to `NAME.json`.
"""

import json
import os
import sys
import time
from pathlib import Path

os.environ["NML_DISABLE_USAGE_LOGGING"] = "1"

import nannyml  # type: ignore[import-not-found]
import pandas as pd

folder, size = Path(sys.argv[1]), int(sys.argv[2])
known, later, truth = nannyml.load_us_census_ma_employment_data()
parts = [known.assign(holdout=True), later.assign(holdout=False, employed=truth["employed"])]
names = {"predicted_probability": "stated", "employed": "truth"}
census = pd.concat(parts).rename(columns=names)[["holdout", "stated", "prediction", "truth"]]
census.to_csv(folder / "census.csv", index=False)

for file in sorted(folder.glob("*.csv")):
    rows = pd.read_csv(file)
    began = time.process_time()
    cbpe = nannyml.CBPE(
        metrics=["accuracy"],
        y_pred_proba="stated",
        y_pred="prediction",
        y_true="truth",
        problem_type="classification_binary",
        chunker=nannyml.SizeBasedChunker(size, incomplete="drop"),
    ).fit(rows[rows["holdout"]])
    result = cbpe.estimate(rows[~rows["holdout"]].drop(columns="truth").reset_index(drop=True))
    seconds = time.process_time() - began
    found = result.filter(period="analysis").to_df()["accuracy"]
    record = {
        "values": found["value"].tolist(),
        "errors": found["sampling_error"].tolist(),
        "seconds": seconds,
    }
    file.with_suffix(".json").write_text(json.dumps(record), encoding="utf-8")
