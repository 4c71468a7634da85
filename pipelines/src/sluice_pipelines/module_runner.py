"""Run modules like `python -m`, each in a fork of a process with preloaded libraries.

Most of a step's time goes to importing pandas, scikit-learn and MLflow. A server process imports
them once per run and forks for each step, so a step's changes to memory, threads or modules end
with it. The server runs nothing itself, because OpenMP threads do not survive a fork. A step with
different environment variables gets its own interpreter, because libraries read some variables only
on import. So does every step on a system where forking is unsafe.

This module is imported before all others, so it imports only the standard library.
"""

import atexit
import contextlib
import gc
import importlib
import json
import multiprocessing
import os
import runpy
import select
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, NoReturn, Protocol

from sluice_base.processes import Child

PATIENT_THREADS: Final = ("OMP_WAIT_POLICY", "passive")
"""Makes waiting OpenMP threads yield their core. Spinning threads, the libgomp default, stall each
other under any other load: on two busy cores, a fit took 121 s instead of 1.3 s.

Source: OpenMP 5.2, 21.7 OMP_WAIT_POLICY
"""
_VARIABLES: Final = {"_KFP_RUNTIME": "true", **dict([PATIENT_THREADS])}
"""The variable that marks a step's process, as in Kubeflow, and those that our steps need."""
LIBRARIES: Final = (
    "sluice_pipelines.step_call",
    "sklearn.ensemble",
    "sluice_components.train.stage",
    "sluice_components.evaluate.stage",
    "mlflow.sklearn",
    "mlflow.store.tracking.sqlalchemy_store",
    "mlflow.store.model_registry.sqlalchemy_store",
    "sluice_components.compile.stage",
    "sluice_components.package.stage",
    "sluice_components.register.stage",
    "sluice_components.refit.stage",
    "sluice_components.evaluate.show",
    "sluice_components.package.signature",
    "alembic.config",
    "mlflow.pyfunc",
    "narwhals._pandas_like.namespace",
    "pandas.core.arrays.arrow.extension_types",
    "pyarrow.dataset",
    "pyarrow.pandas_compat",
    "sqlalchemy.dialects.sqlite",
)
"""The modules needed by the steps that rerun whenever a parameter changes, including those that
libraries import on first use."""
RUNNER_LIBRARIES: Final = (
    "sluice_components.hints",
    "sluice_components.project.load",
    "sluice_components.ingest.fingerprint",
    "sluice_pipelines.runner",
)
"""The modules that the training program needs as well as its steps."""
SHARED_LIBRARIES: Final = ("sklearn.ensemble", *RUNNER_LIBRARIES)
"""Those of a training program that also has to check the project's estimator."""
_REUSED_BYTES: Final = 31 * 2**20
"""Once a block of this size was freed, glibc keeps smaller ones for reuse. Otherwise, a fit on a
wide table maps its histograms again for every tree.

Source: mallopt(3), M_MMAP_THRESHOLD.
"""
_CODE_BYTES: Final = 16
"""The buffer size for an exit status in decimal digits."""


class Process(Protocol):
    """A running module."""

    def wait(self) -> int:
        """Wait for the exit status, which is the negative signal number after a signal."""
        ...


