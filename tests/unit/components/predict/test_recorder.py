"""The batch of a deployment in the ledger, written with the rights of a model server."""

import json
from contextlib import closing

import pandas as pd
import pytest
from batches import TWO_LOANS, answer, run_batch, seal_project
from ledger_service import service, token_of
from postgres_server import postgres
from sluice_components.predict.batch_revision import name_batch_revision
from sluice_components.predict.errors import BatchError
from sluice_ledger.monitoring import DocumentKey, DocumentKind
from sluice_ledger.records import Label
from sluice_ledger.url import open_ledger, sqlite_url
from sluice_package.atomic_write import write_atomically
from sluice_package.layout import VARIATION

STABLE = {"deployment": "loans", "revision": "loans-1"}


@pytest.fixture(params=["file", "service"])
def opened(request, tmp_path, monkeypatch):
    if request.param == "file":
        with closing(open_ledger(url := sqlite_url(tmp_path / "ledger.db"))) as ledger:
            yield url, ledger
        return
    monkeypatch.setenv("SLUICE_LEDGER_TOKEN", token_of("serving"))
    with (
        postgres() as server,
        service(server.database(), tmp_path) as address,
        closing(address.ledger()) as ledger,
    ):
        yield address.url, ledger


def test_a_batch_counts_once_for_monitor_and_review_and_never_for_gates(tmp_path, opened):
    url, ledger = opened
    policy = DocumentKey(kind=DocumentKind.REVIEW_POLICY, deployment="loans", name="loans-1")
    ledger.put_document(policy, '{"random": 1}')
    for _ in range(2):
        ids = answer(tmp_path, f"{TWO_LOANS}9,5,3,north,1\n", ledger=url, model=STABLE)[
            "request_id"
        ]
    (summary,) = map(json.loads, ledger.read_summaries("loans", "loans-1", 0).bodies)
    assert (summary["rows"], summary["refused"]) == (2, 1)
    waiting = ledger.read_reviews("loans", 0, labelled=False).rows
    assert {one.request_id: json.loads(one.inputs)["age"] for one in waiting} == {
        ids[0]: 20,
        ids[1]: 80,
    }

    ledger.append_labels(Label(request_id=one, row=0, label="1.0", at=1.0) for one in ids.dropna())
    labelled = ledger.read_labelled("loans", name_batch_revision("loans-1"), 0).answers
    assert sorted((one.prediction, one.label) for one in labelled) == [("0", "1"), ("1", "1")]
    assert ledger.arm_outcomes("loans", "loans-1", 0).total == 0
    assert ledger.predicted_classes("loans", "loans-1", 0).counts == ()

    answer(tmp_path, TWO_LOANS, ledger=url, model=STABLE)
    assert len(ledger.read_summaries("loans", "loans-1", 0).bodies) == 2


def test_rows_stand_for_the_time_in_which_training_had_as_many(tmp_path):
    (tmp_path / "in.csv").write_text(TWO_LOANS)
    write_atomically(tmp_path / "model" / VARIATION, b'{"seconds": 6000}')  # of 200 rows
    seal_project(tmp_path)
    summary = run_batch(tmp_path).summary
    assert summary.end - summary.start == pytest.approx(60)


def test_a_ledger_that_fails_costs_no_answer_and_is_said(tmp_path):
    (tmp_path / "in.csv").write_text(TWO_LOANS)
    (tmp_path / "ledger.db").write_text("no database" * 20)
    report = run_batch(tmp_path, ledger=sqlite_url(tmp_path / "ledger.db"), model=STABLE)
    assert (len(pd.read_parquet(tmp_path / "out.parquet")), report.recorded) == (2, False)
    with pytest.raises(BatchError, match="is complete, but the monitor has not seen"):
        report.require_success()
    assert "no ledger is known" in run_batch(tmp_path, model=STABLE).warnings[0]
