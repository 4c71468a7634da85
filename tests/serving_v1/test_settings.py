import json
import sys
from pathlib import Path

import pytest
from sluice_serving_v1.errors import StartError
from sluice_serving_v1.settings import Settings
from sluice_serving_v1.worker import WorkerAddress, prepare_worker
from support.messages import raises

GOOD = {
    "PREDICTIVE_UNIT_PARAMETERS": '[{"name": "model_uri", "type": "STRING", "value": "/m"}]',
    "SLUICE_WORKER_PYTHON": sys.executable,
    "SELDON_DEPLOYMENT_ID": "trips",
}


def test_the_package_location_comes_from_seldon():
    settings = Settings.from_environment(GOOD)
    assert settings.package == Path("/m")
    assert settings.deployment == "trips"
    assert settings.worker_python == Path(sys.executable)


@pytest.mark.parametrize(
    ("changes", "code", "name"),
    [
        ({"PREDICTIVE_UNIT_PARAMETERS": ""}, "MissingModelUri", "model_uri"),
        ({"PREDICTIVE_UNIT_PARAMETERS": "{"}, "InvalidParameters", "'{'"),
        ({"PREDICTIVE_UNIT_PARAMETERS": "[3]"}, "InvalidParameters", "'[3]'"),
        ({"SLUICE_WORKER_PYTHON": ""}, "InvalidWorkerPython", "'.'"),
        ({"SLUICE_WORKER_PYTHON": "/nowhere"}, "InvalidWorkerPython", "'/nowhere'"),
    ],
)
def test_missing_settings_are_named(changes, code, name):
    with raises(StartError, code, *changes, name):
        Settings.from_environment(GOOD | changes)


def test_the_worker_does_not_take_the_ports_that_seldon_names_in_every_container(tmp_path):
    address = WorkerAddress(model="trips", http=1, metrics=3)
    environ = GOOD | {"MLSERVER_HTTP_PORT": "9000", "SLUICE_LEDGER": "sqlite:///l.db"}
    command = prepare_worker(tmp_path, Settings.from_environment(environ), address, environ)
    assert json.loads((tmp_path / "settings.json").read_text())["http_port"] == 1
    assert command.environ["SLUICE_LEDGER"] == "sqlite:///l.db"
    assert json.loads((tmp_path / "settings.json").read_text())["host"] == "127.0.0.1"
    model = json.loads((tmp_path / "model-settings.json").read_text())
    assert model["parameters"] == {"uri": "/m", "extra": {"refusal": "stay"}}
