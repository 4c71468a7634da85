"""Verdicts that are withheld in log-only mode, and the shapes of logs."""

import httpx
import numpy as np
import pandas as pd
import pytest
import sluice
from sluice_cli.commands.ledger import app
from sluice_client import LogStats
from sluice_client.log_records import RECORD_ROWS
from sluice_core.types import ActionVerb
from sluice_ledger.batch import digest_user
from sluice_ledger.server import local
from support.log_only import SPLIT, open_site
from support.messages import raises
from typer.testing import CliRunner

TOKEN_FILE = "tokens/sluice-ledger/label-token"
pytestmark = pytest.mark.slow


@pytest.fixture
def site(tmp_path, monkeypatch):
    monkeypatch.setattr(local, "STOP_POLL_SECONDS", 0.005)
    with open_site(tmp_path / "home") as found:
        yield found


def find_gate(status, name="quality"):
    gate = next(one for one in status["gates"] if one["name"] == name)
    return gate["verdict"], gate.get("concern")


def read_rows(site):
    rows = site.ledger.read_predictions("fraud", 0).predictions
    return [(one.request_id, one.row, one.prediction, one.confidence) for one in rows]


@pytest.mark.parametrize("concern", ["ConstantStable", "StableAtChance"])
def test_a_reading_that_makes_no_sense_needs_one_confirmation(site, concern):
    site.apply()
    ids, predictions = site.draw(2500, 0.9)
    for version in "12":
        site.log(version, ids, predictions * (concern != "ConstantStable"), mirrored=version == "2")
    site.run()
    site.restart()

    status = site.run()
    assert (status["phase"], find_gate(status)) == ("Paused", ("Inconclusive", concern))
    assert "fields and the labels" in status["message"]
    assert not [one for one in site.events if one.reason == "GateSafe" and "quality" in one.message]
    accept(site, status)
    site.run()
    assert site.run()["phase"] == "Recommended"


def test_a_split_of_two_constant_versions_is_not_recommended(site):
    site.apply(**SPLIT)
    site.run(30)
    for version in "12":
        ids, predictions = site.draw(8000)
        site.log(version, ids, predictions * 0)
    assert find_gate(site.run(30)) == ("Inconclusive", "ConstantStable")


@pytest.mark.parametrize(("every", "phase"), [(10, "Paused"), (2, "NotRecommended")])
def test_only_failures_beyond_those_of_stable_count_against_the_candidate(site, every, phase):
    site.apply()
    ids, predictions = site.draw(2000)
    site.log("1", ids, np.where(ids % 10, predictions, np.nan))
    site.log("2", ids, np.where(ids % every, predictions, np.nan), mirrored=True)
    site.run()
    status = site.run()
    assert status["phase"] == phase, status["message"]
    assert (find_gate(status, "slo") == ("Inconclusive", "SharedFailures")) == (every == 10)


def test_shared_failures_stay_shared_when_both_versions_recover(site):
    site.apply()
    ids, predictions = site.draw(1000)
    for version in "12":
        site.log(version, ids, np.where(ids % 10, predictions, np.nan), mirrored=version == "2")
    site.run()
    accept(site, site.run())
    site.run()
    ids, predictions = site.draw(6000)
    for version in "12":
        site.log(version, ids, predictions, mirrored=version == "2")
    site.run()
    assert site.run()["phase"] == "Recommended"


@pytest.mark.parametrize(("is_pinned", "phase"), [(True, "Progressing"), (False, "NotRecommended")])
def test_the_easiest_caller_cannot_make_a_worse_canary_safe(site, is_pinned, phase):
    site.apply(**SPLIT)
    site.run(30)
    for caller, rate in enumerate((0.05, 0.2, 0.3, 0.3, 0.4)):
        new = 3000 * (caller == 0) if is_pinned else 600
        for version, rows, factor in (("1", 3000 - new, 1), ("2", new, 1.4)):
            site.log(version, *site.draw(rows, rate * factor), context={"caller": f"c{caller}"})
    site.run(30)
    site.restart()
    status = site.run()
    assert status["phase"] == phase, status["message"]
    assert find_gate(status)[0] != "Safe"
    assert ("'caller'" in status["message"]) == is_pinned


