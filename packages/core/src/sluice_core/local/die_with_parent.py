"""Starts a program that dies with its parent: `die_with_parent.py METHOD NUMBER PROGRAM ...`.

| METHOD | NUMBER | What kills the program |
| --- | --- | --- |
| `signal` | the parent's process ID | the Linux kernel |
| `pipe` | a pipe whose other end only the parent holds | a watchdog in its process group |
| `record` | a locked file, to which the process ID is written | nothing; a later parent adopts it |

This is a separate program instead of a hook between fork and exec, because the parent has threads.
A hook would run with whatever locks they held at the fork.

Source: prctl(2), PR_SET_PDEATHSIG: kept over execve, sent when the *thread* that forked ends.
"""

import ctypes
import os
import resource
import signal
import sys
from contextlib import suppress

PR_SET_PDEATHSIG = 1
OPEN_FILES = 10_240
"""macOS allows only 256 by default, which a gateway exceeds under load. This is its `OPEN_MAX`."""
WATCHDOG = ("/bin/sh", "-c", "read line; kill -s KILL 0", "sluice-watchdog")
"""Kills its process group at the end of its input."""


def request_death_signal(parent: int) -> None:
    """Have the kernel kill this process when the parent exits."""
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL) != 0:
        sys.exit(f"prctl: {os.strerror(ctypes.get_errno())}")
    if os.getppid() != parent:
        sys.exit("the parent process exited before this program could start")


def start_watchdog(pipe: int) -> None:
    """Start a process that kills this process group when the other end of the pipe is closed."""
    before = signal.signal(signal.SIGTERM, signal.SIG_IGN)  # so it outlasts a graceful shutdown
    os.posix_spawn(WATCHDOG[0], WATCHDOG, {}, file_actions=[(os.POSIX_SPAWN_DUP2, pipe, 0)])
    signal.signal(signal.SIGTERM, before)
    os.close(pipe)


def write_record(record: int) -> None:
    """Write the process ID. The file stays open, and thus locked, until the program exits."""
    os.pwrite(record, b"%d" % os.getpid(), 0)


def raise_file_limit() -> None:
    """Raise the limit on open files to `OPEN_FILES`, as far as the hard limit allows."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = OPEN_FILES if hard == resource.RLIM_INFINITY else min(OPEN_FILES, hard)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        with suppress(ValueError, OSError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))


def main(method: str, number: str, *command: str) -> None:
    """Tie this process to its parent, and execute the command."""
    methods = {"signal": request_death_signal, "pipe": start_watchdog, "record": write_record}
    methods[method](int(number))
    raise_file_limit()
    try:
        os.execv(command[0], command)  # noqa: S606 - executing the command is the purpose
    except OSError as error:
        sys.exit(
            f"StartError: {command[0]}: {error.strerror}; check that it is installed (make init)"
        )


if __name__ == "__main__":
    main(*sys.argv[1:])
