"""Rehearsals, impact analysis, diagnosis and backups in the Python API."""

import json
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import pytest
import sluice
import yaml
from sluice_core.api.load import parse
from sluice_operator.local_mode.home import Home
from support.cli import command_line
from support.messages import raises

POLICY = yaml.safe_load("""
apiVersion: sluice.dev/v1alpha1
kind: ModelDeployment
metadata: {name: churn}
spec:
  model: {uri: models:/churn/2}
  strategy:
    type: Canary
    steps: [{setWeight: 10}, {pause: {duration: 1m}}]
  gates: [{name: errors, metric: ErrorRate, comparison: Relative, margin: "1.5"}]
  rollback: {bake: 1m}
""")
PROJECT = """
name: churn
source: {path: rows.csv}
schema: [{name: tenure, type: float}, {name: gone, type: integer}]
target: {column: gone}
features: {numeric: [tenure]}
split: {method: stratified, holdout: 0.3}
estimator: {class: sklearn.linear_model.LogisticRegression}
"""
SMALL = {"candidates": ["equal", "errors=100"], "runs": 2, "jobs": 1}
NO_DATABASES = ("kubernetes", "ledger", "mlflow")


@pytest.fixture
def client(tmp_path, monkeypatch, capfd):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "churn.yaml").write_text(yaml.safe_dump(POLICY))
    (tmp_path / "sluice.yaml").write_text(PROJECT)
    yield sluice.Client()
    assert tuple(capfd.readouterr()) == ("", "")


@pytest.mark.slow
def test_a_file_a_dict_and_a_name_are_rehearsed_like_the_command(client, tmp_path):
    found = client.rehearse("churn.yaml", **SMALL)
    assert found.candidates["promoted"].to_dict() == {"equal": 1.0, "errors=100": 0.0}
    assert found.candidates.loc["errors=100", "extra_bad"] > 0
    assert "100x errors" in found._repr_html_()
    assert not (tmp_path / ".sluice").exists()

    words = ("--candidate", "equal", "--candidate", "errors=100", "--runs", "2", "-j", "1")
    done = command_line.sluice(tmp_path, "rehearse", "-f", "churn.yaml", *words, "-o", "json")
    assert found.details == json.loads(done.stdout)
    assert client.rehearse(POLICY, label_delay=timedelta(hours=1), **SMALL) == found
    Home(root=tmp_path / ".sluice").apply(parse(POLICY))
    assert client.rehearse("churn", **SMALL) == found


@pytest.mark.slow
def test_the_page_of_a_rehearsal_has_its_outcome_above_the_charts(client, tmp_path):
    client.rehearse(POLICY, **SMALL).to_html("page.html")
    assert (tmp_path / "page.html").read_text().partition('id="conclusion"')[2].count(
        "<figure"
    ) == 3


@pytest.mark.integration
def test_a_script_without_a_main_guard_rehearses_in_a_thread(client, tmp_path):
    (tmp_path / "script.py").write_text(
        "import sluice, threading\n"
        "def run():\n"
        "    found = sluice.Client().rehearse('churn.yaml', candidates='equal', runs=5, jobs=2)\n"
        "    print(found.candidates.runs.sum())\n"
        "thread = threading.Thread(target=run)\n"
        "thread.start(), thread.join()\n"
    )
    done = subprocess.run([sys.executable, "script.py"], capture_output=True, check=False)
    assert (done.stdout, done.stderr) == (b"5\n", b"")


@pytest.mark.parametrize(
    ("name", "value", "code"),
    [
        ("rate", float("nan"), "OutOfRange"),
        ("rate", float("inf"), "OutOfRange"),
        ("rate", "fast", "InvalidValue"),
        ("error_rate", 1.5, "OutOfRange"),
        ("runs", 0, "InvalidValue"),
        ("profile", "steep", "InvalidValue"),
        ("label_delay", 5, "InvalidDuration"),
        ("candidates", "uglier", "InvalidCandidate"),
    ],
)
def test_an_invalid_assumption_is_reported_by_its_argument(client, name, value, code):
    with raises(sluice.InvalidInputError, code, f"`{name}`"):
        client.rehearse(POLICY, **{name: value})


def test_a_missing_deployment_is_not_rehearsed(client):
    with pytest.raises(sluice.NotFoundError):
        client.rehearse("churn")
    with pytest.raises(sluice.SluiceError, match=r"absent\.yaml"):
        client.rehearse("absent.yaml")


def test_the_impact_of_a_column_lists_steps_and_what_was_not_inspected(client):
    with ThreadPoolExecutor() as pool:
        found = pool.submit(client.impact, "column", "tenure").result()
    assert found.projects["file"].tolist() == ["sluice.yaml"]
    assert found.steps.set_index("name").loc["train", "effect"] == "changed"
    assert found.models["uri"].empty
    assert any("`registry`" in gap for gap in found.not_inspected)
    assert "Not inspected" in found._repr_html_()


def test_an_unknown_column_and_a_misplaced_draft_are_rejected(client):
    with raises(sluice.InvalidInputError, "UnknownName", "tenure"):
        client.impact("column", "tenur", projects="sluice.yaml")
    with raises(sluice.InvalidInputError, "ConflictingArguments", "`to`"):
        client.impact("column", "tenure", to="sluice.yaml")


def test_an_invalid_kubeconfig_is_a_failed_check(tmp_path):
    found = sluice.Client(kubeconfig=tmp_path / "absent").doctor()
    assert (found.failed, found.counts) == (True, {"failure": 1})
    assert found.checks["command"][0].startswith("kubectl config get-contexts")
    assert "kubeconfig" in found._repr_html_()


def test_a_local_client_never_uses_the_current_cluster(client):
    with raises(sluice.InvalidInputError, "ConflictingArguments", "doctor", "namespace"):
        client.doctor()
    with raises(sluice.InvalidInputError, "ConflictingArguments", "kubernetes", "namespace"):
        client.restore("backups", "latest")


def test_a_part_of_a_backup_is_never_omitted_silently(client):
    with raises(sluice.InvalidInputError, "MissingOption", "`buckets`", "`skip"):
        client.backup("backups", skip=NO_DATABASES)
    with raises(sluice.InvalidInputError, "InvalidValue", "`skip`", "ledger"):
        client.backup("backups", skip="ledgr")


def test_an_incomplete_backup_is_listed(client, tmp_path):
    (tmp_path / "backups/20260101-000000-000").mkdir(parents=True)
    (found,) = client.backups(tmp_path / "backups")
    assert (found.state, found.size, found.parts, found.verified) == ("incomplete", None, (), None)
    assert found.name in found._repr_html_()
