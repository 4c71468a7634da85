"""Runs the commands of the `sluice` program under test."""

import json
import os
import subprocess
import tempfile
from pathlib import Path
from queue import SimpleQueue
from typing import Final

_ENVIRONMENT: Final = {
    "OMP_NUM_THREADS": "1",
    "OPENBLAS_NUM_THREADS": "1",
    "MLFLOW_DISABLE_TELEMETRY": "true",
    "PYTHONSAFEPATH": "1",
}
FORK_SERVERS: Final = 2


class CommandError(Exception):
    """A `sluice` command failed."""


class Program:
    """The `sluice` of one virtual environment. Its fork servers end with this process."""

    def __init__(self, path: Path) -> None:
        """Start the fork servers, at a lower priority than the model servers will have."""
        self.path = path
        self._idle: SimpleQueue[subprocess.Popen[str]] = SimpleQueue()
        script = Path(__file__).with_name("fork_server.py")
        for _ in range(FORK_SERVERS):
            server = subprocess.Popen(
                ["nice", "-n", "2", path.with_name("python"), script],
                env=os.environ | _ENVIRONMENT,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
            )
            self._idle.put(server)

    def run(self, folder: Path, *arguments: str | Path) -> str:
        """Run a command in a fork, and return its output."""
        server = self._idle.get()
        assert server.stdin
        assert server.stdout
        try:
            with tempfile.TemporaryDirectory() as scratch:
                stdout, stderr = Path(scratch, "stdout"), Path(scratch, "stderr")
                request = [str(one) for one in (folder, stdout, stderr, *arguments)]
                print(json.dumps(request), file=server.stdin, flush=True)
                code = int(server.stdout.readline())
                return _check(arguments, code, stdout.read_text(), stderr.read_text())
        finally:
            self._idle.put(server)

    def run_fresh(self, folder: Path, *arguments: str | Path) -> str:
        """Run a command in a new process, and return its output."""
        done = subprocess.run(
            [self.path, *arguments],
            cwd=folder,
            env=os.environ | _ENVIRONMENT,
            capture_output=True,
            text=True,
            check=False,
        )
        return _check(arguments, done.returncode, done.stdout, done.stderr)


def _check(arguments: tuple[str | Path, ...], code: int, stdout: str, stderr: str) -> str:
    if code:
        raise CommandError(f"sluice {arguments[0]}: {stderr or stdout}".strip())
    return stdout
