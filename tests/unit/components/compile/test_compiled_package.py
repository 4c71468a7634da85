"""Which model of a package serves requests, and how the choice is reported."""

import json
import shutil
from pathlib import Path
from typing import Any

import pytest
from sluice_components.compile.stage import read_columns
from sluice_package.package import ModelPackage
from sluice_package.predictor import load_predictor
from sluice_package.seal import seal
from support.data.training_rows import trips
from support.messages import assert_message
from support.models.package_making import trip_package, trip_project

COMPILED = "sluice/compiled.json"


@pytest.fixture(scope="module")
def package(tmp_path_factory: pytest.TempPathFactory) -> ModelPackage:
    folder = tmp_path_factory.mktemp("compiled")
    return ModelPackage.open(folder / "package", trip_package(folder))


def seal_copy(package: ModelPackage, to: Path, files: dict[str, bytes | None]) -> ModelPackage:
    shutil.copytree(package.folder, to, dirs_exist_ok=True)
    for path, content in files.items():
        (to / path).unlink()
        if content is not None:
            (to / path).write_bytes(content)
    seal(to, contract=package.contract, profile=package.profile, lineage={}, metrics={}, card="")
    return ModelPackage.open(to)


@pytest.mark.slow
def test_the_compiled_model_serves_without_the_pickle(
    package: ModelPackage, tmp_path: Path
) -> None:
    compiled = load_predictor(seal_copy(package, tmp_path, {"model.pkl": None}))
    original = load_predictor(package, compiled=False)
    columns = read_columns(trips(50, seed=3), package.contract)

    found, expected = compiled.predict_columns(columns), original.predict_columns(columns)

    assert (compiled.engine, original.engine) == ("onnx", "original")
    assert (compiled.datatype, found.predictions) == (original.datatype, expected.predictions)
    assert found.confidences == pytest.approx(expected.confidences)
    assert_message(
        next(line for line in package.card.splitlines() if "ONNX" in line), mask=[r"\d[\d,.e-]*"]
    )


def test_an_older_package_serves_without_a_warning(package: ModelPackage, tmp_path: Path) -> None:
    predictor = load_predictor(seal_copy(package, tmp_path, {"model.onnx": None, COMPILED: None}))

    assert (predictor.engine, predictor.warning) == ("original", None)


def test_different_predictions_for_the_check_rows_fall_back_to_the_original(
    package: ModelPackage, tmp_path: Path
) -> None:
    document = json.loads(package.read(COMPILED))
    document["check"]["outputs"]["probabilities"][2][0] += 1e-4

    predictor = load_predictor(
        seal_copy(package, tmp_path, {COMPILED: json.dumps(document).encode()})
    )

    assert predictor.engine == "original"
    assert_message(predictor.warning, 1, 8, mask=[r"\d+(\.\d+)+"])


@pytest.mark.parametrize(
    "files", [{"model.onnx": b"no model"}, {COMPILED: b'{"later": 1}'}, {COMPILED: b"{}"}]
)
def test_an_unloadable_compiled_model_falls_back_to_the_original(
    package: ModelPackage, files: dict[str, Any], tmp_path: Path
) -> None:
    predictor = load_predictor(seal_copy(package, tmp_path, files))

    assert predictor.engine == "original"
    assert_message(predictor.warning, mask=[r"\[ONNXRuntimeError\].*"])


@pytest.mark.slow
def test_card_and_server_report_why_a_model_is_not_compiled(tmp_path: Path) -> None:
    project = trip_project(estimator={"class": "sklearn.neighbors.KNeighborsClassifier"})
    package = ModelPackage.open(tmp_path / "package", trip_package(tmp_path, project))

    reason = load_predictor(package).engine_reason
    assert reason in package.card
    assert_message(reason, "KNeighborsClassifier")
