"""The home of an installation, opened by a command."""

from pathlib import Path

from sluice_kube.errors import ExternalError
from sluice_operator.laptop.home import Home
from sluice_operator.laptop.lock import AlreadyRunningError, hold_lock
from sluice_operator.laptop.migration import migrate, needs_migration


def open_home(folder: Path) -> Home:
    """The home with its objects; one of an earlier version is taken over first.

    Raises:
        ExternalError: The earlier version is still up there.
    """
    home = Home(root=folder)
    if needs_migration(folder):
        try:
            with hold_lock(home):
                migrate(home)
        except AlreadyRunningError as busy:
            if not needs_migration(folder):  # another command did it meanwhile
                return home
            raise ExternalError(
                f"{folder}: an earlier version of sluice is up there; run `sluice down`, then"
                " `sluice up`",
                code="OldVersionRunning",
            ) from busy
    return home