def test_scores_need_no_predictions(site):
    site.apply("1")
    log = {"name": "fraud", "version": "1"}
    site.logger.log(**log, request_id="a", score=np.float32(0.25))
    site.logger.log(**log, request_id=["b", "c"], score=np.array([[0.25, 0.75], [1, 0]]))
    site.logger.log(**log, request_id="d", score=[0.75, None, 7])
    assert site.logger.flush() == LogStats(sent=6, failed=2)
    expected = [("0", 0.75), ("1", 0.75), ("0", 1), ("1", 0.75), ("", None), ("", None)]
    assert [one[2:] for one in read_rows(site)] == expected


def test_a_flat_list_of_class_probabilities_is_not_read_as_rows(site):
    site.apply("1")
    records = [
        {"request_id": "flat", "score": [0.1, 0.9]},
        {"request_id": "one", "score": [[0.25, 0.75]]},
        {"request_id": "two", "score": [[0.25], [0.75]]},
        {"request_id": "rows", "score": [0.75, 0.75]},
    ]
    sent = httpx.post(f"{site.url}/v1/logs?deployment=fraud&version=1", json={"records": records})
    assert [(one["index"], "[[" in one["reason"]) for one in sent.json()["refused"]] == [(0, True)]
    found = " ".join(f"{request}{row}={value}" for request, row, value, _ in read_rows(site))
    assert found == "one0=1 two0=0 two1=1 rows0=1 rows1=1"
    site.logger.log("fraud", version="1", request_id="flat", score=np.array([0.1, 0.9]))
    site.logger.log("fraud", version="1", request_id="long", score=np.full(RECORD_ROWS + 2, 0.5))
    assert site.logger.flush() == LogStats(sent=RECORD_ROWS + 2, dropped=2)


def test_the_values_of_a_forecast_are_rows(site):
    site.apply("1", model={"objective": {"goal": "amount"}})
    site.log("1", ["a", "b"], [np.array([1, 2]), None])
    site.log("1", "c", np.array([[3, 4], [5, 6]]))
    site.log("1", "ragged", [[1, 2], [3]])
    assert site.logger.flush() == LogStats(sent=8, dropped=2, failed=2)
    records = [{"request_id": "d", "prediction": [None, [7, 8]]}, {"request_id": "nothing"}]
    sent = httpx.post(f"{site.url}/v1/logs?deployment=fraud&version=1", json={"records": records})
    assert [one["index"] for one in sent.json()["refused"]] == [1]
    found = " ".join(f"{request}{row}={value}" for request, row, value, _ in read_rows(site))
    assert found == "a0=1 a1=2 b0= b1= c0=3 c1=4 c2=5 c3=6 d0= d1= d2=7 d3=8"


@pytest.fixture
def client(site, monkeypatch):
    monkeypatch.setattr("sluice.services.installation.local.router.find_router", lambda _: site.url)
    (token := site.home.root / TOKEN_FILE).parent.mkdir(parents=True, exist_ok=True)
    token.write_text("unused")
    return sluice.Client(home=site.home.root)


def test_a_table_of_predictions_leads_to_a_verdict(site, client, tmp_path):
    site.apply()
    ids, old = site.draw(2500)
    table = pd.DataFrame({"Request ID": ids, "old": old, "p": 0.1 + 0.8 * site.flip(old, 0.2)})
    table.to_parquet(path := tmp_path / "scored.parquet")
    for _ in range(2):
        assert client.import_logs("fraud", path, version=1, prediction="old").sent == 2500
    words = ["log", "fraud", str(path), "--version=2", "--score=p", "--mirrored"]
    done = CliRunner().invoke(app, [*words, "--home", str(site.home.root)])
    assert done.output == "Logged 2,500 predictions\n"
    assert site.run()["phase"] == "NotRecommended"


def test_the_id_column_can_have_another_name(site, client, tmp_path):
    site.apply()
    (path := tmp_path / "log.csv").write_text("booking,request_id,prediction\na,x,1\n")
    words = ["log", "fraud", str(path), "--version=1", "--id-column=booking"]
    done = CliRunner().invoke(app, [*words, "--home", str(site.home.root)])
    assert done.output == "Logged 1 prediction\n"
    path.write_text("Order ID,prediction\nb,0\n")
    client.import_logs("fraud", path, version=1, id_column="order_id")
    assert [row[0] for row in read_rows(site)] == ["a", "b"]


def test_a_missing_id_column_is_reported_with_the_option(client, tmp_path):
    (path := tmp_path / "log.csv").write_text("booking,prediction\na,1\n")
    with raises(sluice.InvalidInputError, "MissingColumn", "request_id", "`id_column`"):
        client.import_logs("fraud", path, version=1)


