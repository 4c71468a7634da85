"""The largest evidence that admission allows fits into the checkpoint of a RolloutRun."""

import random
from dataclasses import replace

import pytest
from sluice_core.api.gate import (
    MAX_DRIFT_GATES,
    MAX_GATES,
    MAX_SHIFT_GATES,
    MAX_TOTAL_SEGMENT_COLUMNS,
)
from sluice_core.api.rolloutrun import MAX_CHECKPOINT, RunStatus
from sluice_core.types import Arm, CategoryCounts, LabelSums, Window
from sluice_judge.drift import MOST_CHARACTERS
from sluice_judge.evidence import Evidence
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.multi_test import PLACES
from sluice_judge.segment_evidence import ColumnEvidence, SegmentEvidence
from sluice_judge.segments import MAX_SEGMENTS
from sluice_judge.update import problem_of, reset_safety, update
from sluice_operator.controller.restore import dump_checkpoint
from sluice_operator.rollout.status import GateState, Status

EDGED = GateHypotheses(metric="LatencyExceedance", margin=1.5)
SHIFT = GateHypotheses(metric="PredictionShift", margin=1.5)
DRIFT = GateHypotheses(metric="FeatureDrift", comparison="Absolute", margin=1.5)
EDGES = ("0.025", "0.01", "0.05", "0.1", "0.25")
CLASSES = tuple(f"{n:02}".ljust(64, "\u5206") for n in range(PLACES))
FIELDS = 50
CHANCE = random.Random(1)


def bins(longer: int) -> tuple[str, ...]:
    """Return all bins that the serving runtime counts, with names padded by `longer` characters."""
    return tuple(f"{field:02}{'x' * longer}|{n}" for field in range(FIELDS) for n in range(10))


def longest_bins() -> tuple[str, ...]:
    """Return the bins with the longest names that a gate accepts."""
    judged = (one for one in range(200, 0, -1) if not problem_of(DRIFT, counted(bins(one))))
    return bins(next(judged))


def counted(names: tuple[str, ...]) -> Window:
    """Return a window with counts of many digits."""
    stable, candidate = (tuple(CHANCE.randrange(10**11, 10**12) for _ in names) for _ in "12")
    shares = tuple(CHANCE.uniform(0.09, 0.1) for _ in names)
    return Window(
        gate="any",
        stable=Arm(total=sum(stable), bad=stable[0]),
        candidate=Arm(total=sum(candidate), bad=candidate[0]),
        table=CategoryCounts(names=names, stable=stable, candidate=candidate, shares=shares),
    )


def longest(test: GateHypotheses, names: tuple[str, ...]) -> GateState:
    """Return evidence of a second step, which has sums for both the step and the attempt."""
    evidence = Evidence()
    for number in range(10):
        evidence = update(test, evidence, counted(names))
        evidence = reset_safety(evidence) if number == 5 else evidence
    return GateState(test=test, evidence=evidence, cursor="1770000000000;" + "0123abcd," * 50)


@pytest.mark.slow
def test_evidence_of_all_gates_fits_into_the_record():
    kinds = [longest(DRIFT, longest_bins())] * MAX_DRIFT_GATES
    kinds += [longest(SHIFT, CLASSES)] * MAX_SHIFT_GATES
    kinds += [longest(EDGED, EDGES)] * (MAX_GATES - len(kinds))
    gates = {f"gate-{number}": state for number, state in enumerate(kinds)}
    text = dump_checkpoint(Status(deployment="churn", gates=gates))
    assert 0.7 * MAX_CHECKPOINT < len(text) < 0.85 * MAX_CHECKPOINT
    assert len(RunStatus(checkpoint=text).checkpoint) == len(text)

    sums = LabelSums(*[1234567.891] * 6)
    segment = SegmentEvidence(CLASSES[0], 10**9, total=sums, harm=sums, safe=sums, pending=sums)
    column = ColumnEvidence(column="c" * 128, segments=(segment,) * MAX_SEGMENTS)
    evidence = replace(kinds[-1].evidence, segments=(column,) * MAX_TOTAL_SEGMENT_COLUMNS)
    gates["gate-31"] = replace(kinds[-1], evidence=evidence)
    assert len(dump_checkpoint(Status(deployment="churn", gates=gates))) < MAX_CHECKPOINT


@pytest.mark.slow
def test_bins_stay_within_their_character_limit():
    state = longest(DRIFT, longest_bins())
    alone = dump_checkpoint(Status(deployment="churn", gates={"drift": state}))
    nothing = dump_checkpoint(Status(deployment="churn", gates={"drift": GateState(test=DRIFT)}))
    assert 0.7 * MOST_CHARACTERS < len(alone) - len(nothing) < MOST_CHARACTERS
