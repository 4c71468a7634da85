"""Recording a deployment's batch in the ledger with the permissions of a model server."""

import json
from contextlib import closing

import pandas as pd
import pytest
from sluice_components.errors import ComponentError, SourceError
from sluice_components.predict.batch_revision import name_batch_revision
from sluice_components.predict.model import choose_stable
from sluice_ledger.monitoring import DocumentKey, DocumentKind
from sluice_ledger.queries import PairedOutcomesQuery
from sluice_ledger.records import Label
from sluice_ledger.segments import request_segments
from sluice_ledger.sqlite import store
from sluice_ledger.url import open_ledger, sqlite_url
from sluice_package.atomic_write import write_atomically
from sluice_package.contract import Contract
from support.ledger.inputs import POLICY
from support.ledger.outcomes import (
    arm_outcomes,
    paired_outcomes,
    paired_segments,
    predicted_classes,
)
from support.ledger.postgres_server import postgres
from support.ledger.service import service, token_of
from support.messages import assert_message, raises
from support.models.batches import HEADER, TWO_LOANS, answer, run_batch, seal_project
from support.models.packages import LOAN_CONTRACT, write_segments, write_weight
from support.tiers import integration

VARIATION = "sluice/variation.json"
STABLE = {"deployment": "loans", "revision": "loans-1"}


@pytest.fixture(params=["file", integration("service")])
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
    ledger.set_recording("loans", POLICY)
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
    (recorded,) = ledger.read_inputs("loans", 0).blocks
    assert (recorded.columns["age"], recorded.labels) == ([20, 80], ["1.0", "1.0"])
    assert arm_outcomes(ledger, "loans", "loans-1", 0).total == 0
    assert predicted_classes(ledger, "loans", "loans-1", 0).counts == ()

    answer(tmp_path, TWO_LOANS, ledger=url, model=STABLE)
    assert len(ledger.read_summaries("loans", "loans-1", 0).bodies) == 2


def test_a_row_is_erased_by_its_subject_column_and_stays_erased_in_a_repeated_batch(tmp_path):
    url, column = sqlite_url(tmp_path / "ledger.db"), HEADER.partition(",")[0]
    options = {"ledger": url, "model": STABLE, "subject": column, "keep": ("age",)}
    written = answer(tmp_path, TWO_LOANS, **options)
    with closing(open_ledger(url)) as ledger:
        assert ledger.erase_subjects(["007"]).counts["predictions"] == 1
        answer(tmp_path, f"{TWO_LOANS}009,,30,south,no\n", **options)
        assert len(ledger.read_predictions("loans", 0).predictions) == 3
    assert column not in written
    with pytest.raises(SourceError, match="given as the subject column"):
        answer(tmp_path, TWO_LOANS, **options | {"subject": "custmer"})


def test_the_subject_of_the_project_is_the_default_subject_column(tmp_path):
    url, column = sqlite_url(tmp_path / "ledger.db"), HEADER.partition(",")[0]
    seal_project(tmp_path, subject=column, schema=[{"name": column, "type": "integer"}])
    answer(tmp_path, TWO_LOANS, ledger=url, model=STABLE, keep=("age",))
    with closing(open_ledger(url)) as ledger:
        assert ledger.erase_subjects(["7"]).counts["predictions"] == 1  # the file has 007

    (tmp_path / "in.csv").write_text(TWO_LOANS.replace(column, "other", 1))
    (warning,) = run_batch(tmp_path, ledger=url, model=STABLE).warnings
    assert "`sluice erase` cannot find these predictions" in warning


def test_a_named_subject_column_is_used_together_with_that_of_the_project(tmp_path):
    url, column = sqlite_url(tmp_path / "ledger.db"), HEADER.partition(",")[0]
    seal_project(tmp_path, subject=column, schema=[{"name": column, "type": "integer"}])
    answer(tmp_path, TWO_LOANS, ledger=url, model=STABLE, subject="region", keep=("age",))
    with closing(open_ledger(url)) as ledger:
        for subject in ("7", "north"):
            assert ledger.erase_subjects([subject], dry_run=True).counts["predictions"] == 1


def test_the_duration_of_a_batch_follows_the_row_rate_of_the_training_data(tmp_path):
    (tmp_path / "in.csv").write_text(TWO_LOANS)
    write_atomically(tmp_path / "model" / VARIATION, b'{"seconds": 6000}')  # for 200 rows
    seal_project(tmp_path)
    summary = run_batch(tmp_path).summary
    assert summary.end - summary.start == pytest.approx(60)


def test_a_ledger_failure_loses_no_predictions_and_is_reported(tmp_path):
    (tmp_path / "in.csv").write_text(TWO_LOANS)
    (tmp_path / "ledger.db").write_text("no database" * 20)
    report = run_batch(tmp_path, ledger=sqlite_url(tmp_path / "ledger.db"), model=STABLE)
    assert (len(pd.read_parquet(tmp_path / "out.parquet")), report.recorded) == (2, False)
    with raises(ComponentError, "BatchNotRecorded", "out.parquet"):
        report.require_success()
    assert_message(run_batch(tmp_path, model=STABLE).warnings[0])


