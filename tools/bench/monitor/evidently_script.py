# /// script
# requires-python = ">=3.11,<3.13"
# dependencies = ["evidently==0.7.23", "pandas==2.3.3", "pyarrow==25.0.1"]
# ///
"""Run Evidently's drift preset on two Parquet files. `speed.py` runs this in its own environment.

Prints the CPU seconds of the report alone and the peak memory, as a line of JSON.
"""

import json
import resource
import sys
import time

import pandas as pd
from evidently import DataDefinition, Dataset, Report  # type: ignore[import-not-found]
from evidently.presets import DataDriftPreset  # type: ignore[import-not-found]

training, current = map(pd.read_parquet, sys.argv[1:])
numbers = list(training.select_dtypes("number"))
texts = [name for name in training if name not in numbers]
definition = DataDefinition(numerical_columns=numbers, categorical_columns=texts)
sets = [Dataset.from_pandas(one, data_definition=definition) for one in (current, training)]
began = time.process_time()
Report([DataDriftPreset()]).run(*sets)
peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024
print(json.dumps({"seconds": time.process_time() - began, "bytes": peak}))
