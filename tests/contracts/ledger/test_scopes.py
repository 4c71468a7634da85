"""Deployments that use the same request IDs are judged only by their own labels and events."""

from dataclasses import replace
from itertools import permutations

import pytest
from sluice_ledger.batch import RecordBatch
from sluice_ledger.queries import FeedbackQuery
from sluice_ledger.records import Label, Prediction
from sluice_ledger.sqlite.store import SqliteLedger
from support.ledger.inputs import record_inputs
from support.ledger.outcomes import arm_outcomes, kpi_outcomes, paired_outcomes
from support.ledger.rows import answered, happened, queued, truth

SHARED = "*"
NAMES = ("risk", "returns")


def predict(name: str, request: str = "r", **other: object) -> list[Prediction]:
    """Stable predicts 1, and the candidate 0."""
    return [
        answered(request, f"{name}-a", "1", deployment=name, **other),
        answered(request, f"{name}-b", "0", deployment=name, mirrored=True, **other),
    ]


def label(deployment: str, text: str = "1", request: str = "r", **other: object) -> Label:
    return replace(truth(request, text, **other), deployment=deployment)


def judge(ledger) -> list[str]:
    """Return the label that judges each deployment, after checking that all readers agree."""
    found = []
    for name in NAMES:
        pairs = paired_outcomes(ledger, name, f"{name}-a", f"{name}-b", 0)
        text = "1" * pairs.worse + "0" * pairs.better + "?" * pairs.unlabelled
        monitored = [one.label for one in ledger.read_labelled(name, f"{name}-a", 0).answers]
        assert monitored == list(text.strip("?"))
        assert arm_outcomes(ledger, name, f"{name}-a", 0).wrong == text.count("0")
        found.append(text)
    return found


@pytest.fixture
def both(ledger):
    ledger.append_predictions([*predict("risk"), *predict("returns")])
    return ledger


def test_a_label_counts_only_for_its_deployment(both):
    both.append_labels([label("returns", "0")])
    assert judge(both) == ["?", "0"]
    assert both.append_labels([label("risk"), label("returns", "0")]) == 1
    assert judge(both) == ["1", "0"]
    assert both.take_labels([label("risk", "0")]).contradicting == 1
    both.take_labels([label("returns", "1", correction=True)])
    both.take_labels([label("risk", "0", correction=True)])
    assert judge(both) == ["0", "1"]


def test_an_ambiguous_label_is_rejected_and_the_rest_of_its_batch_is_kept(both):
    both.append_predictions(predict("risk", "alone"))
    taken = both.take_labels([truth("alone"), truth("r")])
    assert [(one.index, one.code) for one in taken.refused] == [(1, "AmbiguousLabel")]
    assert "returns and risk" in taken.refused[0].reason
    assert judge(both) == ["1?", "?"]


def test_a_shared_label_judges_all_until_a_deployment_corrects_its_own(both):
    both.append_labels([label(SHARED)])
    assert judge(both) == ["1", "1"]
    assert both.take_labels([truth("r"), label("risk")]).known == 2
    assert both.take_labels([label("risk", "0")]).contradicting == 1
    assert both.take_labels([label("risk", "0", correction=True)]).corrected == 1
    assert judge(both) == ["0", "1"]
    assert both.take_labels([label(SHARED)]).contradicting == 1
    assert both.take_labels([label(SHARED, correction=True)]).corrected == 1
    assert judge(both) == ["1", "1"]
    both.take_labels([label(SHARED, "0", correction=True)])
    assert judge(both) == ["0", "0"]


@pytest.mark.parametrize("is_early", [False, True])
def test_an_unnamed_label_does_not_judge_a_deployment_that_predicts_later(ledger, is_early):
    steps = [
        lambda: ledger.append_predictions(predict("risk")),
        lambda: ledger.append_labels([truth("r")]),
    ]
    for step in reversed(steps) if is_early else steps:
        step()
    ledger.append_predictions(predict("returns"))
    assert judge(ledger) == ["1", "?"]
    ledger.append_labels([label("returns", "0")])
    ledger.take_labels([label("risk", "0", correction=True)])
    assert judge(ledger) == ["0", "0"]


def test_a_named_early_label_supersedes_an_unnamed_one(ledger):
    ledger.append_labels([truth("r"), label("risk", "0")])
    ledger.append_predictions([*predict("risk"), *predict("returns")])
    assert judge(ledger) == ["0", "?"]


