"""Starts child processes. By default, none of them reads from the user's terminal."""

import os
import subprocess
from collections.abc import Sequence
from contextlib import suppress
from typing import IO, Any

Command = Sequence[str | os.PathLike[str]]


def run_program(
    command: Command, stdin: str | IO[bytes] = "", **options: Any
) -> subprocess.CompletedProcess[str]:
    """Run a program to its end, and return its exit status and output.

    The options are those of `subprocess.run`, such as `cwd`, `env` and `timeout`.
    """
    options["input" if isinstance(stdin, str) else "stdin"] = stdin
    return subprocess.run(
        command, capture_output=True, encoding="utf-8", errors="replace", check=False, **options
    )


class Child(subprocess.Popen[bytes]):
    """A process that runs beside its parent. The end of a `with` block stops it."""

    def __init__(
        self, command: Command, output: IO[bytes] | int | None = None, **options: Any
    ) -> None:
        """Start a program that writes both streams to `output`, with the options of `Popen`."""
        streams: dict[str, Any] = {"stdin": subprocess.DEVNULL, "stdout": output, "stderr": output}
        super().__init__(command, **streams | options)

    def __exit__(self, *_: object) -> None:  # type: ignore[explicit-override] # needs Python 3.12
        """Stop the process."""
        self.stop()

    def stop(self) -> None:
        """Kill the process, unless it has exited, and release its resources."""
        self.kill()
        self.finish()

    def finish(self) -> None:
        """Close the pipes, and wait until the process exits."""
        for pipe in filter(None, (self.stdin, self.stdout, self.stderr)):
            with suppress(BrokenPipeError):
                pipe.close()
        self.wait()
