"""Which results of labels open a new incident while one for decay is open."""

from datetime import UTC, datetime, timedelta

import pytest
from sluice_core.api.modelmonitor import Signal
from sluice_monitor.assessment import Assessment
from sluice_monitor.deployment import Deployment
from sluice_monitor.finding import Finding
from sluice_monitor.incident import Observation
from sluice_monitor.incident_log import IncidentLog
from sluice_monitor.notifications import update_events
from support.monitor.retraining_world import RetrainingWorld

START = datetime(2026, 1, 1, tzinfo=UTC)
FIRST = {"accuracy": 0.5}


def list_calls(days):
    """Return the day and reason of each call for a user, given the causes from each day on."""
    world = RetrainingWorld()
    deployment, events, causes = Deployment.from_object(world.body), (), {}
    log = IncidentLog(world.api, deployment)
    for day in range(max(days) + 3):
        causes, now = days.get(day, causes), START + timedelta(days=day)
        by_signal = {Signal.LABEL_SHIFT: {}, Signal.DECAY: {}, Signal.INPUT_DRIFT: {}}
        for name, size in causes.items():
            other = {"labels": Signal.LABEL_SHIFT, "age": Signal.INPUT_DRIFT}
            by_signal[other.get(name, Signal.DECAY)][name] = size
        findings = tuple(
            Finding(signal=signal, alarm=bool(own), reason="Any", message=signal, causes=own)
            for signal, own in by_signal.items()
        )
        log.update(Observation(deployment=deployment, found=Assessment(findings=findings), now=now))
        events = update_events(events, deployment, log.recent, (), now)
    calls = (one for one in reversed(events) if one.type != "incident_closed")
    return [((one.time - START).days, one.reason) for one in calls]


@pytest.mark.parametrize(
    ("days", "second"),
    [
        ({0: FIRST, 5: {"accuracy": 1.1}}, (5, "Decay")),
        ({day: {"accuracy": 0.5 + 0.08 * day} for day in range(12)}, (9, "Decay")),
        ({0: {"earlier revision": 0.5}, 3: FIRST}, (3, "Decay")),
        ({0: {"region=north": 2}, 9: {"region=north": 2, **FIRST}}, (9, "Decay")),
        ({0: FIRST, 9: {"labels": 0.3, **FIRST}}, (9, "LabelShift")),
        ({0: {"age": 0.3, **FIRST}, 2: {"age": 0.3}, 11: {"age": 0.3, **FIRST}}, (11, "Decay")),
    ],
    ids=["doubles", "creeps", "own labels", "spreads", "later shift", "returns"],
)
def test_a_further_decay_is_reported_once(days, second):
    assert list_calls(days) == [(0, "Decay"), second]


@pytest.mark.parametrize(
    "days",
    [
        {0: FIRST, 1: {"accuracy": 3}, 5: {"accuracy": 2}, 9: {"accuracy": 4}},
        {0: {"accuracy": 0.15}, 9: {"accuracy": 0.35}},
        {0: FIRST, 7: {"labels": 0.3, **FIRST}, 12: {"labels": 0.3, "region=north": 2, **FIRST}},
        {0: {"age": 0.3, **FIRST}, 2: {"age": 0.3}, 9: {"age": 0.3, **FIRST}},
    ],
    ids=["varies", "stays small", "shows in more measures", "flaps"],
)
def test_one_decay_is_not_reported_again(days):
    assert list_calls(days) == [(0, "Decay")]
