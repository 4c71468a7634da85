"""A model server traces failures to unseen values, from which the operator explains a rollback."""

import asyncio
import json

import cloudpickle
import numpy as np
import pandas as pd
import pytest
from sklearn.compose import make_column_transformer
from sklearn.linear_model import LogisticRegression
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.evidence.explained_rows import explain_failures
from sluice_package.contract import Contract
from sluice_package.extreme_values import ExtremeValueFinder
from sluice_package.profile import profile_frame
from sluice_package.schema import Column, Schema
from sluice_package.seal import seal
from sluice_serving.asgi.app import ModelApp
from sluice_serving.served_model import ServedModel
from support.models.packages import write_model
from support.serving.in_process import post

COLUMNS = (
    Column(name="carrier", type="string"),
    Column(name="origin", type="string", categories=("EWR", "JFK", "LGA")),
    Column(name="dest", type="string"),
    Column(name="pilot", type="string", categories=("Ann", "Bob"), personal=True),
    Column(name="hour", type="float", nullable=True),
)
CONTRACT = Contract(input=Schema(columns=COLUMNS), target="late", classes=("0", "1"))
ROW = {"carrier": "AA", "origin": "JFK", "dest": "SFO", "pilot": "Ann", "hour": 7.0}
ROWS = pd.DataFrame([ROW, ROW | {"origin": "LGA", "hour": 9.0}] * 10).assign(late=[0, 1] * 10)
PROFILE = profile_frame(ROWS, CONTRACT.profiled)
USER = ((b"x-sluice-user", b"jo"),)


def explain(folder, rows, headers):
    """Serve a model that tolerates only unseen carriers, and explain its failures."""
    inputs = make_column_transformer(
        (OneHotEncoder(handle_unknown="ignore"), ["carrier"]),
        (OneHotEncoder(), ["origin", "dest", "pilot"]),
        ("passthrough", ["hour"]),
    )
    fitted = make_pipeline(inputs, LogisticRegression()).fit(ROWS[[*ROW]], ROWS.late)
    write_model(package := folder / "package", None)
    (package / "model.pkl").write_bytes(cloudpickle.dumps(fitted))
    seal(package, contract=CONTRACT, profile=PROFILE, lineage={}, metrics={}, card="")
    settings = {"ledger": f"sqlite:///{folder}/ledger.db", "spool": str(folder / "spool")}
    model = ServedModel("late", {"deployment": "late", "revision": "late-3", **settings})
    with asyncio.Runner() as runner:
        runner.run(model.load(package))
        for row in rows:
            body = json.dumps(ROW | row).encode()
            assert runner.run(post(ModelApp(model, "late"), body, headers, "late"))[0] == 500
        runner.run(model.unload())
    with SqliteLedger(folder / "ledger.db") as ledger:
        return explain_failures(ledger, "late", "late-3")


@pytest.mark.parametrize(
    ("row", "headers", "where"),
    [
        ({"origin": "EWR", "carrier": "ZZ"}, USER, 'origin = "EWR"'),
        ({"dest": "<b>\n"}, (), 'dest = "<b>\\n"'),
        ({"dest": "Jo's house"}, USER, "dest has a new value"),
        ({"hour": None}, (), "hour is missing"),
    ],
)
def test_the_value_that_causes_the_failures_is_named(tmp_path, row, headers, where):
    assert explain(tmp_path, [row, row, {"pilot": "Bob"}], headers).summary == (
        f"The candidate fails where {where}, which does not occur in its training data"
        " (2 of 3 examined errors)."
    )


def test_a_value_that_accounts_for_few_failures_is_no_explanation(tmp_path):
    assert explain(tmp_path, [{"origin": "EWR"}, {"pilot": "Bob"}], ()) is None


@pytest.mark.parametrize("works", [False, True])
def test_an_unseen_value_is_not_blamed_for_a_broken_or_flaky_model(works):
    columns = {name: np.array([one]) for name, one in (ROW | {"origin": "EWR"}).items()}
    finder = ExtremeValueFinder(CONTRACT.input, PROFILE)
    assert finder.find_unseen(columns, lambda _: works, is_anonymous=True) == ""
