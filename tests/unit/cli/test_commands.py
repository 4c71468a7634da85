"""The output and the exit code of commands."""

import json
from pathlib import Path

import pytest
import yaml
from sluice_components.project.load import load_project
from sluice_ledger.records import Prediction
from sluice_ledger.sqlite.store import SqliteLedger
from support.cli.command_line import sluice
from support.cli.printed import assert_code, assert_error, assert_line
from support.ledger.outcomes import arm_outcomes, kpi_outcomes
from support.ledger.rows import answered
from support.messages import assert_message
from support.models.packages import loan_package

SHADOW = Path(__file__).parents[3] / "manifests" / "samples" / "shadow.yaml"


def test_init_writes_a_project_that_loads_and_a_schema_for_editors(tmp_path):
    assert sluice(tmp_path, "init", "churn").returncode == 0
    assert load_project(tmp_path / "sluice.yaml").name == "churn"
    assert json.loads((tmp_path / "sluice.schema.json").read_text())["type"] == "object"


@pytest.mark.parametrize(
    ("name", "near"), [("My Model", "my-model"), ("churn: 1", "churn-1"), ("Ω", "my-model")]
)
def test_init_refuses_an_invalid_project_name(tmp_path, name, near):
    refused = sluice(tmp_path, "init", name)
    assert refused.returncode == 1
    assert_error(refused.stderr, "InvalidName", f"'{near}'")
    assert "Traceback" not in refused.stderr
    assert list(tmp_path.iterdir()) == []
    assert sluice(tmp_path, "init", near).returncode == 0


def test_init_never_overwrites_a_project(tmp_path):
    (tmp_path / "sluice.yaml").write_text("mine")
    again = sluice(tmp_path, "init", "churn")
    assert (again.returncode, (tmp_path / "sluice.yaml").read_text()) == (1, "mine")
    assert_error(again.stderr, "FileExists", "--file")


def test_train_reports_each_project_error_with_its_line(tmp_path):
    sluice(tmp_path, "init", "churn")
    text = (tmp_path / "sluice.yaml").read_text().replace("\ntarget:", "\ntagret:")
    (tmp_path / "sluice.yaml").write_text(text)
    failed = sluice(tmp_path, "train")
    assert failed.returncode == 1
    assert_line(assert_code(failed.stderr, "InvalidProject"), "tagret", "'target'")
    assert "Traceback" not in failed.stderr


def test_an_intact_package_is_verified(tmp_path):
    digest = loan_package(tmp_path / "package")
    found = sluice(tmp_path, "package", "verify", "package", "-o", "json")
    assert found.returncode == 0
    assert json.loads(found.stdout) == {"digest": digest, "difference": None}


def test_the_first_file_that_differs_is_reported(tmp_path):
    loan_package(tmp_path / "package")
    (tmp_path / "package" / "sluice" / "card.md").write_text("better than it is")
    (tmp_path / "package" / "zzz").write_text("stowaway")
    found = sluice(tmp_path, "package", "verify", "package")
    assert found.returncode == 1
    assert "sluice/card.md" in found.stdout
    assert "zzz" not in found.stdout


def test_labels_are_stored_only_once(tmp_path):
    ledger = SqliteLedger(tmp_path / ".sluice" / "ledger.db")
    prediction = Prediction(
        request_id="a",
        row=0,
        deployment="churn",
        revision="churn-1",
        prediction="1",
        confidence=0.9,
        mirrored=False,
        at=1.0,
    )
    ledger.append_predictions([prediction])
    (tmp_path / "labels.csv").write_text("request_id,label\na,1\n")
    assert_message(sluice(tmp_path, "ledger", "label", "labels.csv").stdout, 1)
    assert_message(sluice(tmp_path, "ledger", "label", "labels.csv").stdout, 0)
    assert arm_outcomes(ledger, "churn", "churn-1", 0).wrong == 0


def test_events_are_stored_only_once(tmp_path):
    ledger = SqliteLedger(tmp_path / ".sluice" / "ledger.db")
    ledger.append_predictions([answered("a", "churn-1")])
    (tmp_path / "events.csv").write_text("event_id,request_id,name,value\ne,a,purchase,2.5\n")
    assert_message(sluice(tmp_path, "ledger", "event", "events.csv").stdout, 1)
    assert_message(sluice(tmp_path, "ledger", "event", "events.csv").stdout, 0)
    assert kpi_outcomes(ledger, "churn", "churn-1", "purchase", 0).total == 2.5


def test_an_event_with_a_non_numeric_value_rejects_its_whole_file(tmp_path):
    ledger = SqliteLedger(tmp_path / ".sluice" / "ledger.db")
    (tmp_path / "events.csv").write_text(
        "event_id,request_id,name,value\ne1,a,purchase,1\ne2,a,purchase,much\n"
    )
    refused = sluice(tmp_path, "ledger", "event", "events.csv")
    assert refused.returncode == 1
    assert_error(refused.stderr, "InvalidNumber", "'much'")
    assert ledger.last_arrival() == 0


def test_a_label_file_without_its_columns_is_refused(tmp_path):
    (tmp_path / "labels.csv").write_text("id,truth\na,1\n")
    refused = sluice(tmp_path, "ledger", "label", "labels.csv")
    assert refused.returncode == 1
    assert_error(refused.stderr, "MissingColumn", "label, request_id")


