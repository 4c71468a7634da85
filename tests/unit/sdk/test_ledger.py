"""Labels, events and reviews through `Client`, on a real ledger."""

import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pytest
import sluice
from sluice.services.labels.outcomes import build_labels
from sluice_ledger.records import Target
from sluice_ledger.sqlite.store import SqliteLedger
from support.ledger.review_rows import enqueue, review_row
from support.ledger.rows import answered
from support.messages import raises

IDS = pd.Series(["r0", "r1", "r2"], index=["ann", "bo", "cy"])
pytestmark = pytest.mark.filterwarnings("error::sluice.SluiceWarning")


@pytest.fixture
def ledger(tmp_path, monkeypatch):
    """Three predictions of 1, whose confidence is a tenth of the number in their ID."""
    monkeypatch.setattr("sluice.services.labels.outcomes.ARRIVAL_SECONDS", 0)
    with SqliteLedger(tmp_path / "ledger.db") as opened:
        opened.declare_targets([Target(deployment="churn", revision="churn-a", classes=("0", "1"))])
        opened.append_predictions([answered(f"r{n}", confidence=n / 10) for n in range(3)])
        yield opened


@pytest.fixture
def client(ledger, tmp_path):
    return sluice.Client(home=tmp_path)


def test_intervals_are_labels_with_the_text_that_training_gives_them():
    bins = pd.Series(pd.cut([5, 15, 99], [0, 10, 20]), index=IDS.index)
    with pytest.warns(sluice.SluiceWarning, match="skipped 1 of 3"):
        labels = build_labels(IDS, bins, 0, correct=False, by="")
    assert [one.label for one in labels] == ["(0, 10]", "(10, 20]"]


def read_labels(client):
    found = client.labelled_predictions("churn", "churn-a").sort_values("confidence")
    return found.label.tolist()


@pytest.mark.parametrize(
    "truth",
    [
        [1, 0, 0],
        np.array([True, False, False]),
        pa.array(["yes", "no", "no"]),
        pl.Series([1.0, 0.0, 0.0]),
        pd.Series([1, 0, 0], index=IDS.index, dtype="category"),
        pd.Series({"cy": 0, "bo": 0, "ann": 1}, dtype="Int64"),
        pd.Series({"zoe": 1, "cy": 0, "ann": 1, "bo": 0}),
    ],
    ids=["list", "numpy", "arrow", "polars", "category", "other-order", "whole-column"],
)
def test_series_are_matched_by_index_and_other_values_by_position(client, truth):
    assert client.label(IDS, truth).new == 3
    assert read_labels(client) == ["1", "0", "0"]


@pytest.mark.parametrize(
    ("ids", "truth", "error"),
    [
        (IDS, [1, 0], ("LengthMismatch", 3, 2)),
        (IDS, pd.Series([1, 0, 0]), ("IndexMismatch", "ann", "to_numpy")),
        (IDS, pd.Series({"ann": 1, "bo": 0}), ("IndexMismatch", "cy")),
        (IDS, pd.Series(1, index=["ann", "bo", "cy", "cy"]), ("IndexMismatch", "duplicates")),
        (IDS.set_axis([2, 0, 1]), pd.Series([1, 0, 0]), ("IndexMismatch", "reset")),
        (IDS, pd.DataFrame({"churn": [1, 0, 0]}), ("InvalidValue", "DataFrame")),
        (["r0", "r0"], [1, 0], ("ConflictingLabels", "'r0'")),
        ([1.2345678901234568e18], [1], ("RoundedId", "request_id")),
        ([], [], ("EmptyValue", "request_id")),
    ],
    ids=["short", "index", "subset", "twice", "reset", "table", "conflict", "float", "empty"],
)
def test_labels_that_cannot_be_paired_are_rejected_as_a_whole(client, ledger, ids, truth, error):
    with raises(sluice.InvalidInputError, *error):
        client.label(ids, truth)
    assert ledger.last_arrival() == 3


def test_missing_labels_and_unknown_requests_are_reported(client):
    with pytest.warns(sluice.SluiceWarning, match="skipped 1 of 3 rows"):
        assert client.label(IDS, pd.array([1, None, 0])).new == 2
    with pytest.warns(sluice.SluiceWarning, match="'r9'"):
        assert client.label("r9", 1).unmatched == 1
    with pytest.warns(sluice.SluiceWarning, match="churn-b"):
        assert client.labelled_predictions("churn", "churn-b").empty


def test_a_label_must_be_a_class_and_is_replaced_only_on_request(client):
    with raises(sluice.InvalidInputError, "RecordsRejected", "r1", "'left'"):
        client.label(IDS, [1, "left", 0])
    with raises(sluice.InvalidInputError, "ConflictingLabels", "r0", "correct=True"):
        client.label("r0", 0)
    assert client.label("r0", 0, correct=True).corrected == 1
    assert read_labels(client) == ["0", "0"]


