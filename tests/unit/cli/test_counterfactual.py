"""Counterfactuals for gates that count classes, bins or several edges."""

from pathlib import Path
from typing import Any

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st
from sluice.services.history.counterfactual import (
    apportion,
    decide_with_window,
    find_counterfactuals,
    possible_changes,
    smallest_change,
)
from sluice.services.history.source import load_attempt
from sluice_core.api.v1alpha1 import Gate
from sluice_core.types import Arm, CategoryCounts, Window
from sluice_kube.resources import ROLLOUT_RUN
from sluice_operator.rollout.replay import ReplayedDecision
from sluice_operator.simulation.behaviour import Behaviour, Traffic
from sluice_operator.simulation.world import World
from support.messages import assert_message
from support.operator.world import CANARY, OperatorWorld

GATES: dict[str, dict[str, Any]] = {
    "shift": {"metric": "PredictionShift", "margin": "1.5"},
    "drift": {"metric": "FeatureDrift", "role": "Guardrail", "margin": "1.5"},
    "slow": {"metric": "LatencyExceedance", "margin": "1.5"},
    "other": {"metric": "PredictionShift", "comparison": "Paired", "margin": "0.05"},
}
BEHAVIOURS = {
    "shift": Behaviour(classes=(0.5, 0.2, 0.3)),
    "drift": Behaviour(),
    "slow": Behaviour(slow=0.05),
    "other": Behaviour(differs=0.2),
}
DRIFTED = Traffic(inputs=(0.55, 0.15, 0.15, 0.15))
WHAT = {
    "shift": ["'2'"],
    "drift": ["x|0"],
    "slow": [],
    "other": [],
}
"""The class or bin that the explanation of each gate names."""


def retreat_by(gate: str, folder: Path) -> ReplayedDecision:
    """Return the pass in which the gate rolled back a candidate."""
    traffic = DRIFTED if gate == "drift" else Traffic()
    world = OperatorWorld(world=World(traffic=traffic))
    spec = CANARY | {"gates": [*CANARY["gates"], {"name": gate} | GATES[gate]]}
    if gate == "other":
        steps = [{"mirror": {"percent": 50}}, {"pause": {"duration": "10m"}}, {"setWeight": 50}]
        spec = spec | {"strategy": {"type": "Canary", "ungated": True, "steps": steps}}
    world.apply("s3://models/one", **spec)
    world.run(30)
    world.world.behaviours["s3://models/two"] = BEHAVIOURS[gate]
    world.apply("s3://models/two", **spec)
    world.run(400)
    path = folder / "run.yaml"
    path.write_text(yaml.safe_dump_all(dict(run) for run in world.memory.list(ROLLOUT_RUN)))
    past = load_attempt(path, "", 2)
    return next(
        replayed
        for replayed in past.replay
        if any(event.reason == "RollingBack" for event in replayed.decision.events)
    )


@pytest.mark.slow
@pytest.mark.parametrize("gate", GATES)
def test_a_rollback_by_a_table_gate_reports_what_would_have_prevented_it(gate, tmp_path):
    replayed = retreat_by(gate, tmp_path)
    assert any(gate in event.message for event in replayed.decision.events)
    told = [change for change in find_counterfactuals(replayed) if f" {gate} " in change]
    assert_message("\n".join(told), gate, *WHAT[gate])


@pytest.mark.slow
@pytest.mark.parametrize("gate", GATES)
def test_one_count_less_than_reported_gives_the_same_decision(gate, tmp_path):
    replayed = retreat_by(gate, tmp_path)
    (window,) = [window for window in replayed.seen.windows if window.gate == gate]
    sums = replayed.decision.status.gates[gate].evidence.table
    tried = [
        one
        for all_ways in possible_changes(replayed.spec.gate(gate), window, sums)
        for one in all_ways
    ]
    enough = {change: smallest_change(replayed, change) for change in tried}
    assert any(enough.values())
    for change, count in enough.items():
        if count is not None:
            assert decide_with_window(replayed, change.apply(count)) is not None
            assert count == 1 or decide_with_window(replayed, change.apply(count - 1)) is None


CLASSES = Window(
    gate="shift",
    stable=Arm(total=100, bad=0),
    candidate=Arm(total=50, bad=0),
    table=CategoryCounts(names=("a", "b", "c"), stable=(60, 30, 10), candidate=(20, 20, 10)),
)
BINS = Window(
    gate="drift",
    table=CategoryCounts(
        names=("x|0", "x|1", "y|0", "y|1"),
        stable=(0, 0, 0, 0),
        candidate=(30, 20, 25, 25),
        shares=(0.5, 0.5, 0.9, 0.1),
    ),
)
EDGES = Window(
    gate="slow",
    stable=Arm(total=100, bad=5),
    candidate=Arm(total=50, bad=5),
    table=CategoryCounts(names=("0.25", "0.1", "0.5"), stable=(5, 9, 1), candidate=(5, 8, 2)),
)


def moved(gate: str, window: Window, sign: int, row: str, count: int) -> tuple[int, ...] | None:
    """Return the candidate's column after changing one class, bin or edge by `count`."""
    known = Gate.model_validate({"name": gate} | GATES[gate])
    fewer, more = possible_changes(known, window, None)
    (change,) = (one for one in (more if sign > 0 else fewer) if row in one.describe(count))
    assert_message(change.describe(count), count)
    found = change.apply(count)
    return None if found is None else found.table.candidate


def test_removed_predictions_are_redistributed_like_those_of_stable():
    assert moved("shift", CLASSES, -1, "'c'", 9) == (26, 23, 1)
    assert moved("shift", CLASSES, -1, "'c'", 11) is None


def test_added_predictions_are_taken_proportionally_from_the_other_classes():
    assert moved("shift", CLASSES, +1, "'a'", 15) == (35, 10, 5)
    assert moved("shift", CLASSES, +1, "'a'", 31) is None


def test_rows_moved_between_bins_stay_in_their_field():
    assert moved("drift", BINS, -1, "y|1", 20) == (30, 20, 45, 5)
    assert moved("drift", BINS, +1, "x|0", 20) == (50, 0, 25, 25)


def test_the_count_above_an_edge_never_exceeds_that_of_a_lower_edge():
    assert moved("slow", EDGES, +1, "0.25", 10) == (15, 15, 2)
    assert moved("slow", EDGES, -1, "0.1", 7) == (1, 1, 1)
    assert moved("slow", EDGES, +1, "0.5", 49) is None


def test_changing_the_main_edge_also_changes_the_arm():
    (change, *_), _ = possible_changes(
        Gate.model_validate({"name": "slow"} | GATES["slow"]), EDGES, None
    )
    assert change.apply(2).candidate == Arm(total=50, bad=3)
    assert_message(change.describe(1), 1, 0.25)


@pytest.mark.slow
@given(st.lists(st.integers(0, 50), min_size=1).filter(any), st.data())
def test_no_apportioned_part_exceeds_its_weight(weights, data):
    count = data.draw(st.integers(0, sum(weights)))
    parts = apportion(count, weights)
    assert sum(parts) == count
    assert all(0 <= part <= weight for part, weight in zip(parts, weights, strict=True))
