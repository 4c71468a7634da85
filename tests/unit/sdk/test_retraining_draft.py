"""`rollout init --retrain` fits the project to the deployment."""

import re
from datetime import timedelta
from pathlib import Path

import pytest
from sluice import Server
from sluice.services.deploy.new_file import write_new_file
from sluice.services.installation.target import Target
from sluice.services.messages.notices import Listener, listen
from sluice.services.policy.default_policy import QualityGate
from sluice.services.policy.deployment_file import format_deployment
from sluice.services.policy.retraining_draft import read_project
from sluice_components.errors import ProjectError
from sluice_components.project.load import load_project
from sluice_components.project.template import commented_template
from sluice_components.project.yaml_document import parse_value
from sluice_core.api.load import parse
from sluice_core.errors import SpecError
from support.messages import raises

TIMED = commented_template("loyal")
TEMPLATE = re.sub("(?m)^time: .*", "", TIMED).replace(
    "temporal, holdout: 0.2, gap: 0s", "random, holdout: 0.2"
)
PLAIN = "\n".join(line for line in TEMPLATE.splitlines() if line and not line.startswith("#"))
FIELDS = 'metric: Accuracy, comparison: Paired, margin: "0.02"'
GATE = QualityGate(name="quality", fields=FIELDS, comment="")


def write_project(folder, text=TEMPLATE):
    file = folder / "sluice.yaml"
    file.write_bytes(text.encode())
    return read_project(file, "loyal")


def add_reserve(drafted, rows=100_000):
    warnings = []
    with listen(Listener(warn=warnings.append)):
        return drafted.add_reserve(rows), warnings


@pytest.mark.parametrize(
    ("namespace", "runner"),
    [("", {"project": "../sluice.yaml"}), ("shop", {"cronJob": "train-loyal"})],
)
def test_the_deployment_follows_the_alias_of_the_project(tmp_path, namespace, runner):
    drafted = write_project(tmp_path, TEMPLATE.replace("alias: challenger", "alias: next"))
    settings = drafted.format_settings(tmp_path / "deploy" / "loyal.yaml", namespace)
    manifest = parse_value(format_deployment("loyal", drafted.uri, GATE, retraining=settings))
    assert parse(manifest).spec.model.uri == "models:/loyal@next"
    assert manifest["spec"]["retraining"] == runner


def test_a_project_with_a_time_is_retrained_as_often_as_its_history_suggests(tmp_path):
    settings = write_project(tmp_path, TIMED).format_settings(tmp_path / "loyal.yaml", "")
    assert parse_value(settings)["retraining"]["schedule"] == "auto"


@pytest.mark.parametrize("text", [TEMPLATE, PLAIN, TEMPLATE.replace("\n", "\r\n")], ids=range(3))
def test_the_reserve_changes_one_line_of_the_project(tmp_path, text):
    drafted = write_project(tmp_path, text)
    assert add_reserve(drafted) == (True, [])
    added = set(drafted.file.read_bytes().decode().split("\n")) - {"", *text.split("\n")}
    assert added == {"reserve: {share: 0.1}" + "\r" * ("\r" in text)}


@pytest.mark.parametrize("text", [TIMED, TIMED.replace("#entity:", "entity:")], ids=["", "ID"])
def test_a_project_with_a_time_reserves_neither_its_newest_rows_nor_earlier_ones(tmp_path, text):
    drafted = write_project(tmp_path, text)
    assert (add_reserve(drafted), drafted.file.read_text()) == ((False, []), text)


@pytest.mark.parametrize(
    ("text", "days", "count"),
    [
        (TIMED, 7, 0),
        (TIMED.replace("#label_delay:", "label_delay:"), 30, 0),
        (TIMED.replace("#label_delay: 30d", "label_delay: 1d"), 1, 1),
        (TEMPLATE, 0, 0),
    ],
    ids=["added", "longer", "shorter", "no time"],
)
def test_the_project_learns_when_labels_arrive(tmp_path, text, days, count):
    drafted, warnings = write_project(tmp_path, text), []
    with listen(Listener(warn=warnings.append)):
        drafted.add_label_delay(timedelta(days=7))
    assert (load_project(drafted.file).known_after.days, len(warnings)) == (days, count)


@pytest.mark.parametrize(("rows", "share", "count"), [(20_000, 0.2, 0), (1000, 0.25, 1)])
def test_a_smaller_table_reserves_a_larger_share_or_gets_a_warning(tmp_path, rows, share, count):
    drafted = write_project(tmp_path)
    _, warnings = add_reserve(drafted, rows)
    assert (load_project(drafted.file).reserve.share, len(warnings)) == (share, count)


@pytest.mark.parametrize(
    ("text", "count"),
    [
        (f"{PLAIN}\nreserve: {{share: 0.3}}", 0),
        (PLAIN.replace("refit: true", "refit: false"), 0),
        (f"{PLAIN}\n...\n", 1),
    ],
    ids=["has a reserve", "no refit", "cannot be extended"],
)
def test_other_projects_stay_unchanged(tmp_path, text, count):
    drafted = write_project(tmp_path, text)
    is_added, warnings = add_reserve(drafted)
    assert (is_added, len(warnings), drafted.file.read_text()) == (False, count, text)


def test_a_missing_project_or_that_of_another_model_is_refused(tmp_path):
    with raises(ProjectError, "ProjectFileNotFound", "--project"):
        read_project(tmp_path / "sluice.yaml", "loyal")
    with raises(ProjectError, "ModelNameMismatch", "loyal", "churn"):
        read_project(write_project(tmp_path).file, "churn")


def test_an_own_server_cannot_be_retrained(tmp_path):
    server = Server(url="http://model.invalid/predict")
    with raises(SpecError, "ConflictingArguments", "--retrain"):
        write_new_file(Target(home=tmp_path), "loyal", None, Path(), server, retrain=True)
