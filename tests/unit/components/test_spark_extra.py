"""Spark's client ends a `python -c` process when it is imported, unless Sluice prevents that."""

import subprocess
import sys

import pytest

PROGRAM = """
import sys
from sluice_components.model_source import prepare_mlflow
from sluice_components.spark.connection import _import_client

prepare_mlflow()
from mlflow.tracking.request_header.registry import resolve_request_headers

resolve_request_headers()
assert "pyspark.sql.connect" not in sys.modules
_import_client()
resolve_request_headers()
assert "pyspark.sql.connect" in sys.modules and not hasattr(sys, "ps1")
print("done")
"""


@pytest.mark.integration
def test_mlflow_does_not_load_the_client_and_sluice_can():
    assert subprocess.check_output([sys.executable, "-c", PROGRAM], text=True) == "done\n"
