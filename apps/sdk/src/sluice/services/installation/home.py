"""Opens the state directory of a local installation."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from sluice_base.text import USE_CLUSTER, Text
from sluice_kube.errors import ExternalError
from sluice_operator.backend.local.free_ports import LOOPBACK, format_url
from sluice_operator.local_mode.home import Home, needs_migration
from sluice_operator.local_mode.lock import AlreadyRunningError, hold_lock, lock_owner_pid

from sluice.services.installation.target import Target
from sluice.services.messages.notices import warn

TOKEN_FILE = Path("tokens", "sluice-ledger", "label-token")
"""The label token in the state directory, named after the Secret and key of a cluster."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Endpoint:
    """A running local installation."""

    url: str
    pid: int
    workspace: Path | None
    """The workspace whose models it serves. Earlier versions did not record it."""


def find_endpoint(home: Home) -> Endpoint | None:
    """Return the endpoint of an installation, or None unless it is running and has started."""
    pid, found = lock_owner_pid(home), home.read_endpoint()
    if pid is None or found.get("pid") != pid:
        return None
    return parse_endpoint(found)


def parse_endpoint(found: Mapping[str, Any]) -> Endpoint:
    """Convert the content of an endpoint file."""
    return Endpoint(
        url=format_url(found.get("host", LOOPBACK), found["port"]),
        pid=found["pid"],
        workspace=Path(found["workspace"]) if "workspace" in found else None,
    )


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
        from sluice_operator.local_mode.migration import migrate  # noqa: PLC0415 - slow to import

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
