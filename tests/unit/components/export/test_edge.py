"""Edge bundles, run in a new virtual environment with only numpy and ONNX Runtime."""

import json
import re
import shutil
import subprocess
import venv
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
import urllib3
from sluice_components.compile.stage import compile_model
from sluice_components.errors import ExportError
from sluice_components.export.bundle import DamagedBundleError, Model
from sluice_components.export.edge import export_edge
from sluice_components.model_inputs import select_inputs
from sluice_components.package.stage import save_model
from sluice_components.project.checks import ServingTest
from sluice_components.project.features import Features
from sluice_components.register.stage import RegistryLocation, register
from sluice_components.serving_test.cases import build_cases
from sluice_components.serving_test.server import serve_package
from sluice_package.contract import Contract
from sluice_package.manifest import manifest_of
from sluice_package.package import ModelPackage
from sluice_package.portable.problems import InvalidInputError
from sluice_package.profile import profile_frame
from sluice_package.seal import seal
from support.cli.command_line import sluice
from support.data.training_rows import estimator, fitted, trips
from support.messages import assert_message, raises
from support.models.package_making import trip_package, trip_project

COMPILED = "sluice/compiled.json"
pytestmark = pytest.mark.slow

ROW = {"distance": 900.5, "hour": 18, "carrier": "BB"}
DATATYPES = {"distance": "FP64", "hour": "INT64"}
BAD_ROWS = [
    ROW | {"hour": 24, "carrier": "ZZ", "distance": -1},
    ROW | {"hour": None},
    ROW | {"hour": 1.5, "distance": "far", "carrier": 7},
    ROW | {"hour": True},
    {"distanse": 1, "hour": 3, "carrier": "AA"},
]


@pytest.fixture(scope="module")
def package(tmp_path_factory):
    folder = tmp_path_factory.mktemp("trips")
    trip_package(folder)
    return ModelPackage.open(folder / "package")


@pytest.fixture(scope="module")
def bundle(package, tmp_path_factory):
    return export_edge(package, tmp_path_factory.mktemp("device") / "trips_edge")


@pytest.fixture(scope="module")
def run(bundle, tmp_path_factory):
    """Run a command next to the bundle, with only that environment on its path."""
    root = tmp_path_factory.mktemp("venv")
    venv.create(root, symlinks=True)
    (site,) = root.glob("lib/*/site-packages")
    for name in ("numpy", "numpy.libs", "onnxruntime"):
        (site / name).symlink_to(Path(np.__file__).parents[1] / name)
    place = {"cwd": bundle.folder.parent, "env": {"PATH": str(root / "bin")}}
    return lambda *words, rows=b"": subprocess.run(
        words, input=rows, capture_output=True, check=False, **place
    )


def ask(url, row):
    inputs = [
        {"name": name, "shape": [1], "datatype": DATATYPES.get(name, "BYTES"), "data": [value]}
        for name, value in row.items()
    ]
    answer = urllib3.request("POST", url, json={"inputs": inputs}, timeout=120).json()
    if "error" in answer:
        return {"error": answer["error"]}  # only the server adds an example of a request body
    return {one["name"]: one["data"][0] for one in answer["outputs"]}


def test_predictions_and_errors_match_the_model_server(package, run):
    good = [*json.loads(trips(50).to_json(orient="records")), ROW | {"carrier": " BB "}]
    rows = [*BAD_ROWS, *good]
    done = run("python", "trips_edge", rows="\n".join(map(json.dumps, rows)).encode())
    assert (done.returncode, done.stderr) == (2, b"")
    answers = [json.loads(line) for line in done.stdout.splitlines()]
    assert [one.pop("line") for one in answers if "error" in one] == [1, 2, 3, 4, 5]
    with serve_package(package) as server:
        assert answers == [ask(server.url, row) for row in rows]


def test_the_readme_examples_run_in_a_minimal_environment(bundle, run):
    readme = (bundle.folder / "README.md").read_text()
    python, shell = re.findall(r"```\w+\n(.*?)```", readme, re.DOTALL)
    assert b"No module named" in run("python", "-c", "import sluice_package").stderr
    assert run("python", "-c", python).stdout.startswith(b"{'prediction': [")
    assert json.loads(run("/bin/sh", "-c", shell).stdout).keys() == {"prediction", "confidence"}


def test_an_invalid_line_gets_an_error_and_the_next_a_prediction(run):
    lines = [b"a,b", b"\xff", b"[1]", b"[" * 100_000, b'{"hour": 1, "hour": 2}', b""]
    done = run("python", "-m", "trips_edge", rows=b"\n".join([*lines, json.dumps(ROW).encode()]))
    *broken, twice, last = map(json.loads, done.stdout.splitlines())
    assert len(broken) == 4
    assert_message("\n".join(one["error"] for one in broken))
    assert (twice.keys(), twice["line"]) == ({"error", "line"}, 5)
    assert_message(twice["error"], "hour")
    assert last["prediction"] == 1


def test_powershell_input_is_accepted_unless_truncated(run):
    rows = (f"{json.dumps(ROW)}\r\n" * 2).encode("utf-16")
    done = run("python", "trips_edge", rows=rows)
    assert (done.returncode, done.stdout.count(b"prediction")) == (0, 2)
    assert b"truncated" in run("python", "trips_edge", rows=rows[:-9]).stderr


def test_an_expected_digest_can_be_required(bundle, package, run):
    done = run("python", "trips_edge", "--verify", "--digest", bundle.digest)
    assert json.loads(done.stdout) == {"digest": bundle.digest, "package": package.digest}
    other = run("python", "trips_edge", "--digest", "")
    assert (other.returncode, other.stderr.count(b"\n")) == (1, 1)


