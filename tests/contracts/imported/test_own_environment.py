"""An import with `python` keeps or reports what the model needs from its original surroundings."""

import os
import subprocess
import sys

import pytest
from support.models.environments import make_interpreter
from support.models.importing import LIVE, Import

pytestmark = [pytest.mark.integration, pytest.mark.extended, pytest.mark.filterwarnings("ignore")]
LATE_IMPORT = """
class Pricer:
    feature_names_in_ = ["usage"]

    def predict(self, rows):
        if (rows.usage == 77.5).any():
            import scalekit
        return rows.usage * 2
"""
READS_FILE = """
import scalekit

class Pricer:
    feature_names_in_ = ["usage"]

    def predict(self, rows):
        with open("rate.txt") as file:
            return rows.usage * float(file.read())
"""


@pytest.fixture
def import_pricer(tmp_path, monkeypatch):
    """Return a function that imports a model from an environment that alone has `scalekit`."""
    monkeypatch.setenv("SLUICE_ENVIRONMENTS", str(tmp_path / "environments"))
    monkeypatch.chdir(tmp_path)

    def import_pricer(source, server):
        monkeypatch.setenv("SLUICE_SERVING_PYTHON", server)
        python = make_interpreter(tmp_path / "origin", 1)
        (tmp_path / "pricer.py").write_text(source)
        save = "import pickle, pricer; pickle.dump(pricer.Pricer(), open('model.pkl', 'wb'))"
        subprocess.run([python, "-c", save], check=True, env=os.environ | {"PYTHONPATH": "."})
        return Import(tmp_path, tmp_path / "model.pkl", python=python, code="pricer.py")

    return import_pricer


def test_a_model_keeps_its_environment_for_a_library_that_only_some_rows_import(import_pricer):
    made = import_pricer(LATE_IMPORT, server="absent")

    assert list(made.predict(LIVE[:1].assign(usage=77.5))["prediction"]) == [155]


def test_a_file_in_the_working_directory_is_reported(import_pricer, tmp_path):
    (tmp_path / "rate.txt").write_text("2")

    made = import_pricer(READS_FILE, server=sys.executable)

    assert "reads a file from the working directory" in made.warnings
