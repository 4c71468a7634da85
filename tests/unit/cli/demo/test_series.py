"""The demo stops at the first surprise, and waits through outages."""

import json
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
from sluice.services.demo import rollout
from sluice.services.demo.display import RolloutSeries
from sluice_core.phase import Phase
from sluice_kube.errors import ExternalError
from sluice_operator.rollout.status import Pause, PauseReason
from support.cli.demo_played import act
from support.local.simulated import FAILING, HEALTHY, SimulatedLaptop, uri, wanted
from support.messages import raises

LIMIT_SECONDS = 200


@pytest.fixture
def laptop(tmp_path, monkeypatch):
    """A simulation that advances while the demo sleeps."""
    one = SimulatedLaptop.at(tmp_path / "home")
    clock = SimpleNamespace(time=lambda: one.seconds, sleep=lambda _: one.run(1))
    clock.monotonic = clock.time
    monkeypatch.setattr(rollout, "time", clock)
    return one


def plan(laptop, version, behaviour=HEALTHY, outcome="Promoted"):
    file = laptop.home.root.parent / f"{version}.yaml"
    file.write_text(json.dumps(wanted(version).to_dict()))
    laptop.world.behaviours[uri(version)] = behaviour
    changes = {"deployment": file, "limit_seconds": LIMIT_SECONDS}
    return act(version, outcome).model_copy(update=changes)


def build_series(laptop, *acts):
    laptop.wants("v1").until(Phase.HEALTHY)
    return RolloutSeries(
        scenario=SimpleNamespace(acts=acts, traffic=SimpleNamespace(file="traffic.parquet")),
        folder=Path(),
        site=laptop.home,
        generator=SimpleNamespace(exhausted=False, failure=None),
    )


def run(series, update=lambda: None):
    series.run(lambda _: nullcontext(update))
    return series.finished


def build_paused_series(laptop, reason, minutes):
    """A good candidate whose rollout is paused at first. Each poll then takes a minute."""
    series, polls = (
        build_series(laptop, plan(laptop, "v2")),
        [Pause(reason=reason, since=laptop.now)] * minutes,
    )

    def status(_):
        if not polls:
            return laptop.status
        laptop.seconds += 60
        return replace(laptop.status, phase=Phase.PROGRESSING, pause=polls.pop(), message="waits")

    home = laptop.home
    return replace(
        series,
        site=SimpleNamespace(
            apply=home.apply, replay=home.replay, status=status, rollouts=home.rollouts
        ),
    )


@pytest.mark.parametrize(("behaviour", "outcome"), [(FAILING, "Promoted"), (HEALTHY, "RolledBack")])
def test_an_unexpected_outcome_stops_the_demo_with_its_cause(laptop, behaviour, outcome):
    (only,) = run(build_series(laptop, plan(laptop, "v2", behaviour, outcome), plan(laptop, "v3")))
    with raises(ExternalError, "UnexpectedOutcome", outcome, only.attempt.cause):
        only.check_outcome("see the report")


def test_a_first_model_that_fails_is_reported_at_once(laptop):
    first = plan(laptop, "v1", replace(HEALTHY, broken="no such package"))
    with raises(ExternalError, "UnexpectedOutcome", "no such package"):
        rollout.deploy_first_model(laptop.home, first, Path())
    assert laptop.seconds < 10


@pytest.mark.parametrize(
    ("field", "value", "code"),
    [("exhausted", True, "TooFewRows"), ("failure", OSError("disk full"), "PredictionFailed")],
)
def test_the_end_of_the_traffic_is_reported_at_once(laptop, field, value, code):
    series = build_series(laptop, plan(laptop, "v2"))
    setattr(series.generator, field, value)
    with raises(ExternalError, code, "traffic.parquet"):
        run(series)
    assert series.finished == []


def test_the_demo_waits_through_an_outage_with_less_traffic(laptop):
    series, slowed = build_paused_series(laptop, PauseReason.STABLE_AWAY, minutes=5), []
    (only,) = run(series, lambda: slowed.append(series.generator.is_slowed))
    assert only.is_expected
    assert (slowed[0], slowed[-1]) == (True, False)


@pytest.mark.parametrize(
    ("reason", "minutes"), [(PauseReason.STABLE_AWAY, 20), (PauseReason.INCOMPATIBLE, 6)]
)
def test_a_long_outage_or_another_pause_times_out(laptop, reason, minutes):
    with raises(ExternalError, "RolloutTimeout", "Paused"):
        run(build_paused_series(laptop, reason, minutes))
