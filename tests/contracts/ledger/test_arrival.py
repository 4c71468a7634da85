"""A ledger stores submitted records once, atomically and durably."""

import pytest
from sluice_ledger.records import Conflicts, PairedOutcomes, Prediction
from support.ledger.outcomes import arm_outcomes, paired_outcomes
from support.ledger.rows import answered, truth
from support.ledger.world import FullLedger

STABLE, CANDIDATE = "churn-a", "churn-b"


def pairs(ledger: FullLedger) -> PairedOutcomes:
    return paired_outcomes(ledger, "churn", STABLE, CANDIDATE, 0)


def pair(request: str, stable: str = "1", candidate: str = "0") -> tuple[Prediction, ...]:
    return answered(request, STABLE, stable), answered(request, CANDIDATE, candidate)


def test_an_empty_batch_changes_nothing(ledger):
    assert (ledger.append_predictions([]), ledger.append_labels([])) == (0, 0)
    assert ledger.last_arrival() == 0


def test_a_duplicate_changes_nothing(ledger):
    rows, labels = pair("r1"), [truth("r1")]
    assert (ledger.append_predictions(rows), ledger.append_labels(labels)) == (2, 1)
    before = pairs(ledger)

    assert ledger.append_predictions([*rows, answered("r1", STABLE, at=5.0, mirrored=True)]) == 0
    assert ledger.append_labels([truth("r1", at=9.0)]) == 0
    assert pairs(ledger) == before
    assert ledger.conflicts() == Conflicts(predictions=0, labels=0)


def test_a_duplicate_within_one_batch_is_stored_once(ledger, world):
    assert ledger.append_predictions([answered("r1"), answered("r2"), answered("r1")]) == 2
    assert ledger.append_labels([truth("r1")] * 3) == 1
    assert world.size() == ledger.last_arrival() == 3


def test_a_conflicting_record_is_stored_separately_and_the_first_one_counts(ledger):
    ledger.append_predictions(pair("r1"))
    ledger.append_labels([truth("r1", "1")])
    contradictions = [answered("r1", CANDIDATE, "1")] * 2
    assert ledger.append_predictions(contradictions) == 0
    assert ledger.append_labels([truth("r1", "0"), truth("r1", "2")]) == 0

    assert pairs(ledger).worse == 1
    assert ledger.conflicts() == Conflicts(predictions=1, labels=2)


def test_a_conflict_within_one_batch_is_detected(ledger):
    assert ledger.append_predictions([answered("r1", said="1"), answered("r1", said="0")]) == 1
    assert ledger.append_labels([truth("r1", "1"), truth("r1", "0")]) == 1
    assert ledger.conflicts() == Conflicts(predictions=1, labels=1)
    assert arm_outcomes(ledger, "churn", STABLE, 0).wrong == 0


def test_a_repeated_conflict_is_counted_once(ledger):
    ledger.append_predictions([answered("r1", said="1")])
    for _ in range(3):
        ledger.append_predictions([answered("r1", said="0")])
    assert ledger.conflicts() == Conflicts(predictions=1, labels=0)


def test_a_batch_that_fails_midway_stores_nothing(ledger):
    def rows():
        yield answered("r1")
        raise RuntimeError

    with pytest.raises(RuntimeError):
        ledger.append_predictions(rows())
    assert ledger.append_predictions([answered("r1")]) == 1


def test_a_large_batch_is_stored_completely(ledger, world):
    rows = [answered(f"r{number}", row=row) for number in range(3000) for row in range(4)]
    assert ledger.append_predictions(rows) == 12_000
    assert world.size() == ledger.last_arrival() == 12_000


def test_unusual_strings_round_trip(ledger):
    names = ["ü\n\t'\\", 'q"uote', "\u2028", "日本", "\\N", "{a,b}", " "]
    ledger.append_predictions(
        [answered(name, by, name, deployment=name) for name in names for by in ("é'", name + "2")]
    )
    ledger.append_labels([truth(name, name) for name in names])

    found = [paired_outcomes(ledger, name, "é'", name + "2", 0).same for name in names]

    assert found == [1] * len(names)


def test_a_prediction_without_confidence_is_stored(ledger, world):
    ledger.append_predictions([answered("r1", confidence=None), answered("r2", mirrored=True)])
    assert world.size() == 2


def test_records_survive_a_restart(world):
    first = world.open()
    first.append_predictions(pair("r1"))
    first.close()
    second = world.open()
    second.append_labels([truth("r1")])
    assert pairs(second).worse == 1
    second.close()


def test_a_reopened_ledger_recognizes_duplicates(world):
    for _ in range(2):
        ledger = world.open()
        ledger.append_predictions(pair("r1"))
        ledger.close()
    assert world.size() == 2
