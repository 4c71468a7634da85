"""Local mode keeps the incidents of a deleted deployment, so the monitor has to end them."""

import pytest
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_monitor.reconciler import RELIST_POLLS
from sluice_operator.local_mode.home import Home
from support.monitor.monitored_model import NAME, MonitoredModel


@pytest.fixture
def model(tmp_path):
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        made = MonitoredModel(Home(root=tmp_path).objects, ledger)
        made.serve(3, age=2)
        assert made.endings == ["Open"]
        yield made


@pytest.mark.parametrize("is_restarted", [False, True])
def test_the_incident_of_a_deleted_deployment_closes_and_takes_notes(model, is_restarted):
    model.api.remove(MODEL_DEPLOYMENT, "default", NAME)
    model.monitors = [model.start_monitor()] if is_restarted else model.monitors
    model.wait(1)
    assert model.endings == ["Unwatched"]
    model.act("Note", "Retired")
    model.wait(RELIST_POLLS)
    messages = [one.message for one in model.incidents[0].status.timeline]
    assert messages[-2:] == ["The deployment was deleted", "Retired"]


def test_the_incident_of_a_corrupt_deployment_stays_open(model):
    model.api.path(MODEL_DEPLOYMENT, ("default", NAME)).write_text("{")
    model.wait(1)
    assert model.endings == ["Open"]
