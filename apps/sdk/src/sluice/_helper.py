"""Calls functions in a helper process.

Training forks its process, redirects standard output and changes the environment and global
settings, which a notebook or a threaded program cannot allow. The helper for local training stays
alive between calls, so that its libraries are imported only once.
"""

import atexit
import json
import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Callable
from contextlib import ExitStack, suppress
from multiprocessing.connection import Connection
from pathlib import Path
from tempfile import TemporaryFile
from typing import Any, Final

from sluice_base.environment import read_user_variables
from sluice_base.processes import Child

from sluice.errors import SluiceError
from sluice.services.messages.notices import inform, warn

IDLE_SECONDS: Final = 15 * 60
"""How long an unused helper keeps its memory."""
_GRACE_SECONDS: Final = 3.0
_READ_ON_IMPORT: Final = ("OMP_", "MKL_", "OPENBLAS_", "PYTHON")
"""Prefixes of the environment variables that libraries may read only once."""
_PROGRAM: Final = (
    "import json, sys; sys.path[1:] = json.loads(sys.argv[1]);"
    " from sluice._helper_main import serve; serve(int(sys.argv[2]))"
)
_NOTICES: Final[dict[str, Callable[[str], None]]] = {"warn": warn, "inform": inform}


class Helper:
    """A process that runs the functions of `_training_calls`, one at a time."""

    def __init__(self) -> None:
        self._output = TemporaryFile()  # noqa: SIM115 - closed in `stop`
        ours, theirs = socket.socketpair()
        with theirs:
            paths = json.dumps([str(entry) for entry in sys.path])
            self._process = Child(
                [sys.executable, "-c", _PROGRAM, paths, str(theirs.fileno())],
                pass_fds=[theirs.fileno()],
                env=read_user_variables(),
                output=self._output,
                start_new_session=True,  # Ctrl-C in another cell must not reach it
            )
        ours.setblocking(True)  # noqa: FBT003 - whatever `socket.setdefaulttimeout` has set
        self._connection = Connection(ours.detach())

    @property
    def is_alive(self) -> bool:
        """Whether the process can take another call."""
        return not self._connection.closed and self._process.poll() is None

    def call(self, function: str, *arguments: Any) -> Any:
        """Return the result of a function, and relay its notices. An interrupt stops the process.

        Raises:
            SluiceError: The function raised it, or the process died.
        """
        try:
            self._connection.send((function, arguments, read_user_variables()))
            while (message := self._connection.recv())[0] in _NOTICES:
                _NOTICES[message[0]](message[1])
        except (EOFError, ConnectionError):
            self._output.seek(0)
            last = self._output.read().decode(errors="replace").strip().rpartition("\n")[2]
            self.stop()
            raise SluiceError(
                f"the helper process for training exited with status {self._process.returncode}"
                f" ({last or 'it may have run out of memory'})",
                hint="try again",
                code="HelperExited",
            ) from None
        except BaseException:
            self.stop()
            raise
        kind, value = message
        if kind == "error":
            raise value
        return value

    def stop(self) -> None:
        """Stop the process and its children. They have a few seconds to clean up."""
        if self._connection.closed:
            return
        try:
            self._signal(signal.SIGINT)
            with suppress(subprocess.TimeoutExpired):
                self._process.wait(_GRACE_SECONDS)
        finally:
            self._signal(signal.SIGKILL)
            self._process.wait()
            self.abandon()

    def abandon(self) -> None:
        """Close this side of the connection. The process exits when no other side is open."""
        self._connection.close()
        self._output.close()

    def _signal(self, number: signal.Signals) -> None:
        if self._process.returncode is None or number is signal.SIGKILL:
            with suppress(ProcessLookupError, PermissionError):
                os.killpg(self._process.pid, number)


def call_once(function: str, *arguments: Any) -> Any:
    """Call a function in a new helper, which then exits."""
    with ExitStack() as stack:
        helper = Helper()
        stack.callback(helper.stop)
        return helper.call(function, *arguments)


class SharedHelper:
    """Keeps one helper for all threads, and replaces it when what it has loaded is outdated."""

    def __init__(self) -> None:
        self._reset()
        atexit.register(self.stop)
        os.register_at_fork(after_in_child=self._forget)

    def _reset(self) -> None:
        self._lock = threading.Lock()
        self._helper: Helper | None = None
        self._timer: threading.Timer | None = None
        self._state: object = None

    def call(self, function: str, *arguments: Any) -> Any:
        """Call a function in the helper. Calls from other threads wait."""
        with self._lock:
            if self._timer:
                self._timer.cancel()
            state = _describe_process()
            if not (self._helper and self._helper.is_alive and self._state == state):
                self.stop()
                self._helper, self._state = Helper(), state
            try:
                return self._helper.call(function, *arguments)
            finally:
                self._timer = threading.Timer(IDLE_SECONDS, self._stop_if_idle)
                self._timer.daemon = True
                self._timer.start()

    def stop(self) -> None:
        """Stop the helper, if there is one."""
        if self._helper:
            self._helper.stop()

    def _stop_if_idle(self) -> None:
        with self._lock:
            if self._timer is threading.current_thread():
                self.stop()

    def _forget(self) -> None:
        """Leave the helper to the parent of a forked process."""
        if self._helper:
            self._helper.abandon()
        self._reset()


def _describe_process() -> object:
    """Return what a helper takes over when it starts, including the installed packages."""
    variables = {k: v for k, v in os.environ.copy().items() if k.startswith(_READ_ON_IMPORT)}
    folders = [Path(entry) for entry in sys.path if str(entry).endswith("-packages")]
    changed = [folder.stat().st_mtime_ns for folder in folders if folder.exists()]
    return variables, Path.cwd(), folders, changed


SHARED: Final = SharedHelper()
