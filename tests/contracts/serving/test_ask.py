"""`sluice ask`: rows of a table as requests to a real model server."""

import json
import os
from functools import partial
from uuid import UUID

import httpx
import pytest
from sluice_cli.main import app
from sluice_operator.local_mode.home import Home
from sluice_operator.local_mode.lock import hold_lock
from support.messages import assert_message
from support.models.packages import LOAN_COLUMNS, loans
from typer.testing import CliRunner

NAMES = [column.name for column in LOAN_COLUMNS.columns]


def ask(*words: str):
    return CliRunner().invoke(app, ["ask", "loans", *words])


@pytest.fixture
def url(shared_server, tmp_path, monkeypatch):
    """The model's URL. The test runs in its own directory."""
    monkeypatch.chdir(tmp_path)
    return f"127.0.0.1:{shared_server.http}"


@pytest.fixture
def table(url, tmp_path):
    """Three loans in a file, as a spreadsheet saves them; the last one lacks its amount."""
    rows = loans(3).astype({"amount": "object"})
    rows.loc[2, "amount"] = None
    rows.to_csv(tmp_path / "loans.csv", sep=";", index=False)
    return tmp_path / "loans.csv"


def test_each_row_is_predicted_and_identified_by_its_line(url, table, model):
    told = ask("loans.csv", "--url", url)
    assert told.exit_code == 0, told.output
    assert told.output.split()[:4] == ["line", "prediction", "confidence", "revision"]
    answers = json.loads(ask("loans.csv", "--url", url, "--rows", "2", "-o", "json").output)
    assert [answer["line"] for answer in answers] == ["loans.csv:2", "loans.csv:3"]
    assert [answer["prediction"] for answer in answers] == model.predict(loans(3)[:2]).tolist()
    assert {answer["revision"] for answer in answers} == {"loans-1"}


def test_each_prediction_has_the_full_id_that_its_label_needs(url, table):
    long = table.rename(table.with_stem("loans" * 20))
    header, *rows = ask(long.name, "--url", url).output.splitlines()
    assert header.split()[-1] == "request_id"
    assert len({UUID(row.split()[-1]) for row in rows}) == 3


def test_a_rejected_row_is_reported_and_the_others_are_predicted(url, table):
    lines = table.read_text().splitlines()
    place = lines[0].split(";").index("age")
    cells = lines[2].split(";")
    cells[place] = "350"
    table.write_text("\n".join([*lines[:2], ";".join(cells), *lines[3:]]))
    told = ask("loans.csv", "--url", url)
    assert "loans.csv:2" in told.output
    assert "loans.csv:4" in told.output
    assert_message(told.exception, "loans.csv:3", "age", 350, 120)


def test_a_cell_of_the_wrong_type_is_reported_before_any_request(url, table):
    lines = table.read_text().splitlines()
    place = lines[0].split(";").index("age")
    cells = lines[2].split(";")
    cells[place] = "old"
    table.write_text("\n".join([*lines[:2], ";".join(cells), *lines[3:]]))
    told = ask("loans.csv", "--url", url)
    assert told.output == ""
    assert told.exception.code == "TypeMismatch"
    assert_message(told.exception, "loans.csv:3", "age", "'old'", "integer")


def test_a_missing_required_column_is_reported(url, table):
    table.write_text(table.read_text().replace("region", "regoin"))
    told = ask("loans.csv", "--url", url)
    assert told.exception.code == "UnknownColumn"
    assert_message(told.exception, "'region'", "'regoin'")


def test_an_example_resembles_the_training_data_if_the_package_is_local(shared_server, tmp_path):
    home = Home(root=tmp_path / "home")
    with hold_lock(home):
        place = {"port": shared_server.http, "pid": os.getpid()}
        home.endpoint.write_text(json.dumps(place))
        (home.root / "servers").mkdir()
        (home.root / "servers" / "loans-1").symlink_to(shared_server.folder)
        told = ask("--home", str(home.root))
    assert told.exit_code == 0, told.output
    assert told.output.startswith(f"curl http://127.0.0.1:{shared_server.http}/v2/models/loans/")
    assert "example" in told.output.splitlines()[-1]


def test_ask_without_a_running_installation_shows_what_to_do(tmp_path):
    told = ask("--home", str(tmp_path))
    assert told.exception.code == "NotRunning"
    assert_message(told.exception, "sluice up", "--url")


def test_outputs_that_do_not_fit_the_model_are_reported_once(url, table, monkeypatch):
    headers = {"x-sluice-outputs": '{"minimum": 0}'}  # as the gateway adds it
    monkeypatch.setattr(httpx, "Client", partial(httpx.Client, headers=headers))
    reported = ask("loans.csv", "--url", url).stderr
    assert reported.count("spec.outputs") == 1
    assert_message(" ".join(reported.split()), "minimum", "maximum")


def test_probabilities_are_keyed_by_class(url, table, model):
    (answer,) = json.loads(
        ask("loans.csv", "--url", url, "--rows", "1", "--probabilities", "-o", "json").output
    )
    expected = dict(zip("01", model.predict_proba(loans(3))[0], strict=True))
    assert answer["probabilities"] == pytest.approx(expected)
