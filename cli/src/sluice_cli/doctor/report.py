"""Formats check results for the terminal and as JSON."""

from collections import Counter
from collections.abc import Sequence
from typing import Any

from rich.console import Console
from rich.markup import escape
from rich.table import Table
from rich.text import Text
from sluice.services.doctor.result import CheckResult, CheckStatus

STYLES = {
    CheckStatus.OK: "green",
    CheckStatus.WARNING: "yellow",
    CheckStatus.FAILURE: "bold red",
    CheckStatus.NOT_INSTALLED: "dim",
    CheckStatus.NOT_ASKED: "magenta",
}


def has_failures(results: Sequence[CheckResult]) -> bool:
    """Return whether any check failed."""
    return any(one.status is CheckStatus.FAILURE for one in results)


def to_dict(results: Sequence[CheckResult]) -> dict[str, Any]:
    """Return the results as JSON-compatible values."""
    return {
        "failed": has_failures(results),
        "counts": {str(status): count for status, count in _counts(results).items()},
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


def print_results(results: Sequence[CheckResult], to: Console) -> None:
    """Print a table of results, then each suggested command on its own line for copying."""
    table = Table(box=None, padding=(0, 2, 0, 0))
    for column in ("group", "object", "verdict", "details"):
        table.add_column(column, overflow="fold")
    for one in results:
        status = Text(one.status, STYLES[one.status])
        table.add_row(one.group, escape(one.object), status, escape(one.message))
    to.print(table)
    for command, causes in _commands(results).items():
        heads = (f"[{STYLES[one.status]}]{one.status}[/] {escape(one.object)}" for one in causes)
        to.print(f"\n{', '.join(heads)}:", soft_wrap=True)
        to.print(f"  {escape(command)}", soft_wrap=True)
    words = ", ".join(f"{count} {status}" for status, count in _counts(results).items())
    to.print(f"\n{words}", soft_wrap=True)


def _commands(results: Sequence[CheckResult]) -> dict[str, list[CheckResult]]:
    """Group the results by suggested command."""
    found: dict[str, list[CheckResult]] = {}
    for one in results:
        if one.next_command:
            found.setdefault(one.next_command, []).append(one)
    return found


def _counts(results: Sequence[CheckResult]) -> dict[CheckStatus, int]:
    counts = Counter(one.status for one in results)
    return {status: counts[status] for status in CheckStatus if counts[status]}
