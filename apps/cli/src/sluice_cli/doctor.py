"""Prints the results of `sluice doctor`."""

from collections.abc import Sequence

from rich.console import Console
from rich.markup import escape
from rich.table import Table
from rich.text import Text
from sluice.services.doctor.diagnosis import format_counts, group_by_command
from sluice.services.doctor.result import CheckResult, CheckStatus

STYLES = {
    CheckStatus.OK: "green",
    CheckStatus.WARNING: "yellow",
    CheckStatus.FAILURE: "bold red",
    CheckStatus.NOT_INSTALLED: "dim",
    CheckStatus.NOT_ASKED: "magenta",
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
    for command, causes in group_by_command(results).items():
        heads = (f"[{STYLES[one.status]}]{one.status}[/] {escape(one.object)}" for one in causes)
        to.print(f"\n{', '.join(heads)}:", soft_wrap=True)
        to.print(f"  {escape(command)}", soft_wrap=True)
    to.print(f"\n{format_counts(results)}", soft_wrap=True)
