"""Runs `sluice` commands in forks of one process, so that the libraries are imported only once.

`program.py` starts this file with the Python of the program under test. Each input line is a JSON
list of the working directory, two output files and the arguments. Each output line is an exit code.
"""

import importlib
import json
import os
import sys

_PRELOADED = (
    *("pandas", "pyarrow.parquet", "scipy.stats", "sklearn.compose", "sklearn.ensemble"),
    *(
        "sluice_cli.main",
        "sluice.services.labels.file_submission",
        "sluice_cli.rollouts",
        "sluice.services.training.summary",
    ),
    *("mlflow", "mlflow.store.model_registry.sqlalchemy_store"),
    "mlflow.store.tracking.sqlalchemy_store",
)

for module in _PRELOADED:
    importlib.import_module(module)
for line in sys.stdin:
    folder, stdout, stderr, *arguments = json.loads(line)
    if child := os.fork():
        print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), flush=True)
        continue
    os.chdir(folder)
    for descriptor, path in enumerate((os.devnull, stdout, stderr)):
        os.dup2(os.open(path, os.O_RDWR | os.O_CREAT | os.O_TRUNC), descriptor)
    sys.argv = ["sluice", *arguments]
    sys.exit(importlib.import_module("sluice_cli.start").main())
