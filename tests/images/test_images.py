"""Each image does its work as a restricted pod with a root file system that is read-only."""

import json
from pathlib import Path
from typing import Any

import pytest
from sluice_components.validate.component import validate
from support.eventually import eventually
from support.stack.image_pod import Container, KubectlError, Pod, support

SERVED = "late-trips"
pytestmark = pytest.mark.timeout(900)
MAKE = """
from pathlib import Path
from support.models.package_making import trip_package
from sluice_components.serving_test.stage import ModelPackage, ServingDemands, run_serving_test
from support.data.training_rows import trips
print(trip_package(Path("/made")))
demands = ServingDemands(serving_test={"duration": "1s", "timeout": "1m"})
report = run_serving_test(ModelPackage.open("/made/package"), trips(20), demands)
assert (report.engine, report.refusals) == ("onnx", ()), report
"""
TABLE = """
from pathlib import Path
from sluice_components.dataset import write_frame
from support.data.training_rows import trips
write_frame(trips(50), Path("/made/raw"))
"""
WATCHED = """
python3 -c "import time; print(time.time())"
sh -ec "$@"
python3 -c "import time; print(time.time()); print(open('/made/output.json').read())"
"""
"""Runs the rest of the command as Kubeflow does, and prints the times and the outputs."""
ASKED = {
    "inputs": [
        {"name": "distance", "shape": [1], "datatype": "FP64", "data": [900.0]},
        {"name": "hour", "shape": [1], "datatype": "INT64", "data": [17]},
        {"name": "carrier", "shape": [1], "datatype": "BYTES", "data": ["AA"]},
    ]
}
UNWRITABLE = "import os, sys\nassert os.getuid() == 65532\nopen('/etc/mark', 'w')"
IMPORTED = """
import sys, {module}
from pathlib import Path
named = [m for m in sys.modules.values() if getattr(m, '__cached__', None)]
def is_compiled(m):
    cached, modified = Path(m.__cached__), int(Path(m.__file__).stat().st_mtime)
    return cached.exists() and int.from_bytes(cached.read_bytes()[8:12], 'little') == modified
print(len(named), len([m for m in named if not is_compiled(m)]))
"""
SCRIPTS = Path(__file__).with_name("scripts")
NEEDS_EXPAT = """
mkdir /tmp/wheel
cp /usr/bin/python3.11 /tmp/wheel/needs_expat.so
python /files/inspect_image.py /tmp/wheel
"""
"""Debian's Python needs libexpat, so the substitute base has it. The official image does not."""
BOOST = """
import os
os.environ["OMP_WAIT_POLICY"] = "passive"  # on busy cores, spinning threads take minutes
import lightgbm, mlflow.pyfunc, numpy, skops.io, xgboost
rows = numpy.arange(100.0).reshape(-1, 1)
for model in (lightgbm.LGBMRegressor(verbosity=-1), xgboost.XGBRegressor()):
    low, high = model.fit(rows, rows[:, 0]).predict(rows[[0, -1]])
    print(low < 25, high > 75)
"""


def image(name: str, version: str) -> str:
    return f"sluice-{name}:{version}"


@pytest.fixture(scope="module")
def operator(namespace: str, version: str, starts: dict[str, float]) -> Pod:
    main = Container(image=image("operator", version))
    pod = Pod(namespace=namespace, name="operator", main=main)
    pod.start()
    pod.answers(8081, "/healthz")
    starts["operator"] = pod.seconds()
    return pod


def package_maker(version: str) -> Container:
    return Container(
        image=image("components", version),
        command=["python3", "-c", MAKE],
        env={"PYTHONPATH": "/files"},
        mounts={"/made": "work", "/files": "files"},
    )


