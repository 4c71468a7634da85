"""Extra columns from a custom feature function, from the source file to the package."""

import pickle
import sys

import mlflow.pyfunc
import numpy as np
import pytest
from sluice_components.errors import ProjectError, TrainingError
from sluice_components.evaluate.champion import load_champion
from sluice_components.model_file import dump_model
from sluice_components.model_inputs import select_inputs
from sluice_components.personal import mark_personal
from sluice_components.project.config import as_parameter
from sluice_components.project.features import OwnFunction
from sluice_components.project.load import load_project
from sluice_package.manifest import verify
from sluice_package.schema import Column
from support.data.project_texts import changed, write_project
from support.data.training_rows import FEATURES, estimator, fitted, trips
from support.messages import raises
from support.models.package_making import trip_package, trip_project

TEXT = """\
import numpy as np


def add_speed(frame):
    frame["speed"] = frame["distance"] / (frame["hour"] - 5)
    frame["part"] = np.where(frame["hour"] > 17, "evening", "day")
    return frame
"""
TREES = estimator("ensemble.HistGradientBoostingClassifier", max_iter=5)


def own(text: str = TEXT):
    function = OwnFunction(name="my_features.add_speed", source=text)
    return FEATURES.model_copy(update={"function": function})


def forget_modules():
    """Unload the custom modules, as in a new process."""
    for name in [name for name in sys.modules if name.startswith(("my_features_", "own_columns_"))]:
        del sys.modules[name]


@pytest.mark.parametrize("learner", [estimator(max_iter=300), TREES], ids=["linear", "trees"])
def test_a_model_includes_its_function_and_gives_requests_the_same_columns(learner):
    frame = trips()
    model = fitted(frame, learner, own()).model
    inputs = select_inputs(frame, FEATURES.names)
    cells = model[0].transform(inputs)
    content = dump_model(model)
    forget_modules()

    again = pickle.loads(content)

    assert list(cells) == ["distance", "hour", "carrier", "speed", "part"]
    asked = inputs.assign(hour=frame["hour"], carrier=frame["carrier"].astype(object))
    assert again[0].transform(asked).equals(cells)
    assert np.array_equal(again.predict_proba(asked), model.predict_proba(inputs))


@pytest.mark.parametrize(
    ("body", "code", "names"),
    [
        ("return frame[['speed']]", "FunctionFailed", ["my_features.py:2", "KeyError", "speed"]),
        ("return frame['hour']", "FunctionFailed", ["my_features.py:1", "add_speed"]),
        ("return frame", "FunctionFailed", ["add_speed"]),
        (
            "return frame.assign(hour=0)",
            "FunctionFailed",
            ["my_features.py:1", "add_speed", "'hour'"],
        ),
        (
            "return frame.assign(late=frame['hour'] - frame['hour'].mean())",
            "RowDependentFunction",
            ["'late'"],
        ),
        (
            "return frame.assign(late=frame['hour'] > frame['hour'].median())",
            "RowDependentFunction",
            ["'late'"],
        ),
        (
            "return frame.assign(**{name: 1 for name in frame['carrier'].unique()})",
            "FunctionFailed",
            ["AA", "BB", "CC"],
        ),
        (
            "import nowhere",
            "FunctionFailed",
            ["my_features.py:2", "ModuleNotFoundError: No module named 'nowhere'"],
        ),
    ],
)
def test_function_errors_are_reported_with_file_and_line(body, code, names):
    with raises(TrainingError, code, "features.function", *names):
        fitted(trips(), features=own(f"def add_speed(frame):\n    {body}\n"))


def test_sums_may_be_rounded_differently_for_a_single_row():
    body = "pd.concat([frame['distance'] / (n + 3) for n in range(11)], axis=1).sum(axis=1)"
    text = f"import pandas as pd\ndef add_speed(frame):\n    return frame.assign(total={body})\n"

    assert "total" in fitted(trips(), features=own(text)).model[0].numbers_


def test_a_function_that_its_decorator_hides_is_refused():
    text = "def hide(one):\n    return lambda frame: one(frame)\n@hide\ndef add_speed(frame): ..."

    with raises(TrainingError, "FunctionHiddenByDecorator", "my_features.py", "add_speed"):
        fitted(trips(), features=own(text))


def test_errors_of_a_function_show_no_value_of_a_personal_column():
    frame = mark_personal(trips(), [Column(name="distance", type="float", personal=True)])
    text = "def add_speed(frame):\n    return {}[frame['distance'].max()]\n"

    with raises(TrainingError, "FunctionFailed", "my_features.py:2", "KeyError") as error:
        fitted(frame, features=own(text))
    assert str(frame["distance"].max()) not in str(error.value)


@pytest.mark.parametrize(
    ("text", "code", "names"),
    [
        (None, "FileNotFound", ["my_features.py"]),
        ("def add_sped(frame): ...", "UnknownFunction", ["'add_speed'", "'add_sped'"]),
        ("x = 1\ndef add_speed(frame: ...", "InvalidSyntax", ["my_features.py:2"]),
        (
            "import nowhere\ndef add_speed(frame): ...",
            "MissingModule",
            ["my_features.py:1", "nowhere"],
        ),
        ("import raw\ndef add_speed(frame): ...", "LocalImport", ["my_features.py:1", "raw"]),
        ("def add_speed(frame):\n    import raw", "LocalImport", ["my_features.py:2", "raw"]),
    ],
)
def test_a_module_is_validated_before_any_data_is_read(tmp_path, text, code, names):
    (tmp_path / "raw.py").write_text("")
    if text is not None:
        (tmp_path / "my_features.py").write_text(text)
    asked = changed(("[plan]}", "[plan], function: my_features.add_speed}"))

    with raises(ProjectError, "InvalidProject", "features.function", *names) as error:
        load_project(write_project(tmp_path, asked))

    assert [one.code for one in error.value.problems] == [code]


def test_the_function_source_is_embedded_in_the_project(tmp_path):
    (tmp_path / "my_features.py").write_text(TEXT, encoding="utf-8-sig")  # as Windows saves it
    asked = changed(("[plan]}", "[plan], function: my_features.add_speed}"))

    project = load_project(write_project(tmp_path, asked))

    assert as_parameter(project.features)["function"]["source"] == TEXT


@pytest.mark.slow
def test_packages_with_modules_of_the_same_name_do_not_interfere(tmp_path):
    rows = select_inputs(trips(5), FEATURES.names)
    for folder, text in (("one", TEXT), ("two", TEXT.replace("- 5", "+ 5"))):
        features = as_parameter(own(text))
        trip_package(tmp_path / folder, trip_project(features=features))
    forget_modules()

    one, two = (load_champion(tmp_path / name / "package").model for name in ("one", "two"))

    assert not one[0].transform(rows)["speed"].equals(two[0].transform(rows)["speed"])
    speed = rows["distance"] / (rows["hour"] - 5)
    assert one[0].transform(rows)["speed"].equals(speed.where(rows["hour"] > 5))


@pytest.mark.slow
def test_mlflow_loads_the_package_without_the_function_being_imported(tmp_path):
    trip_package(tmp_path, trip_project(features=as_parameter(own())))
    forget_modules()

    found = mlflow.pyfunc.load_model(str(tmp_path / "package"))

    assert len(found.predict(trips(5)[["distance", "hour", "carrier"]])) == 5
    assert verify(tmp_path / "package").difference is None
