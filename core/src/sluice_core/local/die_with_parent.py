"""Starts a program that dies with its parent: `die_with_parent.py PARENT PROGRAM ARGUMENT...`.

This is a separate program instead of a hook between fork and exec, because the parent has threads.
A hook would run with whatever locks they held at the fork.

Source: prctl(2), PR_SET_PDEATHSIG: kept over execve, sent when the *thread* that forked ends.
"""

import ctypes
import os
import signal
import sys

PR_SET_PDEATHSIG = 1


def exec_with_parent_death_signal(parent: int, command: list[str]) -> None:
    """Execute the command, and have the kernel kill it when the parent exits."""
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL) != 0:
        sys.exit(f"prctl: {os.strerror(ctypes.get_errno())}")
    if os.getppid() != parent:
        sys.exit("the parent process exited before this program could start")
    try:
        os.execv(command[0], command)  # noqa: S606 - executing the command is the purpose
    except OSError as error:
        sys.exit(
            f"StartError: {command[0]}: {error.strerror}; check that it is installed (make init)"
        )


if __name__ == "__main__":
    exec_with_parent_death_signal(int(sys.argv[1]), sys.argv[2:])
