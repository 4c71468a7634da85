"""Backtests with real models, servers, monitor and ledger. The tests run in this order."""

import json
import shutil
import sqlite3
import time
from contextlib import closing
from types import SimpleNamespace

import numpy as np
import pandas as pd
import pytest
import sluice
from sklearn.metrics import accuracy_score
from sluice.services.approvals.evidence import describe_backtests
from sluice.services.approvals.sheet import Sheet
from sluice.services.backtest.submissions import read_submissions
from sluice.services.backtest.worker import carry_out
from sluice.services.ci.backtest import add_backtest
from sluice.services.ci.report import CheckReport, format_report
from sluice.services.installation.registry_access import open_registry
from sluice.services.installation.target import Target
from sluice.services.rollouts.status import open_rollouts
from sluice_cli.main import app
from sluice_ledger.monitoring import DocumentKind
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_monitor.retraining.launcher import Request
from support.console.client import open_console
from support.eventually import eventually
from support.file_size_limit import limit_file_size
from typer.testing import CliRunner

PROJECT = """
name: risk
source: {path: rows.csv}
schema: [{name: a, type: float}, {name: b, type: float}, {name: y, type: string}]
target: {column: y}
features: {numeric: [a, b]}
split: {method: stratified, holdout: 0.2}
estimator: {class: sklearn.linear_model.LogisticRegression}
refit: true
"""


def draw(seed, cause="a"):
    rng = np.random.default_rng(seed)
    rows = pd.DataFrame(rng.normal(size=(3000, 2)), columns=["a", "b"])
    return rows.assign(y=np.where(rows[cause] + rng.normal(0, 0.7, 3000) > 0, "bad", "good"))


def build_policy(**step):
    steps = [{"backtest": step}, {"mirror": {"percent": 100}}, {"analysis": {"gates": ["quality"]}}]
    gate = {"name": "quality", "metric": "Accuracy", "comparison": "Paired", "minSamples": 2000}
    return {
        "strategy": {"type": "Shadow", "steps": steps},
        "gates": [gate | {"margin": "0.02", "tolerance": "0.01"}],
        "rollback": {"bake": "0s"},
        "recording": {},
    }


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    folder = tmp_path_factory.mktemp("backtest")
    client = sluice.Client(home=folder / ".sluice", workspace=folder / "build")
    (folder / "sluice.yaml").write_text(PROJECT)
    models = []
    for seed, cause in enumerate("aab"):
        draw(seed, cause).to_csv(folder / "rows.csv", index=False)
        models.append(client.train(folder / "sluice.yaml").model)
    draw(3).to_csv(folder / "past.csv", index=False)
    try:
        client.deploy(models[0], policy=build_policy()).wait()
        yield SimpleNamespace(
            client=client,
            folder=folder,
            target=Target(home=folder / ".sluice"),
            equal=models[1],
            worse=models[2],
        )
    finally:
        client.down()


def test_training_rows_are_left_out_and_the_figures_are_right(site):
    mixed = pd.concat([draw(0), draw(1), draw(3)], ignore_index=True).sample(frac=1, random_state=0)
    result = site.client.backtest("risk", mixed, model=site.worse)
    predicted = sluice.load_model(site.worse).predict(
        (new := mixed[mixed.index >= 3000])[["a", "b"]]
    )
    assert (result.verdict, result.labels) == ("Harm", pytest.approx(6000, abs=20))
    accuracy = accuracy_score(new["y"], predicted["prediction"])
    assert result.gates[0].candidate == {"accuracy": pytest.approx(accuracy, abs=0.002)}
    assert site.client.backtest("risk", draw(1), model=site.equal).submission == 0


def test_the_command_tests_the_newest_version_and_has_an_exit_code(site):
    words = ["rollout", "backtest", "risk", str(site.folder / "past.csv"), "--exit-code"]
    words += ["--home", str(site.target.home)]
    text, data = (CliRunner().invoke(app, [*words, "-o", one]) for one in ("text", "json"))
    assert (text.exit_code, json.loads(data.stdout)["candidate"]) == (2, site.worse.uri)
    assert "submission: 2" in text.stdout


