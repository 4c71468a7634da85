"""From labels and events in a ledger to conditions and incidents."""

import time
from uuid import uuid4

import pytest
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.laptop.home import Home
from sluice_package.holdout import HoldoutPerformance
from support.ledger.rows import answered, happened, truth
from support.monitor.monitored_model import MonitoredModel


@pytest.fixture
def model(tmp_path):
    made = None

    def read_clock():
        return made.now.timestamp() if made else time.time()

    with SqliteLedger(tmp_path / "ledger.db", read_clock) as ledger:
        kpis = [{"name": "purchase", "maturity": "30s"}]
        made = MonitoredModel(Home(root=tmp_path).objects, ledger, kpis=kpis)
        holdout = HoldoutPerformance.from_accuracy(0.9, 5000, None)
        made.put_reference(made.reference.model_copy(update={"performance": holdout}))
        yield made


def serve(model, minutes, wrong=30, sales=150):
    """300 labelled answers a minute; a sale is worth 20."""
    for _ in range(minutes):
        ids, now = [uuid4().hex for _ in range(300)], model.now.timestamp()
        model.ledger.append_predictions(answered(one, model.revision, at=now) for one in ids)
        model.ledger.append_labels(truth(one, str(int(k >= wrong))) for k, one in enumerate(ids))
        model.ledger.append_events(happened(one, one, 20) for one in ids[:sales])
        model.serve(1, rows=300)


@pytest.mark.parametrize(
    ("signal", "fault"), [("Decay", {"wrong": 150}), ("KpiDecline", {"sales": 0})]
)
def test_labels_and_events_open_an_incident_and_close_it(model, signal, fault):
    serve(model, 5)
    assert (model.condition(signal).status, model.incidents) == ("False", [])
    serve(model, 3, **fault)
    assert model.condition(signal).status == "True"
    assert [one.status.signals for one in model.incidents] == [(signal,)]
    serve(model, 8)
    assert (model.condition(signal).status, model.endings) == ("False", ["Recovered"])
    assert (model.status.performance.measured[-1].value, model.status.kpis[0].expected) == (0.9, 10)
