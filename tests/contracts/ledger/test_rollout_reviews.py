"""The ledger draws the rows that decide a rollout, and keeps their labels apart."""

import json
from dataclasses import replace

from sluice_ledger import sql_review_draws
from sluice_ledger.aggregate import pair_chunks
from sluice_ledger.queries import ReviewedPairsQuery
from support.ledger.inputs import POLICY, record_inputs
from support.ledger.outcomes import arm_outcomes
from support.ledger.pair_log import CANDIDATE, STABLE, read_log
from support.ledger.review_rows import review_row
from support.ledger.rollout_reviews import draw, predict
from support.ledger.rows import truth


def list_numbers(rows):
    return [int(one.request_id[1:]) for one in rows]


def read_labels(ledger, since=0):
    query = ReviewedPairsQuery(deployment="churn", stable=STABLE, candidate=CANDIDATE, since=since)
    return [page.labels[:3] for page in ledger.query(query).samples.values()]


def test_each_kind_of_sample_is_shuffled_and_only_grows(ledger, monkeypatch):
    monkeypatch.setattr(pair_chunks, "CHUNK_ENTRIES", 20)
    predict(ledger)
    first = list_numbers(draw(ledger))
    assert min(first) < 100 < max(first)
    assert {n % 4 for n in list_numbers(draw(ledger, 30, rows="Flagged", positive="1"))} == {0, 2}
    assert {n % 4 for n in list_numbers(draw(ledger, 30, rows="Random"))} == {0, 1, 2, 3}
    predict(ledger, range(200, 400))
    monkeypatch.setattr(sql_review_draws, "SLICE_ENTRIES", 150)
    every = list_numbers(draw(ledger, 500))
    assert (every[:10], sorted(every)) == (first, list(range(2, 400, 4)))


def test_a_reviewers_label_reaches_no_other_count(ledger):
    predict(ledger)
    ledger.append_reviews(review_row(f"r{n}", {"a": 1}, deployment="churn") for n in range(200))
    row = draw(ledger)[1]
    assert (row.prediction, row.confidence, row.inputs) == ("", None, '{"a": 1}')
    assert ledger.take_labels([truth(row.request_id, "0", by="ann")]).new
    assert ledger.take_labels([truth(row.request_id, "1", by="bob")]).contradicting
    assert ledger.take_labels([truth(row.request_id, "1", by="ann", correction=True)]).corrected
    assert not any(read_log(ledger).labels)
    assert not ledger.read_labelled("churn", STABLE, 0).answers
    assert not arm_outcomes(ledger, "churn", STABLE, 0).total

    assert ledger.take_labels([truth(row.request_id, "0")]).new
    (outcome,) = ledger.read_labelled("churn", STABLE, 0).answers
    assert (outcome.label, outcome.is_selected) == ("0", False)
    assert (read_labels(ledger), read_labels(ledger, since=1)) == ([(None, "1", None)], [])


def test_a_row_with_a_provisional_label_still_needs_a_review(ledger):
    predict(ledger)
    ledger.append_labels(truth(f"r{n}", "0") for n in range(200))
    rows = draw(ledger)
    assert [one.label for one in rows] == [None] * 10
    ledger.append_labels([truth(rows[0].request_id, "1", by="ann")])
    assert read_labels(ledger) == [("1", None, None)]


def test_once_inputs_are_recorded_only_their_rows_are_drawn_in_each_namespace(ledger):
    for namespace in ("bank", "shop"):
        predict(own := ledger.in_namespace(namespace))
        assert {one.inputs for one in draw(own)} == {"{}"}
        ids = [f"r{n}" for n in range(0, 200, 3)]
        record_inputs(own, "churn", {namespace: ids}, ids=ids)
        rows = draw(own, 50)
        assert sorted(list_numbers(rows)) == list(range(6, 200, 12))
        assert all(json.loads(one.inputs) == {namespace: one.request_id} for one in rows)
        own.append_labels([truth(rows[0].request_id, "1", by="ann")])
        assert read_labels(own) == [("1", None, None)]


def test_an_erased_row_leaves_the_queue_and_is_not_drawn_again(ledger):
    predict(ledger, range(100), subject="eve")
    predict(ledger, range(100, 200))
    draw(ledger)
    ledger.erase_subjects(["eve"])
    assert sorted(list_numbers(draw(ledger, 50))) == list(range(102, 200, 4))


def test_the_part_of_a_batch_that_exceeds_the_size_limit_is_drawn_without_inputs(ledger):
    predict(ledger)
    for first in (0, 100):
        ids = [f"r{n}" for n in range(first, first + 100)]
        record_inputs(
            ledger, "churn", {"a": ids}, ids=ids, policy=replace(POLICY, max_bytes=10_000)
        )
    drawn, (kept,) = draw(ledger, 50), ledger.read_inputs("churn", 0).blocks
    assert sorted(list_numbers(drawn)) == list(range(2, 200, 4))
    found = {(one.request_id in kept.request_ids, one.inputs != "{}") for one in drawn}
    assert found == {(True, True), (False, False)}