def test_a_relative_database_url_starts_at_the_working_directory(site, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with closing(sqlite3.connect("past.db")) as database:
        draw(3).to_sql("past", database, index=False)
    assert site.client.backtest("risk", "sqlite:///past.db", query="past", base=site.folder).labels


def test_the_period_does_not_depend_on_the_zone_of_the_machine(site, monkeypatch):
    rows = draw(3).assign(day="2024-03-01")
    try:
        with monkeypatch.context() as patch:
            patch.setenv("TZ", "PST8")
            time.tzset()
            result = site.client.backtest("risk", rows, time="day", since="2024-03-01")
    finally:
        time.tzset()
    assert "before the period" not in result.left_out


def test_a_full_disk_is_named(site):
    with pytest.raises(sluice.errors.SluiceError, match="TMPDIR"), limit_file_size(1000):
        site.client.backtest("risk", draw(3))


def test_harm_fails_the_check_of_a_pull_request(site):
    file, table = site.folder / "sluice.yaml", str(site.folder / "past.csv")
    report = add_backtest(CheckReport(passed=True), file, site.folder / "build", site.target, table)
    assert not report.passed
    assert "labels proved harm" in format_report(report)
    assert "extra loss is where" in report.backtest[1] or "spread evenly" in report.backtest[1]


def test_the_check_of_a_pull_request_is_never_a_trusted_author(site):
    file, table = site.folder / "sluice.yaml", str(site.folder / "past.csv")
    with SqliteLedger(site.target.home / "ledger.db") as ledger:
        before = read_submissions(ledger, "risk", DocumentKind.TRUSTED_BACKTEST)
        report = add_backtest(
            CheckReport(passed=True), file, site.folder / "build", site.target, table
        )
        after = read_submissions(ledger, "risk", DocumentKind.TRUSTED_BACKTEST)
    assert (report.passed, after) == (False, before)


def test_an_earlier_result_stops_the_rollout_and_reaches_the_approver(site):
    with pytest.raises(sluice.errors.RolloutError, match="backtest"):
        site.client.deploy(site.worse).wait()
    evidence = describe_backtests(site.target, Sheet(site.target, "risk", stable=False).request)
    assert (evidence.verdict, "proved harm" in evidence.text) == ("Harm", True)
    assert evidence.text.endswith("1 earlier backtest: Harm.")
    with open_console(site.target) as console:
        page = console.get("/deployments/default/risk").text
    for text in ("proved harm in a backtest", "Stopped here", "Samples in the backtest"):
        assert text in page


def test_a_backtest_that_cannot_run_reports_its_cause(site):
    policy = build_policy(source=str(site.folder / "missing.csv"), onInconclusive="Rollback")
    with pytest.raises(sluice.errors.RolloutError, match=r"missing\.csv"):
        site.client.deploy(site.equal, policy=policy).wait()
    assert list(site.target.home.glob("logs/retraining/backtest-*/worker.log"))


def test_the_monitor_backtests_on_recorded_traffic_and_no_new_label_is_needed(site):
    client, rows = site.client, draw(4)
    scored = client.predict_batch("risk", rows[["a", "b"]]).predictions
    client.label(scored["request_id"], rows["y"])
    objects = open_rollouts(site.target)
    eventually(lambda: objects.find("risk")["status"].get("recordedLabels") == 3000, within=30)
    body = {"apiVersion": "sluice.dev/v1alpha1", "kind": "ModelDeployment"}
    model = {"uri": site.equal.uri}
    (rollout,) = client.apply(
        body | {"metadata": {"name": "risk"}, "spec": build_policy() | {"model": model}}
    )
    rollout.retry()  # the previous test has rolled back this version under another name
    eventually(lambda: rollout.status().phase == "Shadowing", within=120)

    def is_promoted():
        client.predict("risk", draw(5)[["a", "b"]][:500])
        return rollout.status().phase == "Healthy"

    eventually(is_promoted, within=60, every=1)
    assert "proved in a backtest" in rollout.explain().summary
    assert rollout.replay()
    assert client.backtest("risk", model=site.worse, recorded=True).anchor == "models:/risk/1"


def store_package(site, uri, name):
    """Overwrite a folder with a registered package, and return the folder's URI."""
    shutil.rmtree(folder := site.folder / name, ignore_errors=True)
    with (
        open_registry(site.target, site.folder / "build", None) as registry,
        registry.open_package(uri) as package,
    ):
        return shutil.copytree(package.folder, folder).as_uri()


def test_a_package_that_replaces_stable_or_the_anchor_is_not_scored(site, monkeypatch):
    client, rows, objects = site.client, draw(6), open_rollouts(site.target)
    body = {"apiVersion": "sluice.dev/v1alpha1", "kind": "ModelDeployment"}

    def apply(uri):
        spec = build_policy() | {"model": {"uri": uri}}
        return client.apply(body | {"metadata": {"name": "paths"}, "spec": spec})[0]

    apply(anchor := store_package(site, "models:/risk/1", "anchor")).wait()
    rollout = apply(store_package(site, site.equal.uri, "stable"))
    eventually(lambda: rollout.status().phase in {"Shadowing", "Progressing"}, within=120)
    rollout.promote(full=True)
    rollout.wait()
    assert client.backtest("paths", rows, model=site.worse).anchor == anchor

    store_package(site, site.worse.uri, "anchor")
    result = client.backtest("paths", draw(7), model="models:/risk/1")
    assert "was expected" in str(result.to_dict())

    store_package(site, site.worse.uri, "stable")
    with pytest.raises(sluice.errors.SluiceError, match="was expected"):
        client.predict_batch("paths", rows[["a", "b"]])
    with pytest.raises(sluice.errors.SluiceError, match="was expected"):
        client.backtest("paths", rows, model=site.equal)

    stored = objects.find("paths")
    status = stored["status"] | {"candidate": {"name": "paths-new", "uri": site.equal.uri}}
    monkeypatch.setenv("SLUICE_LEDGER_URL", f"sqlite:///{site.target.home / 'ledger.db'}")
    given = SimpleNamespace(workspace=site.folder / "build", project=None)
    request = Request(backtest=json.dumps(stored | {"status": status}))
    assert "was expected" in carry_out(given, request).message