def shadowed(folder, percent):
    status = {
        "stable": {"name": "loans-1", "uri": str(folder / "model")},
        "candidate": {"name": "loans-2", "uri": str(folder / "next" / "model")},
        "traffic": {"mirrorPercent": percent},
    }
    return choose_stable({"metadata": {"name": "loans"}, "status": status}).model_dump()


@pytest.mark.slow
def test_a_shadow_candidate_gets_paired_outcomes_but_no_served_predictions(tmp_path, opened):
    url, ledger = opened
    seal_project(tmp_path / "next")
    text = TWO_LOANS + TWO_LOANS.removeprefix(HEADER) * 9 + "9,5,3,north,1\n"
    for percent, pairs in ((0, 0), (100, 20)):
        ids = answer(tmp_path, text, ledger=url, model=shadowed(tmp_path, percent))["request_id"]
        ledger.append_labels(
            Label(request_id=one, row=0, label="1", at=1.0) for one in ids.dropna()
        )
        found = paired_outcomes(ledger, "loans", "loans-1", "loans-2", 0)
        assert (found.same, found.better, found.worse) == (pairs, 0, 0)
    for revision in ("loans-1", "loans-2"):
        assert arm_outcomes(ledger, "loans", revision, 0).total == 20
        assert ledger.read_labelled("loans", revision, 0).answers == ()


@pytest.mark.slow
def test_a_batch_and_its_shadow_are_tagged_with_their_segments_and_weights(tmp_path):
    for folder in (tmp_path, tmp_path / "next"):
        write_segments(folder / "model")
        write_weight(folder / "model", "age")
        seal_project(folder)
    who = {"stable": "loans-1", "candidate": "loans-2"}
    with closing(open_ledger(url := sqlite_url(tmp_path / "ledger.db"))) as ledger:
        request_segments(ledger, "loans", **who, columns=["member"])
        text = f"{HEADER.strip()},plan\n1,5,3,north,1,a\n2,5,30,north,1,a\n3,5,30,west,0,b\n"
        ids = answer(tmp_path, text, ledger=url, model=shadowed(tmp_path, 100))["request_id"]
        ledger.append_labels([Label(request_id=ids[2], row=0, label="1", at=1.0)])
        (own,) = ledger.read_labelled("loans", name_batch_revision("loans-1"), 0).answers
        query = PairedOutcomesQuery(deployment="loans", **who, cursor=0)
        columns = paired_segments(ledger, query, ["plan", "member", "(weight) age"]).columns
    assert columns["(weight) age"]["30"].labelled == 1
    assert own.segments == {"loans-1/region": "(other)", "loans-1/plan": "(other)"}
    assert (columns["plan"]["a"].unlabelled, columns["member"]["false"].labelled) == (1, 1)


@pytest.mark.slow
def test_a_failing_candidate_does_not_fail_the_batch_and_gains_no_evidence(tmp_path):
    (tmp_path / "in.csv").write_text(TWO_LOANS)
    asked = {"ledger": sqlite_url(tmp_path / "ledger.db"), "model": shadowed(tmp_path, 100)}
    assert_message(run_batch(tmp_path, **asked).warnings[0])
    stricter = LOAN_CONTRACT.model_dump()
    stricter["input"]["columns"][0]["nullable"] = False
    seal_project(tmp_path / "next", contract=Contract.model_validate(stricter))
    report = run_batch(tmp_path, **asked)
    assert (report.recorded, report.mirrored) == (True, 0)
    assert_message(report.warnings[0], "amount")


def test_inputs_that_cannot_be_recorded_only_cause_a_warning(tmp_path, monkeypatch):
    monkeypatch.setattr(store, "RESERVED_BYTES", 1 << 60)
    (tmp_path / "in.csv").write_text(TWO_LOANS)
    with closing(open_ledger(url := sqlite_url(tmp_path / "ledger.db"))) as ledger:
        ledger.set_recording("loans", POLICY)
        report = run_batch(tmp_path, ledger=url, model=STABLE)
        assert (report.recorded, ledger.read_recording("loans").dropped) == (True, 2)
    assert "2 rows were not recorded" in report.warnings[0]


def test_the_ledger_gets_only_the_new_categories_of_many_subjects(tmp_path):
    url, contract = sqlite_url(tmp_path / "ledger.db"), LOAN_CONTRACT.model_dump()
    for column in contract["input"]["columns"]:
        column["categories"] = None
    seal_project(tmp_path, contract=Contract.model_validate(contract))
    rows = (f"{n},5,30,coast,no\n9,5,30,islet,no\n" for n in range(5))
    (tmp_path / "in.csv").write_text(HEADER + "".join(rows))
    report = run_batch(tmp_path, ledger=url, model=STABLE, subject="id")
    with closing(open_ledger(url)) as ledger:
        (summary,) = map(json.loads, ledger.read_summaries("loans", "loans-1", 0).bodies)
    assert summary["new_categories"] == {"region": {"coast": 5}}
    assert "islet" in str(report.warnings)
