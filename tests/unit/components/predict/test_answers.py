"""Predictions and refusals for each row of a batch."""

import json
from operator import attrgetter
from types import SimpleNamespace

import pandas as pd
import pytest
from sklearn.linear_model import LogisticRegression
from sluice_components.errors import SourceError
from sluice_package.contract import Contract, PredictionInterval
from sluice_package.example_requests import DATATYPES
from sluice_package.model_loader import UnusableModelError
from sluice_package.schema import Column, ColumnType, Schema
from support.messages import assert_message, raises
from support.models.batches import HEADER, TWO_LOANS, answer, run_batch, seal_project
from support.models.packages import LOAN_COLUMNS, LOAN_CONTRACT, amount_package, loan_model, loans
from support.serving.process import Server, running

ODD = {
    "amount": [None, 0, -0.01, 1e6, 1e6 + 0.5, "much"],
    "age": [None, 17, 18, 120, 121, 30.0, "old"],
    "region": [None, "east", " south ", "North"],
    "member": [None, 0, 1, "perhaps"],
}


@pytest.mark.integration
def test_each_row_gets_the_same_prediction_or_refusal_as_from_a_real_server(tmp_path):
    usual = {"amount": 4000.5, "age": 30, "region": "north", "member": True}
    rows = [usual | {name: value} for name, values in ODD.items() for value in values]
    digest = seal_project(tmp_path)
    written = answer(tmp_path, "\n".join(map(json.dumps, rows)))
    assert written["prediction"].count() == 9
    with running(
        Server(folder=tmp_path / "server", package=tmp_path / "model", digest=digest)
    ) as server:
        for row, ours in zip(rows, written.itertuples(), strict=True):
            inputs = [
                {"name": c.name, "shape": [1], "datatype": DATATYPES[c.type], "data": [row[c.name]]}
                for c in LOAN_COLUMNS.columns
            ]
            theirs = server.infer({"inputs": inputs}).json()
            if "error" in theirs:
                assert ours.refusal_reason in theirs["error"].replace("row 0: ", "").replace(
                    "None ", ""
                )
            else:
                said = [output["data"][0] for output in theirs["outputs"]]
                assert said == pytest.approx([ours.prediction, ours.confidence], rel=1e-12)


def test_a_refused_row_lists_all_its_problems_and_counts_once(tmp_path):
    written = answer(tmp_path, f"{TWO_LOANS}9,-1,30.5,north,1\n")
    assert_message(written["refusal_reason"][2], "amount", "-1.0", 0, "age", "'30.5'")
    summary = run_batch(tmp_path).summary
    assert (summary.rows, summary.refused, summary.refused_columns) == (
        2,
        1,
        {"amount": 1, "age": 1},
    )


def test_dates_reach_the_model_as_timestamps(tmp_path):
    since = Schema(columns=(Column(name="since", type=ColumnType.TIMESTAMP),))
    month = SimpleNamespace(predict=attrgetter("since.dt.month"))
    seal_project(tmp_path, month, Contract(input=since, target="amount"))
    written = answer(tmp_path, "id,since\n1,03/04/2025\n2,25/06/2025\n3,today\n")
    assert list(written["prediction"][:2]) == [4, 6]
    assert_message(written["refusal_reason"][2], "since", "'today'")


def test_a_regression_has_its_interval(tmp_path):
    digest = amount_package(tmp_path / "model", PredictionInterval(coverage=0.9, margin=5, rows=9))
    written = answer(tmp_path, TWO_LOANS, keep=["id"])
    assert list(written) == [
        "id",
        "prediction",
        "lower",
        "upper",
        "model_version",
        "refusal_reason",
    ]
    assert list(written["upper"] - 5) == pytest.approx(list(written["prediction"]))
    assert set(written["model_version"]) == {digest}


@pytest.mark.slow
def test_rows_on_which_the_model_fails_do_not_affect_other_rows(tmp_path):
    rows = loans(20)
    known = rows[rows["region"] != "west"]
    model = loan_model().set_params(features__category__handle_unknown="error")
    seal_project(tmp_path, model.fit(known.drop(columns="late"), known["late"]))
    written = answer(tmp_path, rows.to_csv(index=False))
    assert list(written["confidence"][known.index]) == pytest.approx(
        model.predict_proba(known).max(axis=1)
    )
    (reason,) = set(written["refusal_reason"].drop(known.index))
    assert_message(reason, "ValueError")


def test_a_model_that_fails_on_every_row_is_refused_immediately(tmp_path):
    seal_project(tmp_path, LogisticRegression().fit(pd.DataFrame({"other": [0, 1]}), [0, 1]))
    with raises(UnusableModelError, "PredictionFailed", mask=[r"\d+(\.\d+)+"]):
        answer(tmp_path, TWO_LOANS)


def test_personal_values_appear_in_no_reason_and_no_message(tmp_path):
    columns = tuple(one.model_copy(update={"personal": True}) for one in LOAN_COLUMNS.columns)
    seal_project(
        tmp_path, contract=LOAN_CONTRACT.model_copy(update={"input": Schema(columns=columns)})
    )
    reason = answer(tmp_path, f"{HEADER}1,5,17,north,1\n")["refusal_reason"][0]
    assert "17" not in reason
    assert_message(reason, "age", "***", 18)
    with raises(SourceError, "FieldCountMismatch", 2) as error:
        answer(tmp_path, f"{TWO_LOANS}Ann,5\n")
    assert "Ann" not in str(error.value)
