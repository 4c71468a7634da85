"""The Envoy and the model servers that are still running after their controller was killed."""

import json
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final

from sluice_core.local.pid_file import read_pid_file
from sluice_core.local.process import Process

from sluice_operator.backend.local.supervisor import GRACE_SECONDS

PID_FILE: Final = "pid"
"""Its name in `envoy/`, and in each directory below `servers/`."""


def is_gateway_running(folder: Path) -> bool:
    """Return whether the Envoy of a state directory is running, with or without a controller."""
    return read_pid_file(folder / "envoy" / PID_FILE) is not None


def read_admin_port(folder: Path) -> int | None:
    """Return the admin port of an Envoy that is still running."""
    with suppress(OSError, ValueError, LookupError, TypeError):
        if is_gateway_running(folder):
            admin = json.loads((folder / "envoy" / "bootstrap.json").read_text())["admin"]
            return int(admin["address"]["socket_address"]["port_value"])
    return None


def list_survivors(folder: Path) -> list[Path]:
    """Return the PID files of the running processes, with that of Envoy first."""
    files = (folder / "envoy" / PID_FILE, *folder.glob(f"servers/*/{PID_FILE}"))
    return list(filter(read_pid_file, files))


def stop_survivors(folder: Path) -> None:
    """Stop them all, while holding the lock of the state directory.

    The servers stop first, so that their last responses reach the clients.
    """
    with ExitStack() as stopping:
        for file in list_survivors(folder):
            if process := Process.adopt(file, folder / "logs"):
                stopping.callback(process.close, GRACE_SECONDS)
