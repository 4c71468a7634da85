"""Which lag of the online store raises an alarm, and what a gate counts."""

from contextlib import closing
from datetime import UTC, datetime

import pytest
from sluice_features.online.keys import to_microseconds
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_monitor.skew.report import Lag, Period, SkewReport, measure_error
from support.kube.memory_api_server import MemoryApiServer
from support.monitor.monitored_model import NAME
from support.monitor.served_view import to_served
from support.monitor.skewed_model import AS_OF, EVENTS, SkewedModel

MINUTE = 60_000_000


@pytest.mark.slow
@pytest.mark.parametrize(
    ("minutes", "missing", "reason", "remedy", "undecided"),
    [
        (5, 1, "NoSkew", "", 0),
        (5, 50, "HarmfulLag", "fill more often", 0),
        (300, 1, "PersistentLag", "fills are overdue", 0),
        (300, 50, "PersistentLag", "fills are overdue", 200),
        (None, 50, "PersistentLag", "`timezone`", 200),
    ],
)
def test_lag_is_judged_by_its_size_and_age(tmp_path, minutes, missing, reason, remedy, undecided):
    def build_events(count, at):
        cells = {"paid_at": at, "arrived_at": at, "payment_id": None, "test": False}
        return [EVENTS[0] | cells | {"customer_id": 1, "amount": 1.0}] * count

    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        model = SkewedModel(tmp_path, MemoryApiServer(), ledger)
        at = AS_OF + minutes * MINUTE if minutes else to_microseconds(model.now) + 540 * MINUTE
        with closing(model.view.store):
            events = build_events(50, AS_OF - MINUTE) + build_events(missing, at - MINUTE)
            model.view.fill(EVENTS + events, AS_OF)
            model.log()
            rows = model.view.look_up([{"customer": 1, "at": at}] * 200)
        ledger.append_served(to_served(rows, NAME, "v1"))
        assert model.check().lag == pytest.approx(2 / 3)
        assert (model.count().wrong, model.count().unknown) == (0, undecided)
    found = model.condition("FeatureSkew")
    assert (found.reason, remedy in found.message) == (reason, True)


@pytest.mark.parametrize(("importance", "is_alarm"), [(0.02, False), (0.6, True)])
def test_lag_matters_only_in_an_important_feature(importance, is_alarm):
    now, rows = datetime(2026, 1, 1, tzinfo=UTC), {"lag": 100}
    lag = Lag(rows=100, errors={"visits": 80})
    period = Period(start=now, end=now, rows=rows, features={"visits": rows}, lag=lag)
    found = SkewReport().add(period).assess_lag({"visits": importance, "age": 1 - importance}, 2)
    assert bool(found) == is_alarm


@pytest.mark.parametrize("pair", [(None, 3), ("a", "b"), (True, False), (-2, 2), (1, float("inf"))])
def test_an_error_is_at_most_one(pair):
    assert measure_error(*pair) == 1
