"""Describes in plain words why an attempt was rolled back, and whether clients noticed."""

from collections.abc import Mapping
from typing import Any

from sluice_operator.controller.stored_messages import get_param, restore_message

from sluice.services.rollouts.phrases import CAUSES, HARMS
from sluice.services.rollouts.preview import find_preview


def describe_reason(ending: Mapping[str, Any], status: Mapping[str, Any]) -> str:
    """Return the words that follow "was rolled back", or "" if the cause has no short form."""
    if ending.get("code") != "GateHarm":
        return CAUSES.get(ending.get("code", ""), "")
    gate = get_param(restore_message(ending["cause"], ending), "gate")
    is_latest = ending.get("number") in {None, status.get("attempt")}
    gates = status.get("gates", ()) if is_latest else ()
    metric = next((one["metric"] for one in gates if one["name"] == gate), "")
    return ", because " + HARMS.get(metric, f"the gate `{gate}` proved harm")


def describe_exposure(ending: Mapping[str, Any], spec: Mapping[str, Any] | None) -> str:
    """Return who got a removed model's predictions, or "" if that is unknown.

    `spec` is the one under which the attempt ran, or None if it is no longer known.
    """
    if (peak := ending.get("peakWeight")) is None:
        return ""
    if peak:
        return f"Clients were exposed to it, at a traffic weight of up to {peak}%."
    if spec is None:
        return "It had no share of the live traffic."
    if find_preview(spec):
        return "Only testers can have received its predictions, in the preview."
    return "No client was affected, because it never served live traffic."