@pytest.mark.parametrize("name", ["model.onnx", "model.json", "portable/times.py", "SHA256SUMS"])
@pytest.mark.parametrize("damage", [Path.unlink, lambda file: file.write_bytes(b"")])
def test_a_damaged_file_is_reported(bundle, tmp_path, name, damage):
    copy = shutil.copytree(bundle.folder, tmp_path / "copy")
    damage(copy / name)
    with pytest.raises(DamagedBundleError, match=f"{name}: "):
        Model(copy)


@pytest.mark.parametrize(
    ("carrier", "code", "names"),
    [("BB", "NotAList", ["'BB'"]), ([], "NoRows", []), (["AA"] * 2, "LengthMismatch", [2])],
)
def test_a_column_of_the_wrong_shape_is_refused(bundle, carrier, code, names):
    with raises(InvalidInputError, "InvalidInput", "carrier", *names) as error:
        Model(bundle.folder).predict({"distance": [1], "hour": [2], "carrier": carrier})
    assert [(one.field, one.code) for one in error.value.problems] == [("carrier", code)]


@pytest.mark.parametrize("gap", [np.nan, pd.NA])
@pytest.mark.parametrize("name", ROW)
def test_pandas_nan_and_na_are_missing_values(bundle, name, gap):
    def answer(value):
        try:
            return Model(bundle.folder).predict(pd.DataFrame([ROW | {name: value}]))
        except InvalidInputError as error:
            return str(error)

    assert answer(gap) == answer(None)


def test_a_regression_with_timestamps_and_booleans_matches_its_original(tmp_path):
    rows = trips(200).assign(
        start=pd.date_range("2024-01-01", periods=200, freq="31h", unit="us"),
        paid=pd.array([True, False, None, True] * 50, dtype="boolean"),
    )
    rows.loc[3, "start"] = pd.NaT
    features = Features(numeric=("distance", "paid"), dates=("start",))
    model = fitted(rows, estimator("linear_model.Ridge"), features, "hour").model
    types = {"distance": "float", "paid": "boolean", "start": "timestamp"}
    contract = Contract(
        input={"columns": [{"name": n, "type": t, "nullable": True} for n, t in types.items()]},
        target="hour",
        interval={"coverage": 0.9, "margin": 2, "rows": 10},
    )
    folder, profile = tmp_path / "package", profile_frame(rows, contract.profiled)
    save_model(model, contract, folder)
    compile_model(model, contract, rows, folder)
    seal(folder, contract=contract, profile=profile, lineage={}, metrics={}, card="")
    package, table = ModelPackage.open(folder), select_inputs(rows, [*types])

    edge = Model(export_edge(package, tmp_path / "hours").folder)

    found = edge.predict({name: values.to_numpy() for name, values in table.items()})
    assert found == edge.predict(table)
    for name, shift in {"prediction": 0, "lower": -2, "upper": 2}.items():
        assert found[name] == pytest.approx(model.predict(table) + shift, rel=1e-5)
    (case,) = build_cases(package, rows, ServingTest(requests_per_second=0.1, rows_per_request=200))
    sent = {one["name"]: one["data"] for one in json.loads(case.body)["inputs"]}
    assert edge.predict(sent)["upper"] == pytest.approx(case.expected["upper"], rel=1e-5)


def test_a_registered_version_and_its_folder_give_the_same_bundle_and_its_size(package, tmp_path):
    uri, artifacts = f"sqlite:///{tmp_path}/mlflow.db", str(tmp_path / "artifacts")
    place = RegistryLocation(tracking_uri=uri, name="late-trips", alias="new", artifacts=artifacts)
    register(package.folder, place)
    export = ("package", "export", "--edge")
    done = sluice(tmp_path, *export, "models:/late-trips@new", "-w", ".", "-o", "json")
    told = json.loads(done.stdout)
    files = [file for file in (tmp_path / "late_trips_edge").rglob("*") if file.is_file()]
    assert told["model"] == "models:/late-trips/1"
    assert told["total_bytes"] == sum(file.stat().st_size for file in files)
    assert_message(
        sluice(tmp_path, *export, package.folder).stderr, "late_trips_edge", "[OutputExists]"
    )
    again = sluice(tmp_path, *export, package.folder, "--to", "[b]/late_trips_edge")
    assert told["digest"] in again.stdout.splitlines()
    assert_message(
        again.stdout, "[b]/late_trips_edge", "KiB", mask=[r"sha256:[0-9a-f]+", r"\d[\d,.]*"]
    )


@pytest.mark.parametrize(("name", "better"), [("7-days", "model_7_days"), ("json", "json")])
def test_a_name_that_cannot_be_imported_is_refused(package, tmp_path, name, better):
    with raises(ExportError, "InvalidBundleName", f"{better}_edge"):
        export_edge(package, tmp_path / name)


def test_a_package_without_a_compiled_model_is_refused_with_the_reason(tmp_path):
    function = {"name": "own.add", "source": "def add(f):\n    return f.assign(x=f['hour'] * 2)\n"}
    trip_package(tmp_path, trip_project(features={"numeric": ["hour"], "function": function}))
    reason = json.loads((tmp_path / "package" / COMPILED).read_text())["reason"]
    done = sluice(tmp_path, "package", "export", "--edge", "package", "--to", "out")
    assert done.returncode == 1
    assert_message(done.stderr, reason, "[NoCompiledModel]")
    assert not (tmp_path / "out").exists()


def test_a_package_of_an_earlier_version_is_refused(package, tmp_path):
    files = {path: one for path, one in package.manifest.files.items() if path != COMPILED}
    with raises(ExportError, "OutdatedPackage"):
        export_edge(ModelPackage(folder=package.folder, manifest=manifest_of(files)), tmp_path)
