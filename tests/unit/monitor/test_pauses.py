"""The pauses between the passes of a running monitor."""

import threading
from datetime import timedelta

import pytest
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.local_mode.home import Home
from support.ledger.rows import answered, truth
from support.monitor.monitored_model import MonitoredModel


class Pauses(threading.Event):
    """Serves rows and advances the clock instead of waiting, and stops after three pauses."""

    def __init__(self, model):
        super().__init__()
        self.model, self.seconds = model, []

    def wait(self, timeout=None):
        self.seconds.append(timeout)
        self.model.now += timedelta(seconds=timeout)
        self.model.report(self.model.summarize().model_dump_json())
        if len(self.seconds) == 3:
            self.set()


@pytest.fixture
def model(tmp_path):
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        made = MonitoredModel(Home(root=tmp_path).objects, ledger)
        made.report(made.summarize().model_dump_json())
        yield made


@pytest.mark.parametrize(
    ("interval", "seconds"), [("40s", [40] * 3), ("80s", [60, 20, 60]), ("1s", [10] * 3)]
)
def test_an_interval_is_honoured_between_regular_passes(model, interval, seconds):
    model.apply(interval=interval)
    model.monitors[0].run(pauses := Pauses(model))
    assert (pauses.seconds, model.status.rows) == (seconds, 1500)


def test_a_backlog_of_labels_is_read_without_pauses(model, monkeypatch):
    monkeypatch.setattr("sluice_ledger.sql_monitoring.PAGE_ROWS", 2)
    ids = [f"request-{k}" for k in range(100)]
    model.ledger.append_predictions(answered(one, "v1", at=model.now.timestamp()) for one in ids)
    model.ledger.append_labels(map(truth, ids))
    model.monitors[0].run(pauses := Pauses(model))
    assert pauses.seconds == [0, 0, 60]