def test_repeating_a_call_does_not_count_events_twice(client):
    assert client.event(["r0", "r0", "r1"], "purchase", [2, 2, 0.5]).new == 3
    with pytest.warns(sluice.SluiceWarning, match="event_id"):
        assert client.event(["r0", "r0", "r1"], "purchase", [2, 2, 0.5]).duplicate == 3
    client.event("r0", "purchase", 2, event_id=4711)
    totals = client.event_totals("churn", "churn-a", "purchase")
    assert (totals.count, totals.total) == (4, 6.5)


def test_an_event_value_must_be_a_number(client):
    with raises(sluice.InvalidInputError, "InvalidRecord", "value"):
        client.event("r0", "purchase", "much")


def test_labels_and_events_are_imported_from_any_table_file(client, tmp_path):
    table = pd.DataFrame({"request_id": IDS, "label": [True, False, True], "value": 2.5})
    table.assign(event_id=[7, 8, 9], name="purchase").to_parquet(tmp_path / "day.parquet")
    assert client.import_labels(tmp_path / "day.parquet").new == 3
    assert client.import_events(str(tmp_path / "*.parquet")).new == 3
    assert read_labels(client) == ["1", "0", "1"]
    assert client.event_totals("churn", "churn-a", "purchase").total == 7.5


def test_an_invalid_file_is_reported_with_the_python_argument(client, tmp_path):
    (tmp_path / "labels.csv").write_bytes("request_id,label\nä,1\n".encode("cp1252"))
    with raises(sluice.InvalidInputError, "InvalidEncoding", "csv:2", 'encoding="cp1252"'):
        client.import_labels(tmp_path / "labels.csv")
    with raises(sluice.NotFoundError, "NotFound", "lables.csv"):
        client.import_labels(tmp_path / "lables.csv")


def test_a_possibly_rounded_id_in_a_file_needs_a_prediction(client, tmp_path):
    (tmp_path / "labels.csv").write_text("request_id,label\nr0,1\n1234567890123450,1\n")
    with (
        pytest.warns(sluice.SluiceWarning, match="rounded"),
        raises(sluice.InvalidInputError, "RecordsRejected", "1234567890123450"),
    ):
        client.import_labels(tmp_path / "labels.csv")
    assert read_labels(client) == ["1"]


def test_review_rows_are_labelled_from_a_dataframe(client, ledger):
    assert "request_id" in client.reviews("loans")
    enqueue(ledger, [review_row(name, {"label": name}, row=2) for name in "ab"])
    rows = client.reviews("loans")
    assert rows["input.label"].tolist() == ["b", "a"]
    client.label(rows.request_id, [1, 1], row=rows.row, by="ann")
    assert client.reviews("loans").empty
    assert client.reviews("loans", labelled=True).by.tolist() == ["ann", "ann"]


def test_review_rows_are_exported_and_imported(client, ledger, tmp_path):
    with raises(sluice.InvalidInputError, "EmptyReviewQueue", "loans"):
        client.export_reviews("loans", tmp_path / "queue.csv")
    enqueue(ledger, [review_row(name, {"age": 30}) for name in "ab"])
    file = client.export_reviews("loans", tmp_path / "queue.csv", limit=1)
    pd.read_csv(file).assign(label=1).to_parquet(tmp_path / "done.parquet")
    assert client.import_reviews(tmp_path / "done.parquet", by="ann").new == 1
    labelled = client.reviews("loans", labelled=True)
    assert labelled[["request_id", "label", "by"]].to_numpy().tolist() == [["b", "1", "ann"]]


def test_labelled_predictions_include_those_of_batches(client, ledger):
    ledger.append_predictions([answered("b0", "churn-a.batch", confidence=0.9)])
    client.label(["r0", "b0"], [1, 0])
    assert read_labels(client) == ["1", "0"]
    assert len(client.labelled_predictions("churn", "churn-a.batch")) == 1


def test_labels_and_events_count_for_the_deployment_that_they_name(client, ledger, tmp_path):
    ledger.append_predictions([answered(one, "other-a", deployment="other") for one in IDS])
    with raises(sluice.InvalidInputError, "RecordsRejected", "churn and other"):
        client.label("r0", 1)
    client.label("r0", 1, deployment="churn")
    client.label("r1", 0, deployment="*")
    (path := tmp_path / "labels.csv").write_text("request_id,label,deployment\nr2,1,\nr2,0,other\n")
    assert client.import_labels(path, deployment="churn", correct=True).new == 2
    assert read_labels(client) == ["1", "0", "1"]
    assert client.labelled_predictions("other", "other-a").label.tolist() == ["0", "0"]
    for name, value in (("churn", 2), ("other", 5)):
        client.event("r0", "rating", value, deployment=name)
        assert client.event_totals(name, f"{name}-a", "rating").total == value
