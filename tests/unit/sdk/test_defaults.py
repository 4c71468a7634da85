"""A command and its Python methods have the same defaults."""

import inspect
from operator import attrgetter

import pytest
import sluice
import typer
from sluice.services import defaults
from sluice_cli.main import app
from sluice_components.project.config import Registration

ACTIONS = ("abort", "accept", "explain", "pause", "promote", "replay", "resume", "retry", "skip")
PIPELINE = ("compile", "schedule", "schedules", "unschedule", "upload")
SAME_NAME = (
    *("apply", "approve", "delete", "doctor", "down", "features", "impact", "incidents", "monitor"),
    *("override", "rehearse", "reject", "revoke", "runs", "train", "up", "verify"),
    *("audit at", "audit exceptions", "audit inventory", "audit model", "audit request"),
)
METHODS = {
    **{command: command.replace(" ", "_") for command in SAME_NAME},
    **{f"rollout {verb}": f"Rollout.{verb}" for verb in (*ACTIONS, "undo")},
    **{f"pipeline {verb}": f"pipeline TrainingPipeline.{verb}" for verb in PIPELINE},
    **{f"features {verb}": f"{verb}_features" for verb in ("export", "forget", "get", "prune")},
    **{f"package {verb}": f"{verb}_package" for verb in ("repair", "sign", "verify")},
    **{f"stage {verb}": f"{verb}_stage" for verb in ("export", "promote", "verify")},
    **{f"audit {v}": f"{v}_audit_log" for v in ("checkpoint", "download", "redact", "verify")},
    "approvals": "approvals approval_request",
    "ask": "predict",
    "audit export": "export_dossier",
    "audit log": "audit_entries",
    "audit record-restore": "record_restore",
    "backup create": "backup",
    "backup list": "backups",
    "backup restore": "restore",
    "backup verify": "verify_backup",
    "compare": "compare",
    "environment create": "create_environment",
    "erase": "erase reapply_erasures undo_erasure",
    "features fill": "fill_features follow_features",
    "gc": "collect_garbage",
    "incidents ack": "acknowledge_incident",
    "incidents close": "close_incident",
    "incidents get": "incident",
    "incidents note": "add_incident_note",
    "key create": "create_key",
    "key show": "show_key",
    "ledger archive": "configure_archive",
    "ledger event": "import_events",
    "ledger log": "import_logs",
    "ledger label": "import_labels",
    "ledger retention": "set_retention",
    "notifications test": "test_notifications",
    "package": "import_model",
    "package bom": "bill_of_materials",
    "package export": "export_model",
    "predict": "predict_batch remote_batch RemoteBatch.start",
    "retrain": "retrain Retraining.wait",
    "review export": "export_reviews",
    "review import": "import_reviews",
    "review list": "reviews",
    "rollout backtest": "backtest",
    "rollout get": "Rollout.status",
    "rollout init": "write_deployment",
    "rollout list": "deployments",
    "rollout plan": "plan",
    "rollout watch": "Rollout.wait",
    "stage attest": "attest",
    "token create": "create_token",
    "token list": "tokens",
    "token revoke": "revoke_tokens",
}
"""The methods of `Client`, or other names in `sluice`, that do the work of each command."""
WITHOUT_METHOD = {
    *("ci check", "ci comment", "ci deploy", "console", "demo", "init", "open", "review label"),
    *("backup copy-erasures", "environment image", "task"),
}
RENAMED = {"features export": {"folder": "to"}, "package": {"output": "answer"}}
"""The option for each argument that has another name."""

IF_OMITTED = "None selects the command's default, unless the installation has a better value"
ONE_SCREEN = "a terminal shows a few rows, but a program gets all of them"
BOUNDED = "a program must not wait forever, but a user can press Ctrl-C"
PROJECT = "the method also accepts the folder of the project file"
DIFFERENCES = {
    **{f"pipeline {verb}": {"file": PROJECT, "project": PROJECT} for verb in PIPELINE},
    "ask": {"rows": ONE_SCREEN, "timeout": "the command has no option for its time limit"},
    "audit log": {"limit": ONE_SCREEN},
    "delete": {"timeout": "only the method waits for the deletion"},
    "doctor": {"namespace": "the client selects it, with the same default"},
    "rehearse": dict.fromkeys(("rate", "error_rate", "slow_rate"), IF_OMITTED),
    "retrain": {"timeout": BOUNDED},
    "review list": {"limit": ONE_SCREEN},
    "rollout watch": {"timeout": BOUNDED},
    "runs": {"last": ONE_SCREEN},
    "train": {"file": "the method requires a table or a project"},
    "up": dict.fromkeys(("host", "port"), IF_OMITTED),
    "verify": {"folder": IF_OMITTED},
}
"""The reason for each intended difference."""


def list_commands(group, prefix=""):
    for name, command in group.commands.items():
        if command.callback:
            yield prefix + name, command
        if hasattr(command, "commands"):
            yield from list_commands(command, f"{prefix}{name} ")


@pytest.fixture(scope="module")
def commands():
    return dict(list_commands(typer.main.get_command(app)))


def list_arguments(command):
    for name in METHODS[command].split():
        method = getattr(sluice.Client, name, None) or attrgetter(name)(sluice)
        for one in inspect.signature(method).parameters.values():
            if one.default is not one.empty:
                yield RENAMED.get(command, {}).get(one.name, one.name), one.default


def to_text(default):
    """None, False, 0 and empty values all mean that an option is not set."""
    return str(default or "")


def test_every_command_is_compared(commands):
    assert commands.keys() == METHODS.keys() | WITHOUT_METHOD


@pytest.mark.parametrize("command", METHODS)
def test_a_method_has_the_defaults_of_its_command(commands, command):
    arguments = list(list_arguments(command))
    names, options = dict(arguments).keys(), {}
    for one in commands[command].params:
        if one.name.startswith("no_") and one.name[3:] in names:
            options[one.name[3:]] = not one.default
        elif one.name not in {"home", "workspace", "output"}:  # these are not about the operation
            options[one.name] = one.default
    different = {name for name, own in arguments if to_text(own) != to_text(options.get(name))}
    different |= {name for name in options.keys() - names if options[name]}
    assert different == DIFFERENCES.get(command, {}).keys()


def test_an_import_moves_the_same_alias_as_training():
    assert Registration().alias == defaults.ALIAS
