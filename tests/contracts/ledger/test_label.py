"""How each ledger implementation parses, rejects and corrects labels."""

import pytest
from sluice_ledger.batch import Contradiction
from sluice_ledger.errors import RefusedError
from sluice_ledger.queries import CohortOutcomesQuery
from sluice_ledger.records import Label, Target
from support.ledger.outcomes import arm_outcomes, paired_outcomes
from support.ledger.rows import answered, happened, truth
from support.ledger.world import FullLedger
from support.messages import assert_message

STABLE, CANDIDATE = "churn-a", "churn-b"


def declare(ledger: FullLedger, *classes: str, by: str = STABLE, are_texts: bool = False) -> None:
    target = Target(deployment="churn", revision=by, classes=classes, are_texts=are_texts)
    ledger.declare_targets([target])


def outcomes(ledger: FullLedger, cursor: int = 0) -> tuple[int, int, int, int]:
    found = paired_outcomes(ledger, "churn", STABLE, CANDIDATE, cursor)
    return found.worse, found.same, found.better, found.both_wrong


def answer(ledger: FullLedger, request: str, stable: str = "1", candidate: str = "0") -> None:
    ledger.append_predictions([answered(request, STABLE, stable)])
    ledger.append_predictions([answered(request, CANDIDATE, candidate)])


@pytest.mark.parametrize("known", [True, False], ids=["declared", "undeclared"])
@pytest.mark.smoke
def test_a_label_counts_however_it_is_spelled(ledger, known):
    if known:
        declare(ledger, "0", "1")
        declare(ledger, "0", "1", by=CANDIDATE)
    spellings = ["1", "1.0", " 1", "True", "yes"]
    ledger.append_labels([truth("r0", "1.0")])  # before its predictions
    for number in range(len(spellings)):
        answer(ledger, f"r{number}")
    taken = ledger.take_labels([truth(f"r{n}", label) for n, label in enumerate(spellings)])
    assert (taken.new, taken.known) == (4, 1)
    assert outcomes(ledger) == (5, 0, 0, 0)
    assert arm_outcomes(ledger, "churn", STABLE, 0).wrong == 0
    assert arm_outcomes(ledger, "churn", CANDIDATE, 0).wrong == 5


def test_a_label_is_parsed_for_each_revision_as_in_its_training(ledger):
    declare(ledger, "no", "yes", are_texts=True)
    declare(ledger, "0", "1", by=CANDIDATE)
    answer(ledger, "r1", "yes", "1")
    answer(ledger, "r2", "no", "1")
    ledger.append_labels([truth("r1", "yes"), truth("r2", "yes")])
    assert outcomes(ledger) == (0, 1, 1, 0)


def test_a_label_that_no_model_can_predict_is_rejected_and_the_rest_are_stored(ledger):
    declare(ledger, "0", "1")
    ledger.append_predictions([answered(f"r{n}") for n in range(4)])
    labels = [truth("r0"), truth("r1", "left"), truth("", "1"), truth("r2", "NULL"), truth("r3")]
    with pytest.raises(RefusedError) as error:
        ledger.append_labels(labels)
    assert error.value.code == "InvalidLabel"
    assert_message(error.value.refusals[0].reason, "0, 1")
    assert [one.index for one in error.value.refusals] == [1, 2, 3]
    assert arm_outcomes(ledger, "churn", STABLE, 0).total == 2


@pytest.mark.parametrize("classes", [("0", "1"), ()], ids=["classes", "numbers"])
def test_an_early_label_that_is_not_a_class_counts_for_no_revision(ledger, classes):
    early = [truth("r0", "NaN"), truth("r1", "left"), truth("r2", "1")]
    assert ledger.take_labels(early).unanswered == 3
    for who in (STABLE, CANDIDATE):
        declare(ledger, *classes, by=who)
    for number in range(3):
        answer(ledger, f"r{number}")
    assert outcomes(ledger) == (1, 0, 0, 0)
    assert paired_outcomes(ledger, "churn", STABLE, CANDIDATE, 0).unlabelled == 2
    assert arm_outcomes(ledger, "churn", STABLE, 0).total == 1
    assert ledger.take_labels([truth("r0", "1.0")]).new == 1
    assert outcomes(ledger) == (2, 0, 0, 0)


def test_an_early_label_that_only_the_candidate_knows_is_valid(ledger):
    declare(ledger, "0", "1")
    declare(ledger, "0", "1", "2", by=CANDIDATE)
    ledger.append_labels([truth("r0", "2")])
    answer(ledger, "r0", candidate="2")
    assert outcomes(ledger) == (0, 0, 1, 0)


def test_labels_without_a_prediction_are_counted_separately(ledger):
    ledger.append_predictions([answered("r1")])
    labels = ledger.take_labels([truth("r1"), truth("A-17"), truth("A-18")])
    events = ledger.take_events([happened("e1", "r1"), happened("e2", "A-17")])
    assert (labels.new, labels.unanswered) == (3, 2)
    assert (events.new, events.unanswered) == (2, 1)


