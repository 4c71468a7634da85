"""Runs modules as `python -m` does, each in a fork of one process that has read the libraries.

Most of what a step takes is reading pandas, scikit-learn and MLflow. One process reads them, once a
run, and forks for each step; what a step does to memory, threads or modules ends with it. That
process runs nothing itself: OpenMP's threads would not outlive a fork. Steps whose environment
variables differ get an interpreter of their own, for libraries heed some of them only when they are
read; so does every step where the system does not fork well.

This module is read before all others: it imports nothing but the standard library.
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
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, Protocol

PATIENT_THREADS: Final = ("OMP_WAIT_POLICY", "passive")
"""OpenMP threads that wait give their core away. Those that spin, the default of libgomp, stall one
another as soon as anything else runs: on two busy cores a fit took 121 s in place of 1.3 s.

Source: OpenMP 5.2, 21.7 OMP_WAIT_POLICY
"""
_VARIABLES: Final = {"_KFP_RUNTIME": "true", **dict([PATIENT_THREADS])}
"""What Kubeflow sets for a component, so that it reads no compiler, and what our steps want."""
LIBRARIES: Final = (
    "kfp.dsl.executor",
    "sklearn.ensemble",
    "sluice_components.train.stage",
    "sluice_components.evaluate.stage",
    "mlflow.sklearn",
    "mlflow.store.tracking.sqlalchemy_store",
    "mlflow.store.model_registry.sqlalchemy_store",
    "sluice_components.compile.stage",
    "sluice_components.package.stage",
    "sluice_components.register.stage",
)
"""What the steps need that run whenever a parameter has changed."""
SHARED_LIBRARIES: Final = (
    "kfp.dsl.executor",
    "sklearn.ensemble",
    "sluice_components.hints",
    "sluice_components.project.load",
)
"""What a program that trains needs itself, besides its steps."""
_CODE_BYTES: Final = 16
"""Room for an exit status in digits."""


class Process(Protocol):
    """A module that runs."""

    def wait(self) -> int:
        """Its exit status when it has ended; a signal that ended it counts below zero."""
        ...


class ModuleRunner:
    """Where modules are run; `start_module_runner` makes one."""

    def __init__(self, server: socket.socket | None, variables: Mapping[str, str]) -> None:
        """Ask the server at the other end of the socket, if there is one."""
        self._server = server
        self._variables = variables
        self._asked = threading.Lock()
        self._is_ready = False

    def run(
        self,
        command: Sequence[str],
        show: Callable[[str], object],
        variables: Mapping[str, str] | None = None,
    ) -> int:
        """Run a module to its end, and show each line that it prints; its exit status.

        Args:
            command: Name and arguments of the module.
            show: Takes a line with its end.
            variables: Environment variables besides ours.
        """
        reader, writer = os.pipe()
        with os.fdopen(reader, encoding="utf-8", errors="replace") as lines:
            try:
                process = self.start(command, writer, variables)
            finally:
                os.close(writer)
            for line in lines:
                show(line)
            return process.wait()

    def start(
        self, command: Sequence[str], output: int, variables: Mapping[str, str] | None = None
    ) -> Process:
        """Start a module that prints to a file descriptor."""
        wanted, present = variables or {}, _collect_variables()
        if self._server is not None and wanted.items() <= self._variables.items():
            with contextlib.suppress(ConnectionError), self._asked:
                self._is_ready = self._is_ready or bool(self._server.recv(1))
                if self._is_ready:
                    return _ForkedProcess(self._server, [command, present], output)
        return subprocess.Popen(
            [sys.executable, "-m", *command],
            env={**present, **wanted},
            stdout=output,
            stderr=output,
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
        return int(status) if status else -signal.SIGKILL  # ended together with the server


def _collect_variables() -> dict[str, str]:
    """The environment of a module; what this process has set since the start holds too."""
    return {"MLFLOW_DISABLE_TELEMETRY": "true", **os.environ, **_VARIABLES}


@contextlib.contextmanager
def start_module_runner(libraries: Sequence[str] = LIBRARIES) -> Iterator[ModuleRunner]:
    """Start reading the libraries, beside whatever is done next."""
    variables = _collect_variables()
    if sys.platform != "linux":  # libraries of macOS do not bear a fork, Windows has none
        yield ModuleRunner(None, variables)
        return
    ours, theirs = socket.socketpair()
    with ours:
        command = [sys.executable, "-m", __name__, str(theirs.fileno()), *libraries]
        quiet = subprocess.DEVNULL
        with theirs:
            server = subprocess.Popen(
                command, env=variables, pass_fds=[theirs.fileno()], stdout=quiet, stderr=quiet
            )
        try:
            yield ModuleRunner(ours, variables)
        finally:
            ours.close()
            server.terminate()
            server.wait()


@contextlib.contextmanager
def fork_module_runner(
    shared: Sequence[str] = SHARED_LIBRARIES, libraries: Sequence[str] = LIBRARIES
) -> Iterator[ModuleRunner]:
    """Read what this program shares with its steps, and fork the process that runs them.

    So that is read once for both, where `start_module_runner` would read it twice. For programs
    that have done nothing else before; for any other, that function is called.
    """
    if not _is_fresh():
        with start_module_runner(libraries) as runner:
            import_kfp_without_client()
            yield runner
        return
    variables = _collect_variables()
    os.environ.update([PATIENT_THREADS])  # heeded when a library that has them is read
    import_kfp_without_client()
    _read(shared)
    ours, theirs = socket.socketpair()
    with ours:
        with theirs:
            server = multiprocessing.get_context("fork").Process(
                target=_serve_in_fork, args=(theirs, ours, variables, libraries)
            )
            server.start()
        try:
            yield ModuleRunner(ours, variables)
        finally:
            ours.close()
            server.terminate()
            server.join()


def _is_fresh() -> bool:
    """Whether nothing has begun in this process that a fork would break off."""
    threads = Path("/proc/self/task")  # also those that Python does not know
    return (
        sys.platform == "linux"
        and "numpy" not in sys.modules
        and threads.is_dir()
        and len([*threads.iterdir()]) == 1
    )


def import_kfp_without_client() -> None:
    """Read Kubeflow's packages without its client, and so without the whole API of Kubernetes.

    For programs of our own that talk to no Kubeflow: here `kfp.Client` stays unknown.
    """
    os.environ["_KFP_RUNTIME"] = "true"
    try:
        importlib.import_module("kfp")
    finally:
        del os.environ["_KFP_RUNTIME"]


def _serve(control: socket.socket) -> tuple[int, int] | None:
    """Fork for each request. In the fork: where the request is read, and where output goes."""
    children: dict[int, int] = {}
    woken, waker = socket.socketpair()
    waker.setblocking(False)  # noqa: FBT003 - takes no keyword
    signal.set_wakeup_fd(waker.fileno())
    signal.signal(signal.SIGCHLD, lambda *_: None)
    while True:
        ready, _, _ = select.select([control, woken], [], [])
        if woken in ready:
            woken.recv(_CODE_BYTES)
            _report_ended(children)
            continue
        _, files, _, _ = socket.recv_fds(control, 1, 2)
        if not files:  # whoever asked has ended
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


def _report_ended(children: dict[int, int]) -> None:
    for child in list(children):
        ended, status = os.waitpid(child, os.WNOHANG)
        if ended:
            with socket.socket(fileno=children.pop(child)) as channel, contextlib.suppress(OSError):
                channel.sendall(str(os.waitstatus_to_exitcode(status)).encode())


def _run_request(channel: int, output: int) -> None:
    """In the fork: be what `python -m` would be."""
    signal.set_wakeup_fd(-1)
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    for stream in (sys.stdout, sys.stderr):
        os.dup2(output, stream.fileno())
    os.close(output)
    with socket.socket(fileno=channel) as request, request.makefile("rb") as text:
        sys.argv, variables = json.load(text)
    os.environ.clear()
    os.environ.update(variables)
    if (numpy := sys.modules.get("numpy")) is not None:
        numpy.random.seed()  # else all forks draw the same numbers
    runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)


def _read(libraries: Sequence[str]) -> None:
    for name in libraries:
        with contextlib.suppress(Exception):  # the step that needs it says what is wrong
            importlib.import_module(name)


def _serve_in_fork(
    control: socket.socket,
    other_end: socket.socket,
    variables: Mapping[str, str],
    libraries: Sequence[str],
) -> None:
    """In the fork of a program: be what `python -m` of this module would be."""
    other_end.close()
    os.environ.update(variables)
    sys.path[0] = str(Path.cwd())
    with Path(os.devnull).open("w", encoding="utf-8") as quiet:
        for stream in (sys.stdout, sys.stderr):
            os.dup2(quiet.fileno(), stream.fileno())
    try:
        _read_and_serve(control, libraries)
    finally:
        atexit._run_exitfuncs()  # noqa: SLF001 - multiprocessing leaves them out


def _read_and_serve(control: socket.socket, libraries: Sequence[str]) -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C is for the steps
    _read(libraries)
    if threading.active_count() > 1:
        return  # a lock that another thread holds would be held for ever in a fork
    gc.freeze()  # a collection would copy all that forks share
    control.sendall(b".")
    if (request := _serve(control)) is not None:
        control.close()
        _run_request(*request)


if __name__ == "__main__":
    _read_and_serve(socket.socket(fileno=int(sys.argv[1])), sys.argv[2:])
