"""`server.py LISTENER LIBRARY...` imports the libraries and then forks once for each client.

It exits when its standard input is closed. It runs in each of our environments, so it imports only
the standard library itself.
"""

import atexit
import contextlib
import ctypes
import fcntl
import gc
import importlib
import marshal
import os
import runpy
import select
import signal
import socket
import sys
import tempfile
import threading
import traceback
from pathlib import Path
from typing import NoReturn

PIDFD_OPEN = 434
"""The number of the system call. Python from conda-forge lacks `os.pidfd_open`."""


def serve(listener: socket.socket) -> socket.socket | None:
    """Return the connection to a client in each fork, and None in the server when it must exit."""
    clients: dict[int, tuple[int, socket.socket]] = {}
    while True:
        ready, _, _ = select.select([0, listener, *clients], [], [])
        if 0 in ready:
            return None
        for pidfd in clients.keys() & ready:
            pid, client = clients.pop(pidfd)
            os.close(pidfd)
            with client:
                reply(client, os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
        if listener not in ready:
            continue
        client, _ = listener.accept()
        if (pid := os.fork()) == 0:
            for pidfd, (_, other) in clients.items():
                os.close(pidfd)
                other.close()
            return client
        clients[ctypes.CDLL(None).syscall(PIDFD_OPEN, pid, 0)] = (pid, client)
        reply(client, pid)


def reply(client: socket.socket, number: int) -> None:
    """Send a process ID or an exit status, unless the client has been killed."""
    with contextlib.suppress(ConnectionError):
        client.sendall(b"%d\n" % number)


def adopt_context(client: socket.socket) -> list[str]:
    """Take over the streams, environment and directory of the client. Return its arguments."""
    os.setsid()
    with client, client.makefile("rb") as request:
        _, (*streams, lifeline), _, _ = socket.recv_fds(client, 1, 4)
        for number, stream in enumerate(streams):
            os.dup2(stream, number)
            os.close(stream)
        die_when_closed(lifeline)
        arguments, environment, directory = marshal.load(request)
    os.chdir(directory)
    os.environ.clear()
    os.environ.update(environment)
    sys.path[:0] = filter(None, environment.get("PYTHONPATH", "").split(os.pathsep))
    tempfile.tempdir = None
    if numpy := sys.modules.get("numpy"):
        numpy.random.seed()
    return list(arguments)


def die_when_closed(pipe: int) -> None:
    """Have the kernel kill this process group as soon as the other end of the pipe is closed."""
    fcntl.fcntl(pipe, fcntl.F_SETOWN, -os.getpid())
    fcntl.fcntl(pipe, fcntl.F_SETSIG, signal.SIGKILL)
    fcntl.fcntl(pipe, fcntl.F_SETFL, os.O_ASYNC)
    if select.select([pipe], [], [], 0)[0]:
        signal.raise_signal(signal.SIGKILL)


def run(arguments: list[str]) -> int:
    """Run `-m MODULE ...` or `SCRIPT ...` like the interpreter, and return the exit status."""
    is_module = arguments[0] == "-m"
    sys.argv = arguments[1:] if is_module else arguments
    if not os.environ.get("PYTHONSAFEPATH"):
        sys.path.insert(0, str(Path.cwd() if is_module else Path(sys.argv[0]).parent))
    try:
        if is_module:
            runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
        else:
            runpy.run_path(sys.argv[0], run_name="__main__")
    except SystemExit as error:
        if isinstance(error.code, int | None):
            return error.code or 0
        sys.stderr.write(f"{error.code}\n")
        return 1
    except BaseException:  # noqa: BLE001 - the interpreter prints any exception
        traceback.print_exc()
        return 1
    return 0


def exit_without_cleanup(status: int) -> NoReturn:
    """Exit without freeing the modules, which would copy all memory shared with the server."""
    threading._shutdown()
    atexit._run_exitfuncs()
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(status)


def main() -> None:
    gc.disable()
    for library in sys.argv[2:]:
        importlib.import_module(library)
    assert threading.active_count() == 1, "a library has started a thread, which a fork would lose"
    gc.freeze()
    gc.enable()
    with socket.socket(fileno=int(sys.argv[1])) as listener:
        client = serve(listener)
    if client:
        exit_without_cleanup(run(adopt_context(client)))
    os._exit(0)


if __name__ == "__main__":
    main()