@pytest.mark.parametrize("is_one_commit", [False, True])
def test_the_order_of_named_labels_and_predictions_does_not_matter(tmp_path, is_one_commit):
    parts = [RecordBatch(predictions=tuple(predict(name))) for name in NAMES]
    parts += [RecordBatch(labels=(one,)) for one in (label("risk"), label("returns", "0"))]
    for number, order in enumerate(list(permutations(parts))[::3]):
        with SqliteLedger(tmp_path / f"{number}.db") as ledger:
            for commit in [order] if is_one_commit else zip(order):
                ledger.append(commit)
            assert judge(ledger) == ["1", "0"]


@pytest.mark.parametrize("is_early", [False, True])
def test_a_label_without_a_namespace_finds_a_deployment_whose_name_is_taken(ledger, is_early):
    ledger.in_namespace("staging").append_predictions(predict("risk", "other"))
    production = ledger.in_namespace("production")
    steps = [
        lambda: production.append_predictions(predict("risk")),
        lambda: ledger.append_labels([label("risk")]),
    ]
    for step in reversed(steps) if is_early else steps:
        step()
    assert judge(production) == ["1", ""]


def test_a_review_row_gets_only_the_label_of_its_deployment(both):
    both.append_labels([label("returns", "0")])
    both.append_reviews([replace(queued("r"), deployment=name) for name in NAMES])
    assert not both.read_reviews("risk", 0, labelled=True).rows
    both.append_labels([label("risk")])
    rows = [both.read_reviews(name, 0, labelled=True).rows for name in NAMES]
    assert [one.label for (one,) in rows] == ["1", "0"]


@pytest.mark.parametrize("is_early", [False, True])
def test_recorded_inputs_get_only_the_label_of_their_deployment(ledger, is_early):
    labels = [label("risk"), label("returns", "0")]
    ledger.append_labels(labels * is_early)
    for name in NAMES:
        record_inputs(ledger, name, {"x": [1, 2]}, ids="rs")
    ledger.append_labels(labels)
    taken = ledger.take_labels([label("returns", "2", correction=True), truth("s")])
    assert [one.code for one in taken.refused] == ["AmbiguousLabel"]
    found = [ledger.find_inputs(name, [("r", 0)])[0].labels for name in NAMES]
    assert found == [["1"], ["2"]]


def test_an_event_is_shared_unless_it_names_its_deployment(both):
    own = replace(happened("own", "r", 5.0), deployment="risk")
    both.append_events([happened("shared", "r"), own])
    totals = [kpi_outcomes(both, name, f"{name}-a", "purchase", 0).total for name in NAMES]
    assert totals == [6.0, 1.0]
    taken = both.take_events([own, replace(own, deployment="returns", value=6.0)])
    assert (taken.known, taken.contradicting) == (1, 1)


@pytest.mark.parametrize("is_one_batch", [False, True])
@pytest.mark.parametrize(("added", "third"), [("returns", 0), ("", 5), (SHARED, 5)])
def test_an_event_that_is_sent_again_counts_once_for_each_deployment(
    world, both, added, third, is_one_batch
):
    order = replace(happened("order", "r", 5.0), deployment="risk")
    other = replace(happened("other", "r", 2.0), deployment="returns")
    events = [order, other, replace(order, deployment=added)]
    for batch in [events] if is_one_batch else zip(events):
        assert both.take_events(batch).new == len(batch)
    assert both.take_events(events).known == 3
    both.append_predictions(predict("return"))
    world.clock.turn(100)

    for name, total in {"risk": 5, "returns": 7, "return": third}.items():
        assert kpi_outcomes(both, name, f"{name}-a", "purchase", 0).total == total
        asked = {"deployment": name, "revision": f"{name}-a", "name": "purchase", "cursor": 0}
        assert both.query(FeedbackQuery(**asked, maturity_seconds=10, users_since=0)).total == total


def test_an_erasure_deletes_all_labels_and_the_pairs_that_waited(ledger):
    ledger.append_predictions([one for name in NAMES for one in predict(name, subject="ann")])
    ledger.append_labels([label("risk")])
    assert ledger.erase_subjects(["ann"]).counts["labels"] == 1
    waiting = [paired_outcomes(ledger, one, f"{one}-a", f"{one}-b", 0).unlabelled for one in NAMES]
    assert waiting == [0, 0]
