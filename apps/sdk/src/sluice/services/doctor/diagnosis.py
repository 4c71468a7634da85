"""Diagnoses an installation, and summarizes the results."""

from collections import Counter
from collections.abc import Collection, Sequence
from typing import Any

from sluice_kube.client import KubernetesClient
from sluice_kube.errors import LoginError
from sluice_kube.login import login

from sluice.services.doctor.checks import run_checks
from sluice.services.doctor.group import Group
from sluice.services.doctor.installation import Doctor
from sluice.services.doctor.reader import OPTIONS, Reader
from sluice.services.doctor.result import CheckResult, CheckStatus
from sluice.services.doctor.suggested_commands import SuggestedCommands
from sluice.services.doctor.wait import wait_for_start
from sluice.services.messages.notices import inform


def diagnose(
    commands: SuggestedCommands, groups: Collection[Group] = (), wait_seconds: float | None = None
) -> tuple[CheckResult, ...]:
    """Log in like the suggested commands, then run the given groups of checks, or all.

    With `wait_seconds`, first wait for the installation to start. If it does not, return only the
    causes.
    """
    try:
        reader = Reader(KubernetesClient(login(commands.kubeconfig, commands.context), OPTIONS))
    except LoginError as error:
        step = commands.list_contexts()
        return (CheckResult(Group.CLUSTER, "kubeconfig", CheckStatus.FAILURE, str(error), step),)
    if wait_seconds is not None and (
        final := wait_for_start(lambda: Doctor(reader, commands), wait_seconds, inform)
    ):
        return final
    return run_checks(Doctor(reader, commands), groups)


def has_failures(results: Sequence[CheckResult]) -> bool:
    """Return whether any check failed."""
    return any(one.status is CheckStatus.FAILURE for one in results)


def to_dict(results: Sequence[CheckResult]) -> dict[str, Any]:
    """Return the results as JSON-compatible values."""
    return {
        "failed": has_failures(results),
        "counts": {str(status): count for status, count in count_statuses(results).items()},
        "findings": [
            {
                "group": str(one.group),
                "object": one.object,
                "verdict": str(one.status),
                "said": one.message,
                "next": one.next_command or None,
            }
            for one in results
        ],
    }


def group_by_command(results: Sequence[CheckResult]) -> dict[str, list[CheckResult]]:
    """Group the results by suggested command."""
    found: dict[str, list[CheckResult]] = {}
    for one in results:
        if one.next_command:
            found.setdefault(one.next_command, []).append(one)
    return found


def count_statuses(results: Sequence[CheckResult]) -> dict[CheckStatus, int]:
    """Count the results of each status that occurs."""
    counts = Counter(one.status for one in results)
    return {status: counts[status] for status in CheckStatus if counts[status]}


def format_counts(results: Sequence[CheckResult]) -> str:
    """Return a summary such as "12 ok, 1 failure"."""
    return ", ".join(f"{count} {status}" for status, count in count_statuses(results).items())
