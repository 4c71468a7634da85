"""What the ledger reports to gates about predictions and events, before labels or maturity."""

import random

from sluice_ledger.records import Conflicts
from support.ledger.outcomes import kpi_outcomes, paired_predictions, predicted_classes
from support.ledger.rows import answered, happened

STABLE, CANDIDATE = "churn-a", "churn-b"


def test_classes_are_counted_by_name_most_frequent_first(ledger):
    said = ["no", "yes", "no", "maybe", "no"]
    ledger.append_predictions([answered(f"r{n}", said=text) for n, text in enumerate(said)])
    ledger.append_predictions([answered("r9", CANDIDATE, "yes", mirrored=True)])

    stable = predicted_classes(ledger, "churn", STABLE, 0)
    candidate = predicted_classes(ledger, "churn", CANDIDATE, 0)

    assert stable.counts == (("no", 3), ("maybe", 1), ("yes", 1))
    assert (candidate.counts, candidate.rest) == ((("yes", 1),), 0)


def test_class_counts_since_a_cursor_include_only_new_predictions(ledger):
    ledger.append_predictions([answered("r1", said="no")])
    first = predicted_classes(ledger, "churn", STABLE, 0)
    ledger.append_predictions([answered("r1", said="no"), answered("r2", said="yes")])
    second = predicted_classes(ledger, "churn", STABLE, first.cursor)

    assert second.counts == (("yes", 1),)
    third = predicted_classes(ledger, "churn", STABLE, second.cursor)
    assert (third.counts, third.rest, third.cursor) == ((), 0, second.cursor)


def test_only_the_most_common_classes_are_listed_and_none_is_lost(ledger):
    rows = [answered(f"{name}-{n}", said=f"class {name:03}") for name in range(100) for n in (0, 1)]
    ledger.append_predictions([*rows, answered("one more", said="class 007")])
    found = predicted_classes(ledger, "churn", STABLE, 0)
    assert len(found.counts) == 32
    assert found.counts[0] == ("class 007", 3)
    assert sum(often for _, often in found.counts) + found.rest == 201


def test_too_many_distinct_values_are_counted_as_the_rest(ledger):
    for commit in range(3):
        rows = [answered(f"{commit}-{n}", said=f"{commit + n / 1000}") for n in range(50)]
        ledger.append_predictions(rows)
    found = predicted_classes(ledger, "churn", STABLE, 0)
    assert sum(often for _, often in found.counts) + found.rest == 150
    assert found.rest >= 118


def test_pairs_agree_or_differ_without_a_label(ledger):
    ledger.append_predictions([answered("r1"), answered("r1", CANDIDATE)])
    first = paired_predictions(ledger, "churn", STABLE, CANDIDATE, 0)
    ledger.append_predictions([answered("r2", CANDIDATE, "0"), answered("r3", CANDIDATE)])
    ledger.append_predictions([answered("r2"), answered("r4")])
    second = paired_predictions(ledger, "churn", STABLE, CANDIDATE, first.cursor)

    assert (first.same, first.different, first.cursor) == (1, 0, 2)
    assert (second.same, second.different, second.cursor) == (0, 1, 6)
    turned = paired_predictions(ledger, "churn", CANDIDATE, STABLE, 0)
    assert (turned.same, turned.different) == (1, 1)
    assert paired_predictions(ledger, "churn", STABLE, CANDIDATE, second.cursor).different == 0


def test_events_count_only_for_predictions_that_users_saw(ledger):
    ledger.append_predictions([answered("r1", STABLE), answered("r1", CANDIDATE, mirrored=True)])
    assert ledger.append_events([happened("e1", "r1", 2.0)]) == 1
    assert ledger.append_events([happened("e1", "r1", 2.0), happened("e2", "r1", 3.0)]) == 1
    assert ledger.append_events([happened("e1", "r1", 7.0)]) == 0

    seen = kpi_outcomes(ledger, "churn", STABLE, "purchase", 0)

    assert (seen.count, seen.total, seen.squares, seen.cursor) == (2, 5.0, 13.0, 4)
    assert kpi_outcomes(ledger, "churn", STABLE, "purchase", 3).count == 1
    assert kpi_outcomes(ledger, "churn", CANDIDATE, "purchase", 0).count == 0
    assert kpi_outcomes(ledger, "churn", STABLE, "complaint", 0).count == 0
    assert ledger.conflicts() == Conflicts(predictions=0, labels=0, events=1)


def test_an_early_event_is_counted_when_its_prediction_arrives(ledger):
    ledger.append_events([happened("e1", "r1", 2.0)])
    before = kpi_outcomes(ledger, "churn", STABLE, "purchase", 0)
    ledger.append_predictions([answered("r1", STABLE)])
    after = kpi_outcomes(ledger, "churn", STABLE, "purchase", before.cursor)
    assert (before.count, after.count, after.total) == (0, 1, 2.0)


def test_a_long_prediction_in_any_script_is_stored(ledger):
    """A PostgreSQL index entry holds 2,704 bytes, but a prediction may have 4,096."""
    chance = random.Random(4)
    texts = ["".join(chr(chance.randrange(0x4E00, 0x9FA5)) for _ in range(1024)) for _ in range(3)]
    rows = [answered(f"r{number}", said=text) for number, text in enumerate([*texts, "yes"])]
    assert ledger.append_predictions(rows) == 4
    found = predicted_classes(ledger, "churn", STABLE, 0)
    assert ("yes", 1) in found.counts
    assert sum(often for _, often in found.counts) + found.rest == 4
