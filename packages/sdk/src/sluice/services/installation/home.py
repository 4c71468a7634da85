"""Opens the state directory of a local installation."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from sluice_base.text import USE_CLUSTER, Text
from sluice_kube.errors import ExternalError
from sluice_operator.laptop.home import Home
from sluice_operator.laptop.lock import AlreadyRunningError, hold_lock
from sluice_operator.laptop.migration import migrate, needs_migration

from sluice.services.installation.target import Target
from sluice.services.messages.notices import warn


@contextmanager
def report_new_home(target: Target) -> Iterator[None]:
    """Warn if the block creates the default state directory, because -n is easy to forget."""
    is_new = not (target.is_explicit or target.home.exists())
    yield
    if is_new and target.home.exists():
        warn(
            Text(
                "created the state directory {} for local mode; to use a cluster instead, {}",
                target.home,
                USE_CLUSTER,
            )
        )


def open_home(folder: Path) -> Home:
    """Open a state directory, migrating it first if an earlier version created it.

    Raises:
        ExternalError: The earlier version is still running there.
    """
    home = Home(root=folder)
    if needs_migration(folder):
        try:
            with hold_lock(home):
                migrate(home)
        except AlreadyRunningError as error:
            if not needs_migration(folder):  # another command has just migrated it
                return home
            raise ExternalError(
                f"{folder}: an older version of Sluice is running in this state directory",
                hint=Text("run {sluice down}, then {sluice up}"),
                code="OldVersionRunning",
            ) from error
    return home
