"""Conditions on the status of a ModelDeployment, for tests to wait for."""

from collections.abc import Callable, Mapping
from typing import Any

Status = Mapping[str, Any]


def in_phase(phase: str, stable: str = "") -> Callable[[Status], bool]:
    """Return a check of the phase and, if one is given, of the stable revision's URI."""
    return lambda status: (
        status.get("phase") == phase and (not stable or status["stable"]["uri"] == stable)
    )


def on_trial(status: Status) -> bool:
    """Return whether the router sends 10% of the traffic to the candidate."""
    return bool(status.get("traffic", {}).get("observedWeight") == 10)


def has_tried_twice(status: Status) -> bool:
    """Return whether the second attempt has ended, including its bake."""
    tried = status.get("attempt") == 2 and "candidate" not in status
    return tried and status["phase"] in {"Healthy", "RolledBack"} and "previous" not in status


def condition(status: Status, kind: str) -> Status:
    """Return the condition of a type, or an empty dict if there is none."""
    return next((one for one in status.get("conditions", ()) if one["type"] == kind), {})
