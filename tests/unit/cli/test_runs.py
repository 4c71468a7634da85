"""Listing and comparing the runs of a workspace, and writing a deployment for a model."""

import json
from contextlib import suppress
from dataclasses import replace

import pytest
from sluice.services.installation.registry import tracking_uri
from sluice_cli.main import app
from sluice_cli.output import console
from sluice_components.errors import AcceptanceError
from sluice_components.evaluation_report import Search
from sluice_components.package.stage import package
from sluice_components.register import mlflow_run
from sluice_components.register.stage import RegistryLocation, register
from sluice_core.api.load import load
from support.messages import assert_message
from support.models.package_making import made, trip_project
from typer.testing import CliRunner

pytestmark = pytest.mark.slow

NAME = "late-trips"
CHANGES = (
    {},
    {"acceptance": [{"metric": "brier", "maximum": 0.01}]},
    {
        "estimator": {
            "class": "sklearn.linear_model.LogisticRegression",
            "parameters": {"C": 0.001},
        }
    },
)
WEIGHTS = {"class_weight": {"yes (EUR)": 2}}
"""MLflow does not accept this parameter name."""
TRIED = Search(
    metric="roc_auc",
    folds=5,
    trials=[
        {"estimator": "a.B", "parameters": {"C": 1}, "value": 0.71234, "folds": 5, "seconds": 1},
        {"estimator": "a.B", "parameters": WEIGHTS, "value": 0.6, "folds": 5, "seconds": 1},
        {
            "estimator": "c.D",
            "parameters": {},
            "value": None,
            "folds": 0,
            "seconds": 1,
            "error": "no",
        },
    ],
)


@pytest.fixture(autouse=True)
def as_wide_as_it_takes(monkeypatch):
    """Discard the width that `COLUMNS` set when this process first ran a command."""
    monkeypatch.setattr(console, "_width", None)


def sluice(*words):
    return CliRunner().invoke(app, [str(word) for word in words])


@pytest.fixture(scope="module")
def workspace(tmp_path_factory):
    """Three training runs: the second was not accepted, and the last one had a search."""
    root = tmp_path_factory.mktemp("workspace")
    place = RegistryLocation(
        tracking_uri=tracking_uri(root),
        name=NAME,
        alias="challenger",
        artifacts=str(root / "artifacts"),
    )
    for number, changes in enumerate(CHANGES):
        project = trip_project(**changes)
        inputs = made(root / str(number), project)
        search = TRIED if number == 2 else None
        found = inputs.found.model_copy(update={"search": search})
        package(replace(inputs, found=found), project, root / str(number) / "package")
        with suppress(AcceptanceError):
            register(root / str(number) / "package", place)
    return root


@pytest.fixture(scope="module")
def runs(workspace):
    return json.loads(sluice("runs", "-w", workspace, "-o", "json").output)


def test_runs_are_listed_newest_first_with_their_outcome(workspace, runs):
    assert [run["version"] for run in runs] == ["2", None, "1"]
    assert [run["accepted"] for run in runs] == [True, False, True]
    assert runs[0]["rows"] == {"training": 600, "holdout": 400}
    told = sluice("runs", "-w", workspace).stdout.splitlines()
    assert f"{NAME}/2" in told[1]
    assert "no" in told[2].split()
    assert "roc_auc 0." in told[3]
    assert told[4].startswith(runs[1]["run"][:8])
    assert "brier <= 0.01: 0." in told[4]


def test_trials_belong_to_their_run_and_do_not_displace_other_runs(workspace, runs, monkeypatch):
    monkeypatch.setattr(mlflow_run, "MOST_RUNS", 3)
    assert json.loads(sluice("runs", "-w", workspace, "-o", "json").output) == runs
    assert [run["trials"] for run in runs] == [3, 0, 0]
    told = sluice("runs", "--trials", "-w", workspace).stdout.splitlines()
    assert_message(told[0], runs[0]["run"][:8], f"{NAME}/2", 3, mask=[runs[0]["run"][:8]])
    assert [line.split() for line in told[1:]] == [
        ["roc_auc", "estimator", "parameters"],
        ["1", "0.7123", "a.B", "C=1"],
        ["2", "0.6", "a.B", "class_weight.yes", "_EUR_=2"],
        ["3", "failed", "c.D"],
    ]
    (one,) = json.loads(sluice("runs", "2", "--trials", "-w", workspace, "-o", "json").output)
    assert one["trials"][0]["metrics"] == {"roc_auc": 0.71234}
    said = sluice("runs", "1", "--trials", "-w", workspace).output
    assert_message(said, mask=[runs[2]["run"][:8]])


def test_comparing_two_runs_shows_their_differences(workspace, runs):
    told = sluice("runs", "1", runs[0]["run"][:8], "-w", workspace, "-o", "json").output
    found = json.loads(told)["differences"]
    assert found["parameters"] == {"estimator.parameters": ["{}", '{"C": 0.001}']}
    assert "log_loss" in found["figures"]
    assert found.keys() == {"parameters", "figures"}
    assert "estimator.parameters" in sluice("runs", "1", "2", "-w", workspace).output


@pytest.mark.parametrize(("words", "name"), [(["1", "x9"], "'x9'"), (["1"], "--trials")])
def test_an_invalid_run_selection_is_reported(workspace, words, name):
    refused = sluice("runs", *words, "-w", workspace)
    assert refused.exit_code == 2
    assert_message(refused.output.splitlines()[-1], name)


def test_ids_of_runs_are_completed(workspace, runs):
    short = runs[0]["run"][:8]
    words = f"sluice runs --workspace {workspace} {short[:6]}"
    variables = {"_SLUICE_COMPLETE": "complete_bash", "COMP_WORDS": words, "COMP_CWORD": "4"}
    done = CliRunner().invoke(app, [], env=variables, prog_name="sluice")
    assert done.output.split() == [short]


@pytest.mark.parametrize(
    ("begun", "offered"),
    [
        ("la", [f"{NAME}/2", f"{NAME}/1"]),
        ("models:/la", [f"models:/{NAME}/2", f"models:/{NAME}/1"]),
    ],
)
def test_versions_to_verify_are_completed(workspace, begun, offered):
    words = f"sluice verify --workspace {workspace} {begun}"
    variables = {"_SLUICE_COMPLETE": "complete_bash", "COMP_WORDS": words, "COMP_CWORD": "4"}
    done = CliRunner().invoke(app, [], env=variables, prog_name="sluice")
    assert done.output.split() == offered


def test_rollout_init_writes_a_deployment_for_the_newest_version(workspace, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert sluice("rollout", "init", NAME, "-w", workspace).exit_code == 0
    assert load(tmp_path / f"{NAME}.yaml").spec.model.uri == f"models:/{NAME}/2"
    assert sluice("apply", "-f", f"{NAME}.yaml").exit_code == 0
    again = sluice("rollout", "init", NAME, "-w", workspace)
    assert again.exception.code == "FileExists"
    assert_message(again.exception, f"{NAME}.yaml", f"models:/{NAME}/2")


def test_a_model_that_was_never_trained_has_no_deployment(workspace, tmp_path):
    refused = sluice("rollout", "init", "other", "-w", workspace)
    assert refused.exception.code == "ModelNotRegistered"
    assert_message(refused.exception, "other", "sluice train")
    refused = sluice("rollout", "init", "other", "-w", tmp_path / "none")
    assert refused.exception.code == "EmptyWorkspace"
    assert_message(refused.exception, "sluice package")
    assert not (tmp_path / "none").exists()