class ModuleRunner:
    """Runs modules in child processes. Create one with `start_module_runner`."""

    def __init__(self, server: socket.socket | None, variables: Mapping[str, str]) -> None:
        """Use the fork server at the other end of the socket, if there is one."""
        self._server = server
        self._variables = variables
        self._asked = threading.Lock()
        self._is_ready = False
        self.is_idle = False
        """Whether the server imports its libraries only once the first module starts."""
        self.inline_steps: frozenset[str] = frozenset()
        """The pipeline steps that the calling process runs itself."""

    def run(
        self,
        command: Sequence[str],
        show: Callable[[str], object],
        variables: Mapping[str, str] | None = None,
        late_variables: Mapping[str, str] | None = None,
    ) -> int:
        """Run a module, pass each output line to `show`, and return the exit status.

        Args:
            command: Name and arguments of the module.
            show: Called with each line, including its line ending.
            variables: Additional environment variables.
            late_variables: Variables that no library reads on import, so a fork can get them.
        """
        reader, writer = os.pipe()
        with os.fdopen(reader, encoding="utf-8", errors="replace") as lines:
            try:
                process = self.start(command, writer, variables, late_variables)
            finally:
                os.close(writer)
            for line in lines:
                show(line)
            return process.wait()

    def start(
        self,
        command: Sequence[str],
        output: int,
        variables: Mapping[str, str] | None = None,
        late_variables: Mapping[str, str] | None = None,
    ) -> Process:
        """Start a module that prints to a file descriptor."""
        wanted, present = variables or {}, {**_collect_variables(), **(late_variables or {})}
        if self._server is not None and wanted.items() <= self._variables.items():
            with contextlib.suppress(ConnectionError), self._asked:
                if self.is_idle:
                    self.is_idle = False
                    self._server.sendall(b".")
                self._is_ready = self._is_ready or bool(self._server.recv(1))
                if self._is_ready:
                    return _ForkedProcess(self._server, [command, present], output)
        return Child(
            [sys.executable, "-m", *command], output, stdin=None, env={**present, **wanted}
        )


class _ForkedProcess:
    """A module that runs in a fork of the server."""

    def __init__(self, server: socket.socket, request: Sequence[Any], output: int) -> None:
        self._channel, theirs = socket.socketpair()
        with theirs:
            socket.send_fds(server, [b"."], [theirs.fileno(), output])
        self._channel.sendall(json.dumps(request).encode())
        self._channel.shutdown(socket.SHUT_WR)

    def wait(self) -> int:
        """See `Process`."""
        with self._channel:
            status = self._channel.recv(_CODE_BYTES)
        return int(status) if status else -signal.SIGKILL  # killed along with the server


def _collect_variables() -> dict[str, str]:
    """Return a module's environment, including variables set since this process started."""
    return {"MLFLOW_DISABLE_TELEMETRY": "true", **os.environ, **_VARIABLES}


@contextlib.contextmanager
def start_module_runner(libraries: Sequence[str] = LIBRARIES) -> Iterator[ModuleRunner]:
    """Start a fork server that imports the libraries in the background."""
    variables = _collect_variables()
    if sys.platform != "linux":  # macOS libraries are not fork-safe, and Windows has no fork
        yield ModuleRunner(None, variables)
        return
    ours, theirs = socket.socketpair()
    with ours:
        command = [sys.executable, "-m", __name__, str(theirs.fileno()), *libraries]
        with theirs:
            server = Child(
                command, subprocess.DEVNULL, stdin=None, env=variables, pass_fds=[theirs.fileno()]
            )
        try:
            yield ModuleRunner(ours, variables)
        finally:
            server.terminate()
            ours.close()
            server.wait()


@contextlib.contextmanager
def fork_module_runner(
    shared: Sequence[str] = SHARED_LIBRARIES, libraries: Sequence[str] = LIBRARIES
) -> Iterator[ModuleRunner]:
    """Import the modules that this program shares with its steps, then fork the server.

    Shared modules are imported once, whereas `start_module_runner` imports them twice. This works
    only in a fresh process. Any other process falls back to `start_module_runner`.
    """
    if not _is_fresh():
        with start_module_runner(libraries) as runner:
            yield runner
        return
    variables = _collect_variables()
    os.environ.update([PATIENT_THREADS])  # read when a library that uses OpenMP is imported
    _read(shared)
    ours, theirs = socket.socketpair()
    with ours:
        with theirs:
            server = multiprocessing.get_context("fork").Process(
                target=_serve_in_fork, args=(theirs, ours, variables, libraries)
            )
            server.start()
        runner = ModuleRunner(ours, variables)
        runner.is_idle = True  # a run that reuses all steps needs no further library
        try:
            yield runner
        finally:
            server.terminate()
            ours.close()
            server.join()


def _is_fresh() -> bool:
    """Return whether this process has started nothing that a fork would break."""
    threads = Path("/proc/self/task")  # includes threads that Python does not manage
    return (
        sys.platform == "linux"
        and "numpy" not in sys.modules
        and threads.is_dir()
        and len([*threads.iterdir()]) == 1
    )