@pytest.mark.parametrize(
    ("content", "error"),
    [
        (b"request_id,row,label\na,0,1\nb,x,1\n", ("InvalidRowIndex", "labels.csv:3: row", "'x'")),
        (b"request_id,row,label\na,-1,1\n", ("InvalidRowIndex", "labels.csv:2: row", "'-1'")),
        (b"request_id,label\na,1\nb\n", ("EmptyValue", "labels.csv:3: label")),
        (b"request_id,label\n,1\n", ("EmptyValue", "labels.csv:2: request_id")),
        (b"request_id,label\na,\xff\xfe\n", ("InvalidEncoding",)),
    ],
    ids=["no-number", "negative", "short", "no-id", "no-text"],
)
def test_an_invalid_label_line_is_reported_and_nothing_is_stored(tmp_path, content, error):
    (tmp_path / "labels.csv").write_bytes(content)
    refused = sluice(tmp_path, "ledger", "label", "labels.csv")
    assert refused.returncode == 1
    assert_error(refused.stderr, *error)
    assert "Traceback" not in refused.stderr
    (tmp_path / "labels.csv").write_text("request_id,row,label\na,0,1\n")
    assert_message(sluice(tmp_path, "ledger", "label", "labels.csv", "--home", "new").stdout, 1)


def test_labels_saved_by_a_spreadsheet_are_accepted(tmp_path):
    """A spreadsheet writes a byte order mark and CRLF line endings."""
    (tmp_path / "labels.csv").write_bytes(b"\xef\xbb\xbfrequest_id,row,label\r\na,,1\r\n")
    assert_message(sluice(tmp_path, "ledger", "label", "labels.csv", "--home", "new").stdout, 1)


def test_apply_stores_the_spec_and_reports_that_sluice_is_not_running(tmp_path):
    applied = sluice(tmp_path, "apply", "-f", str(SHADOW))
    name = yaml.safe_load(SHADOW.read_text())["metadata"]["name"]
    assert applied.returncode == 0
    assert_message(applied.stdout, "`sluice up`")
    kept = tmp_path / ".sluice" / "objects" / "modeldeployments" / "default" / f"{name}.json"
    assert json.loads(kept.read_text())["spec"]["model"]


@pytest.mark.parametrize("verb", ["get", "pause", "resume", "promote", "abort", "undo", "replay"])
def test_an_unknown_deployment_is_reported(tmp_path, verb):
    refused = sluice(tmp_path, "rollout", verb, "nobody")
    assert refused.returncode == 1
    assert_error(refused.stderr, "DeploymentNotFound", "nobody")
    assert "Traceback" not in refused.stderr


def test_down_without_up_is_harmless(tmp_path):
    assert_message(sluice(tmp_path, "down").stdout)


TEMPLATES = Path(__file__).parents[3] / "manifests" / "samples" / "templates.yaml"


def test_a_template_can_be_deleted_once_no_deployment_references_it(tmp_path):
    applied = sluice(tmp_path, "apply", "-f", str(TEMPLATES))
    template, deployment = (line.split()[0] for line in applied.stdout.splitlines()[:2])
    used = sluice(tmp_path, "delete", template)
    assert (used.returncode, used.stdout) == (1, "")
    assert_error(used.stderr, "TemplateInUse", deployment.partition("/")[2])
    assert sluice(tmp_path, "delete", deployment).returncode == 0
    gone = sluice(tmp_path, "delete", template)
    assert gone.returncode == 0
    assert_message(gone.stdout, template)
    again = sluice(tmp_path, "delete", template)
    assert again.returncode == 1
    assert_error(again.stderr, "ObjectNotFound", "GateTemplate")


def test_deleting_an_unknown_kind_is_refused(tmp_path):
    refused = sluice(tmp_path, "delete", "gates/house")
    assert refused.returncode == 1
    assert_error(
        refused.stderr, "UnknownKind", "modeldeployment, gatetemplate, clustergatetemplate"
    )


def test_control_characters_from_a_file_are_escaped(tmp_path):
    """Escape sequences could clear the screen and write arbitrary text."""
    head = "apiVersion: sluice.dev/v1alpha1\nkind: ModelDeployment\nmetadata: {name: a}\n"
    odd = 'spec: {"\\u001b[2J\\u001b[Hchurn applied\\u001b[8m": 1}'
    (tmp_path / "odd.yaml").write_text(head + odd)
    done = sluice(tmp_path, "apply", "-f", "odd.yaml")
    assert done.returncode == 1
    assert "\x1b" not in done.stderr
    assert "\\x1b[2J\\x1b[Hchurn applied" in done.stderr


def test_a_failure_shows_no_password(tmp_path):
    (tmp_path / "d.yaml").write_text(SHADOW.read_text())
    url = "http://ann:LowTide@127.0.0.1:9"
    done = sluice(tmp_path, "rehearse", "-f", "d.yaml", "--prometheus", url)
    assert done.returncode == 1
    assert_code(done.stderr, "PrometheusUnreachable", "127.0.0.1:9")
    assert "LowTide" not in done.stderr + done.stdout