def test_labels_that_models_without_declared_classes_never_predict_are_reported(ledger):
    declare(ledger, "0", "1", by="declared")
    for number in range(4):
        answer(ledger, f"r{number}", "yes", "no" if number else "yes")
    ledger.append_predictions([answered("r4", "declared"), answered("r5", "regression", "0.75")])
    labels = ["yes ", "no", "Yes", "TRUE", "yes", "12"]
    taken = ledger.take_labels([truth(f"r{row}", label) for row, label in enumerate(labels)])
    assert (taken.new, taken.unpredicted) == (6, ("Yes", "TRUE"))


def test_labels_that_require_a_prediction_are_rejected_without_one(ledger):
    ledger.append_predictions([answered("r1")])
    taken = ledger.take_labels([truth("r0"), truth("r1")], answered_only=True)
    assert (taken.new, taken.unanswered) == (1, 0)
    (refusal,) = taken.refused
    assert (refusal.index, refusal.code, refusal.field) == (0, "UnknownRequestId", "request_id")
    assert_message(refusal.reason, "'r0'")


def test_a_conflict_is_reported_with_both_labels(ledger):
    answer(ledger, "r1")
    ledger.append_labels([truth("r1", "0")])
    taken = ledger.take_labels([truth("r1", "1"), truth("r1", "0.0")])
    told = Contradiction(request_id="r1", row=0, kept="0", refused="1")
    assert (taken.contradicting, taken.known, taken.contradictions) == (1, 1, (told,))
    assert outcomes(ledger) == (0, 0, 1, 0)


def test_a_correction_counts_for_gates_that_have_not_seen_the_label_yet(ledger):
    for number in range(3):
        answer(ledger, f"r{number}")
    ledger.append_labels([truth("r0"), truth("r1")])
    seen = ledger.last_arrival()
    ledger.append_labels([truth("r2")])

    taken = ledger.take_labels([truth(f"r{n}", "0", correction=True) for n in (1, 2)])

    assert (taken.new, taken.corrected, taken.contradicting) == (0, 2, 0)
    assert outcomes(ledger) == (1, 0, 2, 0)
    assert outcomes(ledger, seen) == (0, 0, 1, 0)
    assert outcomes(ledger, ledger.last_arrival()) == (0, 0, 0, 0)
    assert arm_outcomes(ledger, "churn", STABLE, 0).wrong == 2
    assert arm_outcomes(ledger, "churn", CANDIDATE, 0).wrong == 1
    assert ledger.take_labels([truth("r2", "0")]).known == 1


def test_a_correction_without_a_prior_label_is_new_and_idempotent(ledger):
    answer(ledger, "r1")
    fates = [ledger.take_labels([truth("r1", "1", correction=True)]) for _ in range(2)]
    assert [(one.new, one.known, one.corrected) for one in fates] == [(1, 0, 0), (0, 1, 0)]


def test_a_label_and_its_correction_may_arrive_together(ledger):
    answer(ledger, "r1")
    taken = ledger.take_labels([truth("r1", "1"), truth("r1", "7", correction=True)])
    assert (taken.new, taken.corrected) == (1, 1)
    assert outcomes(ledger) == (0, 1, 0, 1)


def test_a_correction_counts_for_maturing_predictions_if_it_was_in_time(ledger, world):
    due = CohortOutcomesQuery(deployment="churn", revision=STABLE, maturity_seconds=60, cursor=0)
    ledger.append_predictions([answered("early"), answered("late")])
    ledger.append_labels([truth("early", "0"), truth("late", "0")])
    world.clock.turn(30)
    ledger.append_labels([truth("early", "1", correction=True)])
    world.clock.turn(60)
    ledger.append_labels([truth("late", "1", correction=True)])
    world.clock.turn(60)
    found = ledger.query(due)
    assert (found.matured, found.labelled, found.wrong) == (2, 2, 1)


def test_a_revision_that_is_served_again_may_have_other_classes(ledger):
    declare(ledger, "0", "1")
    declare(ledger, "a", "b", are_texts=True)
    ledger.append_predictions([answered("r1", said="b")])
    assert ledger.append_labels([truth("r1", "b")]) == 1
    with pytest.raises(RefusedError) as error:
        ledger.append_labels([truth("r1", "1")])
    assert error.value.code == "InvalidLabel"
    assert_message(error.value.refusals[0].reason, "a, b")


@pytest.mark.parametrize(("label", "wrong"), [(1.0, 0), (True, 0), (0, 1)])
def test_a_non_string_label_is_interpreted_by_its_value(ledger, label, wrong):
    ledger.append_predictions([answered("r1")])
    ledger.append_labels([Label(request_id="r1", row=0, label=label, at=5.0)])
    assert arm_outcomes(ledger, "churn", STABLE, 0).wrong == wrong


@pytest.mark.parametrize("label", ["with\x00nul", "l" * 1025, float("nan")])
def test_an_invalid_label_is_rejected_by_every_ledger(ledger, label):
    with pytest.raises(RefusedError) as error:
        ledger.append_labels([truth("r1", label), truth("r2")])
    (refusal,) = error.value.refusals
    assert (refusal.code, refusal.field) == ("InvalidRecord", "label")
    assert refusal.reason.startswith("label: ")
    assert ledger.last_arrival() == 1
