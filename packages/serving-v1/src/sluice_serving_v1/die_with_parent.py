"""Makes child processes exit when their parent does.

Seldon's wrapper starts four processes and stops none of them. On SIGTERM the parent exits or hangs,
and the others keep serving. Every forked process therefore sets a parent-death signal.

Source: prctl(2). PR_SET_PDEATHSIG is preserved across execve but not fork, and is sent when the
*thread* that forked exits. PR_SET_CHILD_SUBREAPER reparents orphans to the nearest such ancestor.
"""

import ctypes
import os
import signal
from collections.abc import Callable

PR_SET_PDEATHSIG = 1
PR_SET_CHILD_SUBREAPER = 36
_libc = ctypes.CDLL(None, use_errno=True)


def parent_death_signal(parent: int, how: signal.Signals) -> Callable[[], None]:
    """Return a function that a child calls after fork to be signalled when its parent exits."""

    def request_signal() -> None:
        _libc.prctl(PR_SET_PDEATHSIG, how)
        if os.getppid() != parent:
            os.kill(os.getpid(), how)

    return request_signal


def kill_children_with_parent() -> None:
    """Make all processes forked from now on, at any depth, exit with their parent."""
    parent = os.getpid()

    def remember() -> None:
        nonlocal parent
        parent = os.getpid()

    def request_signal() -> None:
        parent_death_signal(parent, signal.SIGKILL)()

    os.register_at_fork(before=remember, after_in_child=request_signal)


def become_subreaper() -> None:
    """Adopt orphaned descendants, so that this process can wait for them."""
    _libc.prctl(PR_SET_CHILD_SUBREAPER, 1)