@pytest.fixture(scope="module")
def serving(namespace: str, version: str, starts: dict[str, float]) -> Pod:
    server = Container(
        image=image("serving", version),
        env={
            "MLSERVER_MODELS_DIR": "/made",
            "MLSERVER_MODEL_NAME": SERVED,
            "SLUICE_DEPLOYMENT": SERVED,
            "SLUICE_REVISION": f"{SERVED}-4f2a91c3",
        },
        mounts={"/made": "work", "/var/lib/sluice/spool": "tmp"},
    )
    files = support("models/package_making.py", "data/training_rows.py")
    pod = Pod(
        namespace=namespace,
        name="serving",
        main=server,
        before=package_maker(version),
        files=files,
    )
    pod.start()
    pod.answers(9000, f"/v2/models/{SERVED}/ready", within=240)
    starts["serving"] = pod.seconds()
    return pod


def test_the_operator_logs_a_forbidden_request(operator: Pod) -> None:
    assert "is forbidden" in operator.log()
    assert "sluice_settings_info" in operator.ask(8080, "/metrics")


def test_the_operator_loads_precompiled_bytecode(operator: Pod) -> None:
    loaded, without = operator.run(
        "python", "-c", IMPORTED.format(module="sluice_operator.controller.factory")
    ).split()
    assert int(loaded) > 500
    assert int(without) <= 10


def test_the_components_of_a_package_train_in_their_image(serving: Pod) -> None:
    assert "sha256:" in serving.log("before")


def test_the_server_serves_a_package(serving: Pod) -> None:
    answer = serving.post(9000, f"/v2/models/{SERVED}/infer", ASKED)
    assert answer["outputs"][0]["name"] == "prediction"
    assert answer["outputs"][0]["data"][0] in {0, 1}


def test_the_boosting_libraries_find_openmp(serving: Pod) -> None:
    assert serving.run("python", "-c", BOOST).split() == ["True"] * 4


@pytest.mark.parametrize("pod", ["operator", "serving"])
def test_the_root_file_system_is_read_only(pod: str, request: pytest.FixtureRequest) -> None:
    with pytest.raises(KubectlError, match="Read-only file system"):
        request.getfixturevalue(pod).run("python", "-c", UNWRITABLE)


def executor_input() -> str:
    outputs = {
        name: {"artifacts": [{"name": name, "type": {"schemaTitle": kind}, "uri": f"/made/{name}"}]}
        for name, kind in {
            "clean": "system.Dataset",
            "quarantine": "system.Dataset",
            "report": "system.Markdown",
            "counts": "system.Metrics",
        }.items()
    }
    raw = {"name": "raw", "type": {"schemaTitle": "system.Dataset"}, "uri": "/made/raw"}
    schema = [
        {"name": "distance", "type": "float", "nullable": True, "minimum": 1000},
        {"name": "hour", "type": "integer"},
        {"name": "carrier", "type": "string"},
        {"name": "late", "type": "integer"},
    ]
    return json.dumps(
        {
            "inputs": {
                "artifacts": {"raw": {"artifacts": [raw]}},
                "parameterValues": {"schema": schema, "max_quarantined": 1.0},
            },
            "outputs": {"artifacts": outputs, "outputFile": "/made/output.json"},
        }
    )


def test_a_step_runs_as_kubeflow_starts_it(
    namespace: str, version: str, starts: dict[str, float]
) -> None:
    step = validate.component_spec.implementation.container
    mounts = {"/made": "work", "/files": "files"}
    pod = Pod(
        namespace=namespace,
        name="step",
        before=Container(
            image=image("components", version),
            command=["python3", "-c", TABLE],
            env={"PYTHONPATH": "/files"},
            mounts=mounts,
        ),
        main=Container(
            image=image("components", version),
            command=["sh", "-ec", WATCHED, "sh", *step.command[2:]],
            args=["--executor_input", executor_input(), "--function_to_execute", "validate"],
            mounts=mounts,
        ),
        files=support("data/training_rows.py"),
    )
    pod.start()
    began, *_, ended, output = pod.succeeds().strip().split("\n")
    starts["components"] = float(ended) - float(began)
    (counts,) = json.loads(output)["artifacts"]["counts"]["artifacts"]
    assert counts["metadata"]["rows"] == 50
    assert counts["metadata"]["clean"] + counts["metadata"]["quarantined"] == 50


