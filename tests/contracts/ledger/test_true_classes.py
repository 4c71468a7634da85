"""Counts by true class, and labels of classes that a model lacks."""

import pytest
from sluice_ledger.records import Target
from support.ledger.outcomes import arm_outcomes, paired_outcomes
from support.ledger.pair_log import CANDIDATE, STABLE, count_class, paired, read_log
from support.ledger.rows import answered, truth


def declare(ledger, revision, *classes, deployment="churn"):
    who = {"deployment": deployment, "revision": revision}
    are_texts = not all(map(str.isdecimal, classes))
    ledger.declare_targets([Target(**who, classes=classes, are_texts=are_texts)])


@pytest.mark.parametrize("is_declared", [False, True])
def test_a_class_counts_the_served_predictions_with_that_label(ledger, world, is_declared):
    if is_declared:
        declare(ledger, STABLE, "0", "1")
    ledger.append_labels([truth("r0", "yes")])
    ledger.append_predictions(answered(f"r{n}", said=said) for n, said in enumerate("1000"))
    ledger.append_predictions([answered("shadow", mirrored=True)])
    ledger.append_labels([truth("r1", "1.0"), truth("r2", "0"), truth("shadow")])
    assert count_class(ledger, "1") == (0, 0, 0)
    world.clock.turn(80)
    ledger.append_labels([truth("r3")])
    assert (count_class(ledger, "1"), count_class(ledger, "0")) == ((4, 2, 1), (4, 1, 0))


def test_a_label_counts_for_the_class_that_it_had_at_maturity(ledger, world):
    ledger.append_predictions([answered("r", said="a")])
    for label in "abcd":
        ledger.append_labels([truth("r", label, correction=True)])
        world.clock.turn(30)
    assert [count_class(ledger, one)[1:] for one in "abcd"] == [(0, 0), (0, 0), (1, 1), (0, 0)]


def test_a_class_counts_each_user_once(ledger, world):
    ledger.append_predictions(answered(one, said="0", subject="ann") for one in "ab")
    ledger.append_labels(map(truth, "ab"))
    world.clock.turn(80)
    assert count_class(ledger, "1", users_since=0) == (1, 1, 1)


def test_a_class_of_an_earlier_revision_counts_as_an_error(ledger, world):
    declare(ledger, "churn-old", "0", "1", "2")
    for revision in (STABLE, CANDIDATE):
        declare(ledger, revision, "0", "1")
    ledger.append_labels([truth("early", "2.0")])
    ledger.append_predictions([*paired("early"), *paired("late")])
    taken = ledger.take_labels([truth("late", "2")])
    assert (taken.new, taken.unpredicted) == (1, ("2",))
    assert paired_outcomes(ledger, "churn", STABLE, CANDIDATE, 0).both_wrong == 2
    assert [one.label for one in ledger.read_labelled("churn", STABLE, 0).answers] == ["2", "2"]
    assert read_log(ledger).labels == ("2", None, "2")
    world.clock.turn(80)
    assert count_class(ledger, "2") == (2, 2, 2)


def test_classes_that_no_model_has_can_be_declared_and_stay_distinct(ledger):
    declare(ledger, STABLE, "ok", "worn")
    declare(ledger, "extra-classes", "fault", "fire")
    ledger.append_predictions([answered("r", said="ok")])
    taken = ledger.take_labels(truth("r", one) for one in ("fault", "fault ", "fire"))
    assert (taken.new, taken.known, taken.contradicting) == (1, 1, 1)


def test_numbers_and_missing_values_among_named_classes_are_rejected(ledger):
    declare(ledger, STABLE, "no", "yes")
    declare(ledger, "churn-regression")
    declare(ledger, "churn-numeric", "0", "1")
    ledger.append_predictions([answered("r", said="no")])
    taken = ledger.take_labels(truth("r", one) for one in ("12.5", "2", "\\N", "pending"))
    assert [one.code for one in taken.refused] == ["InvalidLabel"] * 4


def test_a_new_class_is_stored_as_an_error_and_reported(ledger):
    declare(ledger, STABLE, "ok", "worn")
    ledger.append_predictions([answered("r", said="ok")])
    taken = ledger.take_labels([truth("r", "fault")])
    assert (taken.new, taken.unpredicted) == (1, ("fault",))
    assert arm_outcomes(ledger, "churn", STABLE, 0).wrong == 1