def _serve(control: socket.socket) -> tuple[int, int] | None:
    """Fork for each request. In the child, return the request and output file descriptors."""
    children: dict[int, int] = {}
    woken, waker = socket.socketpair()
    waker.setblocking(False)  # noqa: FBT003 - positional-only argument
    signal.set_wakeup_fd(waker.fileno())
    terminated = threading.Event()
    signal.signal(signal.SIGCHLD, lambda *_: None)
    signal.signal(signal.SIGTERM, lambda *_: terminated.set())
    while True:
        ready, _, _ = select.select([control, woken], [], [])
        if terminated.is_set():
            _kill_and_exit(children)
        if woken in ready:
            woken.recv(_CODE_BYTES)
            _report_ended(children)
            continue
        _, files, _, _ = socket.recv_fds(control, 1, 2)
        if not files:  # the client has exited
            break
        channel, output = files
        child = os.fork()
        if child == 0:
            return channel, output
        children[child] = channel
        os.close(output)
    for child in children:
        os.kill(child, signal.SIGINT)
    return None


def _kill_and_exit(children: Iterable[int]) -> NoReturn:
    """Leave no child behind. One that was forked during an interrupt has missed the signal."""
    for child in children:
        os.kill(child, signal.SIGKILL)
        os.waitpid(child, 0)
    os._exit(0)  # the interpreter would take a second to collect all libraries


def _report_ended(children: dict[int, int]) -> None:
    for child in list(children):
        ended, status = os.waitpid(child, os.WNOHANG)
        if ended:
            with socket.socket(fileno=children.pop(child)) as channel, contextlib.suppress(OSError):
                channel.sendall(str(os.waitstatus_to_exitcode(status)).encode())


def _run_request(channel: int, output: int) -> None:
    """Run the requested module in the forked child, as `python -m` would."""
    signal.set_wakeup_fd(-1)
    for number in (signal.SIGCHLD, signal.SIGTERM):
        signal.signal(number, signal.SIG_DFL)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    for stream in (sys.stdout, sys.stderr):
        os.dup2(output, stream.fileno())
    os.close(output)
    with socket.socket(fileno=channel) as request, request.makefile("rb") as text:
        sys.argv, variables = json.load(text)
    os.environ.clear()
    os.environ.update(variables)
    if (numpy := sys.modules.get("numpy")) is not None:
        numpy.random.seed()  # otherwise all forks draw the same random numbers
    bytes(_REUSED_BYTES)
    runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)


def _read(libraries: Sequence[str]) -> None:
    gc.disable()  # collections take a sixth of the import time and find almost nothing
    try:
        for name in libraries:
            with contextlib.suppress(Exception):  # the step that needs it reports the error
                importlib.import_module(name)
    finally:
        gc.freeze()  # garbage collection would copy the memory that forks share
        gc.enable()


def _serve_in_fork(
    control: socket.socket,
    other_end: socket.socket,
    variables: Mapping[str, str],
    libraries: Sequence[str],
) -> None:
    """Run the server in a forked child, as `python -m` of this module would."""
    other_end.close()
    os.environ.update(variables)
    replaced = 0 if sys.flags.safe_path else 1  # with `python -P`, no entry belongs to the script
    sys.path[:replaced] = [str(Path.cwd())]
    with Path(os.devnull).open("w", encoding="utf-8") as quiet:
        for stream in (sys.stdout, sys.stderr):
            os.dup2(quiet.fileno(), stream.fileno())
    try:
        if control.recv(1):
            _read_and_serve(control, libraries)
    finally:
        atexit._run_exitfuncs()  # noqa: SLF001 - multiprocessing skips exit handlers


def _read_and_serve(control: socket.socket, libraries: Sequence[str]) -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the steps handle Ctrl-C
    _read(libraries)
    if threading.active_count() > 1:
        return  # a lock held by another thread would never be released in a fork
    control.sendall(b".")
    if (request := _serve(control)) is not None:
        control.close()
        _run_request(*request)


if __name__ == "__main__":
    _read_and_serve(socket.socket(fileno=int(sys.argv[1])), sys.argv[2:])
