"""The results of the Python API on the state that earlier releases stored."""

from dataclasses import fields, is_dataclass

import pytest
import sluice
from support.corpus import enter_state, format_json, normalize
from support.messages import assert_message

CALLS = {
    "canary": """
        deployments()[0].phase
        rollout("churn").status()
        rollout("churn").history()
        rollout("churn").replay()
        rollout("chrun").status()
        monitor("churn")
        incidents()
        approvals()
        retrainings("churn")
        audit_inventory()
        audit_request("r1")
        audit_exceptions()
        verify_audit_log()
        collect_garbage(dry_run=True)
    """,
    "ledger": """
        get_retention()
        configure_archive()
        label(["r1", "r2", "r900"], [1, 1, 0])
        import_labels("labels.csv", correct=True)
        import_events("events.csv")
        event_totals("churn", "churn-a", "sale")
        erase(["user6"], dry_run=True)
        backups("backup")[0].parts
        verify_package("packages/forest")
    """,
}


def describe(value):
    """Return the public fields of a result as JSON values."""
    if is_dataclass(value):
        names = [one.name for one in fields(value) if not one.name.startswith("_")]
        return {name: describe(getattr(value, name)) for name in names}
    if isinstance(value, dict):
        return {str(key): describe(one) for key, one in value.items()}
    if isinstance(value, list | tuple):
        return list(map(describe, value))
    return value if isinstance(value, str | int | float | None) else str(value)


def record(call):
    try:
        result = describe(eval(f"client.{call}", {"client": sluice.Client()}))
    except sluice.SluiceError as error:
        result = f"{type(error).__name__} {error.code}: {error}"
    return normalize(f">>> client.{call}\n{format_json(result).removeprefix(chr(10))}\n")


@pytest.mark.parametrize("home", CALLS)
def test_a_client_returns_what_was_recorded(stored, tmp_path, home):
    with enter_state(stored, tmp_path / "work", home, is_running=home == "canary"):
        assert_message("\n".join(record(line.strip()) for line in CALLS[home].strip().splitlines()))
