"""`sluice init --function`: a project that trains with the function of a script."""

import json

import pytest
from sluice.services.project import write_draft
from sluice.services.training.script import Script
from sluice_components.errors import ProjectError
from sluice_components.project.load import load_project
from sluice_monitor.retraining.training import take_fingerprints
from support.cli.command_line import sluice

SCRIPT = """\
import pandas as pd
from helpers import add
COLUMNS = ["age"]
COLUMNS.append("patient_id")
df = pd.read_csv("ward.csv")
open("ran", "w")
MEAN = df.age.mean()
def fit(rows):
    return add(rows[COLUMNS], MEAN)
df = df[df.age > 21]
model = fit(df)
"""


@pytest.fixture
def folder(tmp_path, monkeypatch):
    rows = (f"{n},{n + 500},{20 + n % 40},{'yes' if n % 3 else 'no'}\n" for n in range(120))
    (tmp_path / "ward.csv").write_text("patient_id,bed_id,age,ill\n" + "".join(rows))
    (tmp_path / "helpers.py").write_text("def add(rows, mean): ...\n")
    monkeypatch.chdir(tmp_path)
    return tmp_path


def draft(folder, address):
    script, file = Script.read(address, folder), folder / "sluice.yaml"
    notes = write_draft("ward", file, {"path": "ward.csv"}, "ill", script=script)
    return load_project(file), "\n".join(notes)


def test_script_is_not_run_and_the_remaining_work_is_listed(folder):
    (folder / "train.py").write_text(SCRIPT)

    written = sluice(folder, "init", "--function", "train.py:fit", "--target", "ill")

    assert written.returncode == 0, written.stderr
    assert not (folder / "ran").exists()
    assert "to do: fit uses `MEAN`" in written.stdout
    assert "`df = df[df.age > 21]`" in written.stdout
    project = load_project(folder / "sluice.yaml")
    assert set(project.features.names) == {"age", "patient_id"}
    assert project.estimator.function.files.keys() == {"training_code.py", "helpers.py"}
    assert "read_csv" not in (folder / "training_code.py").read_text()


def test_module_that_only_defines_things_is_used_in_place(folder):
    (folder / "ward.py").write_text("def fit(X, y): ...\nif __name__ == '__main__':\n    fit()\n")

    project, notes = draft(folder, "ward.py:fit")

    assert project.estimator.name == "ward.fit"
    assert "make fit return its model" in notes
    assert not (folder / "training_code.py").exists()


def test_notebook_loses_its_magics(folder):
    sources = [
        "%matplotlib inline\n!ls\nC = 3",
        "%%sql\nSELECT * FROM x",
        "def fit(df):\n return C",
    ]
    cells = [{"cell_type": "code", "source": [one]} for one in sources]
    (folder / "ward.ipynb").write_text(json.dumps({"cells": cells}))

    draft(folder, "ward.ipynb:fit")

    assert (folder / "training_code.py").read_text() == "C = 3\n\n\ndef fit(df):\n return C\n"


@pytest.mark.parametrize(
    ("address", "code"),
    [
        ("train.py", "InvalidFunctionName"),
        ("train.py:fits", "UnknownFunction"),
        ("absent.py:fit", "UnreadableFile"),
        ("train.py:fit", "FileExists"),
    ],
)
def test_nothing_is_written_for_a_bad_function(folder, address, code):
    (folder / "train.py").write_text(SCRIPT)
    (folder / "training_code.py").write_text("# mine\n")

    with pytest.raises(ProjectError) as raised:
        draft(folder, address)

    assert raised.value.code == code
    assert not (folder / "sluice.yaml").exists()


def test_edited_function_is_new_code_for_retraining(folder):
    (folder / "ward.py").write_text("def fit(rows):\n    return 1\n")
    before = take_fingerprints(draft(folder, "ward.py:fit")[0], folder)

    (folder / "ward.py").write_text("def fit(rows):\n    return 2\n")

    after = take_fingerprints(load_project(folder / "sluice.yaml"), folder)
    assert after.code != before.code
    assert after.parameters == before.parameters


def test_function_gets_yes_and_no_as_the_strings_that_pandas_reads(folder):
    rows = (f"{'yes' if n % 2 else 'no'},{n % 5 == 0},{n % 3}\n" for n in range(120))
    (folder / "ward.csv").write_text("smoker,is_new,ill\n" + "".join(rows))
    (folder / "ward.py").write_text("def fit(X, y): ...\n")

    project, _ = draft(folder, "ward.py:fit")

    assert project.estimator.dtypes == {"smoker": "str[no/yes]"}
    assert {one.name: one.type for one in project.columns}["smoker"] == "boolean"


def test_function_also_gets_a_constant_column_such_as_the_corner_of_an_image(folder):
    rows = (f"0,{n % 7},{n if n < 3 else ''},{n % 3}\n" for n in range(120))
    (folder / "ward.csv").write_text("corner,middle,rare,ill\n" + "".join(rows))
    (folder / "ward.py").write_text("def fit(X, y): ...\n")

    project, _ = draft(folder, "ward.py:fit")

    assert set(project.features.names) == {"corner", "middle"}
