"""Regression errors in each ledger implementation."""

import pytest
from sluice_ledger.errors import RefusedError
from sluice_ledger.queries import CohortOutcomesQuery, PairedOutcomesQuery
from sluice_ledger.records import ErrorSums, Target
from support.ledger.outcomes import cohort_errors, paired_errors
from support.ledger.rows import answered, truth
from support.ledger.world import FullLedger
from support.messages import assert_message

STABLE, CANDIDATE = "churn-a", "churn-b"
HOUR = 3600.0


@pytest.fixture(autouse=True)
def targets(ledger: FullLedger) -> None:
    """Both revisions predict numbers."""
    declare(ledger, STABLE)
    declare(ledger, CANDIDATE)


def declare(ledger: FullLedger, by: str, *classes: str) -> None:
    ledger.declare_targets([Target(deployment="churn", revision=by, classes=classes)])


def pairs(ledger: FullLedger, cursor: int = 0, highest: float | None = None):
    query = PairedOutcomesQuery(
        deployment="churn", stable=STABLE, candidate=CANDIDATE, cursor=cursor
    )
    return paired_errors(ledger, query, highest)


def cohort(ledger: FullLedger, cursor: int = 0, highest: float | None = None):
    due = CohortOutcomesQuery(
        deployment="churn", revision=STABLE, maturity_seconds=HOUR, cursor=cursor
    )
    return cohort_errors(ledger, due, highest)


def answer(ledger: FullLedger, request: str, stable: str, candidate: str) -> None:
    ledger.append_predictions([answered(request, STABLE, stable)])
    ledger.append_predictions([answered(request, CANDIDATE, candidate)])


def missed(found) -> tuple[int, float, float]:
    return found.count, found.sums.stable.total, found.sums.candidate.total


def test_errors_of_pairs_are_summed_once_in_any_order_of_arrival(ledger):
    ledger.append_labels([truth("r0", "12.5")])
    answer(ledger, "r0", "10.0", "13.5")
    answer(ledger, "r1", "-4", "1")
    waiting = pairs(ledger)
    ledger.append_labels([truth("r1", "-3,5"), truth("nobody", "900")])
    found = pairs(ledger)

    assert missed(waiting) == (1, 2.5, 1.0)
    assert (waiting.unlabelled, found.unlabelled) == (1, 0)
    assert missed(found) == (2, 3.0, 5.5)
    assert (found.sums.stable.squares, found.sums.candidate.squares) == (6.5, 21.25)
    assert found.sums.products == 2.5 + 0.5 * 4.5
    assert missed(pairs(ledger, waiting.cursor)) == (1, 0.5, 4.5)
    assert missed(pairs(ledger, found.cursor)) == (0, 0.0, 0.0)
    assert found.classifiers == ()


def test_errors_are_clipped_to_the_upper_bound(ledger):
    answer(ledger, "r0", "0", "nan")
    answer(ledger, "r1", "1e300", "3")
    ledger.append_labels([truth("r0", "7"), truth("r1", "1")])
    cut, whole = pairs(ledger, highest=5.0).sums, pairs(ledger).sums

    assert (cut.stable, cut.candidate) == (
        ErrorSums(total=10.0, squares=50.0),
        ErrorSums(total=7.0, squares=29.0),
    )
    assert cut.products == 35.0
    assert (whole.stable, whole.candidate) == (
        ErrorSums(total=7.0, squares=49.0, infinite=1),
        ErrorSums(total=2.0, squares=4.0, infinite=1),
    )


def test_numbers_round_trip_exactly(ledger):
    answer(ledger, "r0", repr(0.1 + 0.2), repr(1 / 3))
    ledger.append_labels([truth("r0", 0.3)])  # type: ignore[arg-type]
    assert missed(pairs(ledger)) == (1, (0.1 + 0.2) - 0.3, 1 / 3 - 0.3)


def test_a_cohort_sums_only_labels_that_arrived_in_time(ledger, world):
    said = {"r0": "3", "r1": "5", "late": "9", "unlabelled": "1"}
    ledger.append_predictions([answered(name, said=text) for name, text in said.items()])
    ledger.append_predictions([answered("copy", said="100", mirrored=True)])
    ledger.append_labels([truth("r0", "1"), truth("r1", "5.5"), truth("copy", "1")])
    young = cohort(ledger)
    world.clock.turn(2 * HOUR)
    ledger.append_labels([truth("late", "1")])
    old = cohort(ledger, young.cursor)

    assert (young.matured, young.sums.total) == (0, 0.0)
    assert (old.matured, old.labelled) == (4, 2)
    assert old.sums == ErrorSums(total=2.5, squares=4.25)
    assert cohort(ledger, young.cursor, highest=1.0).sums == ErrorSums(total=1.5, squares=1.25)
    assert cohort(ledger, old.cursor).matured == 0


def test_a_corrected_label_counts_where_the_original_is_not_yet_counted(ledger, world):
    for number in range(3):
        answer(ledger, f"r{number}", "10", "20")
    ledger.append_labels([truth("r0", "10"), truth("r1", "10")])
    seen = ledger.last_arrival()
    ledger.append_labels([truth("r2", "10")])
    taken = ledger.take_labels([truth(f"r{n}", "18", correction=True) for n in (1, 2)])
    world.clock.turn(2 * HOUR)
    ledger.take_labels([truth("r0", "0", correction=True)])

    assert taken.corrected == 2
    assert missed(pairs(ledger)) == (3, 8.0 + 8.0 + 10.0, 2.0 + 2.0 + 20.0)
    assert pairs(ledger).sums.products == 16.0 + 16.0 + 200.0
    assert missed(pairs(ledger, seen)) == (1, 8.0, 2.0)
    assert cohort(ledger).sums == ErrorSums(total=16.0, squares=128.0)


def test_a_label_that_was_late_and_is_corrected_is_still_late(ledger, world):
    ledger.append_predictions([answered("r0", said="3")])
    world.clock.turn(2 * HOUR)
    ledger.append_labels([truth("r0", "1")])
    ledger.take_labels([truth("r0", "2", correction=True)])
    due = CohortOutcomesQuery(deployment="churn", revision=STABLE, maturity_seconds=HOUR, cursor=0)
    found = ledger.query(due)
    assert (found.matured, found.labelled, found.wrong) == (1, 0, 0)
    assert (cohort(ledger).labelled, cohort(ledger).sums.total) == (0, 0.0)


def test_a_classifier_has_no_regression_errors_and_is_reported(ledger):
    declare(ledger, CANDIDATE, "0", "1")
    answer(ledger, "r0", "0.5", "1")
    ledger.append_labels([truth("r0", "1")])
    found = pairs(ledger)
    assert (found.classifiers, found.count) == ((CANDIDATE,), 0)
    assert cohort(ledger).classifiers == ()


@pytest.mark.parametrize(
    ("label", "names"),
    [
        ("abc", ("'abc'",)),
        ("1e999", ("1e999",)),
        ("inf", ("'inf'",)),
        ("1,234", ("'1,234'", "1234", "1.234")),
    ],
)
def test_a_label_that_is_not_a_finite_number_is_rejected(ledger, label, names):
    answer(ledger, "r0", "1", "2")
    with pytest.raises(RefusedError) as error:
        ledger.append_labels([truth("r0", label)])
    assert error.value.code == "InvalidLabel"
    assert_message(error.value.refusals[0].reason, *names)
