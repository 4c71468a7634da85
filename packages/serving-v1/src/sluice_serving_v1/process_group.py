"""Starts and stops a program together with its child processes."""

import os
import signal
import subprocess
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

from sluice_serving_v1.die_with_parent import parent_death_signal

POLL_SECONDS = 0.02
KILLED_SECONDS = 5.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Command:
    """A program to start, and the signal that it receives if this process dies first."""

    name: str
    arguments: Sequence[str]
    environ: Mapping[str, str]
    death_signal: signal.Signals = signal.SIGKILL


class ProcessGroup:
    """A process group."""

    def __init__(self, command: Command) -> None:
        self.name = command.name
        self._process = subprocess.Popen(
            list(command.arguments),
            env=dict(command.environ),
            process_group=0,
            preexec_fn=parent_death_signal(os.getpid(), command.death_signal),  # noqa: PLW1509 - there is one thread
        )

    @property
    def exit_code(self) -> int | None:
        """The exit code of the group leader, or None while it is running."""
        return self._process.poll()

    def stop(self, within: float) -> None:
        """Send SIGTERM to the group, then SIGKILL after `within` seconds."""
        self._signal(signal.SIGTERM)
        if not self._wait_until_gone(within):
            self._signal(signal.SIGKILL)
            self._wait_until_gone(KILLED_SECONDS)

    def _signal(self, how: signal.Signals) -> None:
        try:
            os.killpg(self._process.pid, how)
        except ProcessLookupError:
            return

    def _wait_until_gone(self, within: float) -> bool:
        deadline = time.monotonic() + within
        while self._is_alive():
            if time.monotonic() > deadline:
                return False
            time.sleep(POLL_SECONDS)
        return True

    def _is_alive(self) -> bool:
        """Reap exited processes, and return whether the group still has any."""
        self._process.poll()
        with suppress(ChildProcessError):
            while os.waitpid(-self._process.pid, os.WNOHANG) != (0, 0):
                pass
        try:
            os.killpg(self._process.pid, 0)
        except ProcessLookupError:
            return False
        return True
