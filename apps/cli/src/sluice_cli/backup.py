"""Runs the `sluice backup` subcommands, and prints their results."""

import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict

from rich.markup import escape
from rich.table import Table
from sluice.services.backup import catalog, tasks
from sluice.services.backup.choices import Method

from sluice_cli.options import Output
from sluice_cli.output import console, print_json, print_line, print_warning

CREATED = "Backup {name} is complete"
RESTORED = "Backup {name} is restored"


@contextmanager
def exit_on_sigterm() -> Iterator[None]:
    """Exit on SIGTERM, which PID 1 in a container would ignore until killed without cleanup."""
    before = signal.signal(signal.SIGTERM, lambda number, _frame: sys.exit(128 + number))
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, before)


@exit_on_sigterm()
def create(
    location: str,
    installation: tasks.Installation,
    keep: int | None,
    method: Method | None,
    output: Output,
) -> None:
    """Create a backup, verify it if there is a method, then delete all but the newest `keep`."""
    backup = tasks.create(location, installation)
    if output is not Output.JSON:
        print_line(f"{CREATED.format(name=backup.name)}: {catalog.format_effort(backup.manifest)}")
    verification, pruned = tasks.verify_and_prune(backup, method, keep)
    if output is Output.JSON:
        print_json(catalog.describe(backup.manifest, verification) | asdict(pruned))
        return
    if verification:
        print_line(catalog.format_verification(backup.name, verification))
    for name in pruned.deleted:
        print_line(f"Deleted backup {name}")


def show(location: str, max_age_hours: float | None, output: Output) -> None:
    """List the backups, and fail if none is recent enough."""
    entries = tasks.list_entries(location)
    if output is Output.JSON:
        print_json([catalog.describe_entry(entry) for entry in entries])
    elif entries:
        table = Table(*catalog.COLUMNS, box=None, pad_edge=False)
        for entry in entries:
            table.add_row(*catalog.format_row(entry))
        console.print(table)
    else:
        print_line(escape(f"There are no backups at {location}"))
    if max_age_hours is not None:
        tasks.require_recent(entries, max_age_hours)


@exit_on_sigterm()
def verify(location: str, name: str, method: Method, output: Output) -> None:
    """Verify a backup, and print which kind of verification was done."""
    backup = tasks.find(location, name)
    verification = tasks.verify(backup, method)
    if output is Output.JSON:
        print_json(catalog.describe(backup.manifest, verification))
    else:
        print_line(catalog.format_verification(backup.name, verification))


@exit_on_sigterm()
def restore(location: str, name: str, installation: tasks.Installation, output: Output) -> None:
    """Restore all parts that are not skipped."""
    restored, results = tasks.restore(location, name, installation)
    if output is Output.JSON:
        files = [{"name": file, **asdict(result)} for file, result in results.items()]
        print_json({"name": restored, "files": files})
        return
    for file_name, result in results.items():
        print_line(f"{file_name}: {result.summary}")
        for note in result.notes:
            print_warning(note)
    print_line(RESTORED.format(name=restored))
