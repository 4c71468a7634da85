"""`Client` and the prediction client with a real model server and its ledger."""

import asyncio
import json
import os

import pandas as pd
import polars as pl
import pyarrow as pa
import pytest
import sluice
from sluice_client import AsyncPredictor, Predictor
from sluice_operator.local_mode.home import Home
from sluice_operator.local_mode.lock import hold_lock
from support.messages import raises
from support.models.packages import loans

pytestmark = pytest.mark.filterwarnings("error::sluice.SluiceWarning")


@pytest.fixture(scope="module")
def client(shared_server):
    home = Home(root=shared_server.folder.parent)
    with hold_lock(home):
        home.endpoint.write_text(json.dumps({"port": shared_server.http, "pid": os.getpid()}))
        yield sluice.Client(home=home.root)


@pytest.fixture
def table():
    return loans(4).set_axis(pd.Index(["d", "b", "a", "c"], name="customer"))


def test_predictions_keep_the_index_and_can_be_labelled(client, table, model):
    result = client.predict("loans", table)
    assert list(result.columns) == ["prediction", "confidence", "revision", "request_id"]
    assert result.index.equals(table.index)
    assert result.prediction.tolist() == model.predict(table).tolist()
    assert client.label(result.request_id, [0, 1, 1, 0]).new == 4
    assert client.label(result.request_id, [0, 1, 1, 0]).duplicate == 4


@pytest.mark.parametrize(
    "convert",
    [
        pl.from_pandas,
        pa.Table.from_pandas,
        lambda table: table.convert_dtypes(),
        lambda table: table.convert_dtypes(dtype_backend="pyarrow"),
        lambda table: table.astype("category"),
        lambda table: table.astype(str).where(table.notna()),
        lambda table: table.set_index("region"),
        lambda table: table.set_axis([7, 7, 7, 7]),
        lambda table: table.assign(tags=[[1]] * 4, note="x").rename(columns={"note": 0}),
    ],
    ids=["polars", "arrow", "nullable", "pyarrow", "category", "text", "index", "same", "extra"],
)
def test_other_forms_of_a_table_get_the_same_predictions(client, table, model, convert):
    table.loc["a", "amount"] = None
    result = client.predict("loans", convert(table), probabilities=True)
    assert result.probability_1.tolist() == pytest.approx(model.predict_proba(table)[:, 1])


@pytest.mark.parametrize(
    ("spoil", "code", "words"),
    [
        (lambda table: table.drop(columns="age"), "MissingField", ["'age'", "add it"]),
        (lambda table: table.rename(columns={"region": "regoin"}), "MissingField", ["'regoin'"]),
        (lambda table: table.rename(columns={"amount": "age"}), "DuplicateColumn", ["'age'"]),
        (lambda table: table.head(0), "EmptyTable", ["no rows"]),
        (lambda table: table.to_dict("records"), "NotATable", ["list"]),
        (lambda table: table.assign(age=[30, "old", 30, 30]), "TypeMismatch", ["row b", "'old'"]),
        (lambda table: table.assign(age=float("inf")), "TypeMismatch", ["row d", "'inf'"]),
        (lambda table: table.assign(age=[30, 30, 350, 30]), "InvalidInput", ["row a", "350"]),
    ],
    ids=["missing", "misspelt", "duplicate", "empty", "list", "type", "inf", "range"],
)
def test_an_invalid_table_is_reported_with_the_cause(client, table, spoil, code, words):
    with raises(sluice.InvalidInputError, code, *words):
        client.predict("loans", spoil(table))


def test_an_unknown_deployment_is_not_found(client, table):
    with raises(sluice.NotFoundError, "NotFound", "lones"):
        client.predict("lones", table)


def test_an_installation_that_is_not_running_is_reported(tmp_path, table):
    with raises(sluice.UnavailableError, "NotRunning", "Client.deploy"):
        sluice.Client(home=tmp_path).predict("loans", table)
    with raises(sluice.NotFoundError, "LedgerNotFound", "home="):
        sluice.Client(home=tmp_path).label("r1", 1)


def test_request_ids_can_come_from_the_index_and_events_follow_them(client, table):
    result = client.predict("loans", table, id_column="customer", user_column="region")
    assert result.request_id.tolist() == list(table.index)
    assert client.event(result.request_id, "purchase", 2.5).unmatched == 0
    assert client.event_totals("loans", "loans-1", "purchase").total == 10
    with raises(sluice.InvalidInputError, "InvalidId", "'member'"):
        client.predict("loans", table, id_column="member")


def test_both_predictors_agree_with_the_model(shared_server, table, model):
    url, records = f"127.0.0.1:{shared_server.http}", table.to_dict("records")

    async def predict_each():
        async with AsyncPredictor(url, "loans", allow_extra=True) as predictor:
            calls = (predictor.predict(one, probabilities=True) for one in records)
            return await asyncio.gather(*calls)

    with Predictor(url, "loans", allow_extra=True) as predictor:
        together = predictor.predict_many(records, probabilities=True)
    assert [one.row for one in together] == [0, 1, 2, 3]
    for found in (together, asyncio.run(predict_each())):
        shares = [one.outputs["probabilities"]["1"] for one in found]
        assert shares == pytest.approx(model.predict_proba(table)[:, 1])


def test_the_server_names_a_field_that_a_record_lacks(shared_server):
    with (
        Predictor(f"127.0.0.1:{shared_server.http}", "loans") as predictor,
        raises(sluice.InvalidInputError, "InvalidInput", "region"),
    ):
        predictor.predict({"amount": 5000, "age": 40, "member": True})


def test_text_is_trimmed_and_markers_are_missing_values_as_in_training(client, table, model):
    padded = table.assign(region=table.region + " ", amount="?")
    expected = model.predict_proba(table.assign(amount=float("nan")))[:, 1]
    result = client.predict("loans", padded, probabilities=True, missing=["?"])
    assert result.probability_1.tolist() == pytest.approx(expected)
    with (
        pytest.warns(sluice.SluiceWarning, match="region: 'NA'"),
        raises(sluice.InvalidInputError, "InvalidInput", "region"),
    ):
        client.predict("loans", table.assign(region="NA"))