@pytest.fixture(scope="module")
def wrapper(namespace: str, version: str, starts: dict[str, float]) -> Pod:
    said = [{"name": "model_uri", "value": "/made/package", "type": "STRING"}]
    pod = Pod(
        namespace=namespace,
        name="wrapper",
        before=package_maker(version),
        main=Container(
            image=image("serving-v1", version),
            env={
                "PREDICTIVE_UNIT_PARAMETERS": json.dumps(said),
                "PREDICTIVE_UNIT_ID": "model",
                "PREDICTOR_ID": "default",
                "SELDON_DEPLOYMENT_ID": SERVED,
                "PREDICTIVE_UNIT_HTTP_SERVICE_PORT": "9000",
                "PREDICTIVE_UNIT_METRICS_SERVICE_PORT": "6000",
                "PREDICTIVE_UNIT_METRICS_ENDPOINT": "/prometheus",
            },
            mounts={"/made": "work", "/var/lib/sluice/spool": "tmp"},
        ),
        files=support("models/package_making.py", "data/training_rows.py"),
    )
    pod.start()
    pod.answers(9000, "/health/status", within=300)
    starts["serving-v1"] = pod.seconds()
    return pod


def test_the_seldon_1_wrapper_serves_a_package(wrapper: Pod) -> None:
    row = {"names": ["distance", "hour", "carrier"], "ndarray": [[900.0, 17, "AA"]]}
    answer = wrapper.post(9000, "/api/v1.0/predictions", {"data": row})
    assert answer["data"]["ndarray"][0][0] in {0, 1}
    assert answer["meta"]["tags"]["digest"].startswith("sha256:")


def test_mlflow_keeps_experiments(namespace: str, version: str, starts: dict[str, float]) -> None:
    server = Container(
        image=image("mlflow", version), env={"MLFLOW_BACKEND_STORE_URI": "sqlite:////tmp/mlflow.db"}
    )
    pod = Pod(namespace=namespace, name="mlflow", main=server)
    pod.start()
    assert pod.answers(5000, "/health", within=240) == "OK"
    starts["mlflow"] = pod.seconds()
    made = pod.post(5000, "/api/2.0/mlflow/experiments/create", {"name": "flights"})
    assert made["experiment_id"]
    assert "static/js/main." in pod.ask(5000, "/")


def test_the_ledger_reports_its_missing_settings(namespace: str, version: str) -> None:
    pod = Pod(namespace=namespace, name="ledger", main=Container(image=image("ledger", version)))
    pod.start()
    eventually(lambda: pod.phase() == "Failed", within=120, every=0.5)
    assert "SLUICE_LEDGER_DATABASE" in pod.log()


@pytest.mark.parametrize(
    "name", ["operator", "components", "serving", "serving-v1", "ledger", "mlflow"]
)
def test_an_image_is_complete_and_needs_only_the_official_base(
    name: str, namespace: str, version: str
) -> None:
    command = ["python", "/files/inspect_image.py", "/opt/sluice"]
    found = inspect(namespace, f"files-{name}", image(name, version), command)
    assert found.pop("distributions") > 15
    assert found == {"missing_files": [], "foreign_libraries": [], "foreign_programs": []}


def test_a_library_that_only_the_substitute_base_has_is_found(namespace: str, version: str) -> None:
    found = inspect(namespace, "expat", image("ledger", version), ["sh", "-ec", NEEDS_EXPAT])
    assert found["foreign_libraries"] == ["libexpat.so.1"]


def inspect(namespace: str, name: str, reference: str, command: list[str]) -> dict[str, Any]:
    names = ("inspect_image.py", "base-packages.txt")
    pod = Pod(
        namespace=namespace,
        name=name,
        main=Container(image=reference, command=command, mounts={"/files": "files"}),
        files={name: (SCRIPTS / name).read_text() for name in names},
    )
    pod.start()
    return json.loads(pod.succeeds())
