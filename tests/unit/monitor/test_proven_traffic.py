"""The traffic of a rollout as a baseline for drift."""

from datetime import timedelta

import pytest
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.local_mode.home import Home
from support.monitor.monitored_model import NAME, MonitoredModel

SAFE = {"metric": "Accuracy", "verdict": "Safe", "samples": 2000}


@pytest.fixture
def model(tmp_path):
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        yield MonitoredModel(Home(root=tmp_path).objects, ledger)


def roll_out(model, gate, ledger_name="v2.shadow", **shifts):
    model.revision = ledger_name
    model.report(model.summarize(2000, **shifts).model_dump_json())
    model.now += timedelta(minutes=1)
    model.promote("v2", previous="v1")
    body = model.api.get(MODEL_DEPLOYMENT, "default", NAME)
    status = body["status"] | {"gates": [gate], "since": f"{model.now:%FT%TZ}"}
    model.api.replace_status(MODEL_DEPLOYMENT, {**body, "status": status})
    model.now += timedelta(minutes=1)


@pytest.mark.parametrize("ledger_name", ["v2.shadow", "v2"])
def test_the_traffic_on_which_a_model_was_proven_is_not_drift(model, ledger_name):
    model.serve(1, age=1)
    roll_out(model, SAFE, ledger_name, age=1)
    model.serve(2, age=1)
    model.promote("v2")
    model.monitors = [model.start_monitor()]
    model.serve(2, age=1)
    model.serve(2)
    assert (model.status.state, model.endings) == ("Ok", ["Replaced"])
    assert "counts as normal: age" in model.condition("InputDrift").message


@pytest.mark.parametrize(
    ("gate", "during", "after"),
    [
        (SAFE, 1, 2),
        (SAFE, 0, 1),
        (SAFE | {"metric": "ErrorRate"}, 1, 1),
        (SAFE | {"verdict": "Inconclusive"}, 1, 1),
        (SAFE | {"fromBacktest": True}, 9, 9),
    ],
)
def test_traffic_that_no_quality_gate_covers_is_drift(model, gate, during, after):
    roll_out(model, gate, age=during)
    model.serve(2, age=after)
    assert (model.condition("InputDrift").status, model.endings) == ("True", ["Open"])