def test_a_named_column_is_not_combined_with_those_of_another_version(site, client, tmp_path):
    site.apply()
    path, header = tmp_path / "log.csv", "request_id,prediction,score,new,new_score"
    for request, option in (("a", {"score": "new_score"}), ("b", {"prediction": "new"})):
        path.write_text(f"{header}\n{request},1,0.875,0,0.25\n")
        with pytest.warns(sluice.SluiceWarning, match="ignored the column"):
            client.import_logs("fraud", path, version=2, **option)
    for column, value in (("version", "1"), ("mirrored", "false")):
        path.write_text(f"{header},{column}\nc,1,0.875,0,0.25,{value}\n")
        with raises(sluice.InvalidInputError, "InvalidValue", column):
            client.import_logs(
                "fraud", path, version=2, mirrored=True, prediction="new", score="new_score"
            )
    client.import_logs("fraud", path, version=1, prediction="prediction", score="score")
    assert read_rows(site) == [("a", 0, "0", 0.75), ("b", 0, "0", None), ("c", 0, "1", 0.875)]


def test_a_table_with_mistakes_names_them(site, client, tmp_path):
    site.apply()
    path, rows = tmp_path / "log.csv", "request_id,version,prediction,mirrored\na,1,1,\n"
    path.write_text(f"{rows}a,3,1,\n")
    with pytest.raises(sluice.SluiceError, match="no version '3'"):
        client.import_logs("fraud", path)
    assert not read_rows(site)
    path.write_text(f"{rows}a,2,NaN,yes\na,1,0,no\n")
    with raises(sluice.InvalidInputError, "RecordsRejected", "log.csv:3", "NaN"):
        client.import_logs("fraud", path)


def test_the_candidate_can_be_logged_before_the_baseline(site):
    site.apply()
    ids, predictions = site.draw(3000)
    site.log("2", ids, predictions, mirrored=True)
    site.run()
    site.log("1", ids, predictions)
    site.run()
    status = site.run()
    assert status["phase"] == "Recommended", status["message"]


@pytest.mark.parametrize(
    ("table", "code", "text"),
    [
        ("score\na,0.5\nb,87.5", "InvalidValue", "log.csv:3: the score 87.5"),
        ("prediction\na,1\nb,fraud", "InvalidValue", "log.csv:3: the prediction 'fraud'"),
        ("row,prediction\na,1,0\na,2,1", "OneBasedRowIndex", "starts at 1"),
        ("prediction\n1234567890123450000,0\n1234567890123460000,1", "RoundedId", "spreadsheet"),
    ],
    ids=["percentages", "other-names", "one-based", "rounded-ids"],
)
def test_a_table_that_would_be_misread_stores_nothing(site, client, tmp_path, table, code, text):
    site.apply()
    (path := tmp_path / "log.csv").write_text(f"request_id,{table}\n")
    with raises(sluice.InvalidInputError, code, text):
        client.import_logs("fraud", path, version=2)
    assert not read_rows(site)


def test_a_table_can_have_decimal_commas_and_users_that_pandas_saved(site, client, tmp_path):
    site.apply()
    (path := tmp_path / "log.csv").write_text(
        "request_id;score;user\na;1,000;7.0\nb;25%;\nc;0,250;\n"
    )
    assert client.import_logs("fraud", path, version=1) == LogStats(sent=3)
    site.ledger.erase_subjects([digest_user("7")])
    assert read_rows(site) == [("b", 0, "0", 0.75), ("c", 0, "0", 0.75)]


def test_a_table_that_is_logged_again_reports_its_duplicates(site, client, tmp_path, caplog):
    site.apply()
    (path := tmp_path / "log.csv").write_text("request_id,prediction\na,1\n")
    client.import_logs("fraud", path, version=2)
    with caplog.at_level("INFO", "sluice"):
        client.import_logs("fraud", path, version=2)
    assert "skipped 1 duplicate row" in caplog.text


@pytest.mark.parametrize(("spec", "is_split"), [(SPLIT, True), ({}, False)])
def test_a_split_reports_that_callers_are_checked_only_if_they_are_logged(site, spec, is_split):
    site.apply(**spec)
    (limits,) = (one for one in site.run()["conditions"] if one["type"] == "ChecksLimited")
    assert ("`context`" in limits["message"]) is is_split


def accept(site, status):
    keys = tuple(one["key"] for one in status["holds"])
    site.home.ask("fraud", ActionVerb.ACCEPT, status["candidate"]["name"], "", holds=keys)
