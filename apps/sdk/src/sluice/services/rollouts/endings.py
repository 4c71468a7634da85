"""Describes in plain words why an attempt was rolled back, and whether clients noticed."""

from collections.abc import Mapping
from typing import Any

from sluice_core.phase import Outcome
from sluice_operator.controller.stored_messages import get_param, restore_message

from sluice.services.rollouts.phrases import CAUSES, HARMS


def describe_reason(ending: Mapping[str, Any], status: Mapping[str, Any]) -> str:
    """Return the words that follow "was rolled back", or "" if the cause has no short form."""
    if ending.get("code") != "GateHarm":
        return CAUSES.get(ending.get("code", ""), "")
    gate = get_param(restore_message(ending["cause"], ending), "gate")
    is_latest = ending.get("number") in {None, status.get("attempt")}
    gates = status.get("gates", ()) if is_latest else ()
    metric = next((one["metric"] for one in gates if one["name"] == gate), "")
    return ", because " + HARMS.get(metric, f"the gate `{gate}` proved harm")


def describe_exposure(ending: Mapping[str, Any]) -> str:
    """Return how much live traffic a removed model had, or "" if that is unknown."""
    if ending.get("outcome") == Outcome.UNDONE:
        return "It served all requests until then."
    if (peak := ending.get("peakWeight")) is None:
        return ""
    if peak:
        return f"It served up to {peak}% of the requests until then."
    return "No client was affected by its predictions, because it had no live traffic."
