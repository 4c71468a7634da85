"""Run `client.py SOCKET ARGUMENT...` like `python ARGUMENT...`, but in a fork of the fork server.

The fork gets the environment, working directory and standard streams of this process. This process
forwards SIGINT and SIGTERM to the fork and ends with its status. The fork never outlives it.
"""

import contextlib
import marshal
import os
import signal
import socket
import sys

FORWARDED = (signal.SIGINT, signal.SIGTERM)


def run_in_fork(address: str, arguments: list[str]) -> int:
    """Return the exit status of the fork, which is negative if a signal ended it."""
    lifeline, _held_until_exit = os.pipe()
    with socket.socket(socket.AF_UNIX) as server, server.makefile("rb") as replies:
        server.connect(address)
        socket.send_fds(server, [b"."], [0, 1, 2, lifeline])
        server.sendall(marshal.dumps((arguments, dict(os.environ), os.getcwd())))  # noqa: PTH109
        server.shutdown(socket.SHUT_WR)
        pid = int(replies.readline())

        def forward(number: int, _frame: object) -> None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

        for number in FORWARDED:
            signal.signal(number, forward)
        return int(replies.readline())


if __name__ == "__main__":
    status = run_in_fork(sys.argv[1], sys.argv[2:])
    if status < 0:
        if status != -signal.SIGKILL:
            signal.signal(-status, signal.SIG_DFL)
        signal.raise_signal(-status)
    sys.exit(status)
