"""A real Valkey on loopback, with a password."""

import functools
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import quote

import redis

from support.eventually import eventually
from support.serving.process import free_ports
from support.tiers import require_integration

TOOL = Path(__file__).resolve().parents[3] / "tools" / "valkey.sh"
PASSWORD = "s3cret/@#"


@functools.cache
def find_program() -> str:
    """Return the path of the server, which is installed if it is missing."""
    require_integration("Valkey")
    done = subprocess.run(["sh", str(TOOL)], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


@dataclass(kw_only=True)
class ValkeyServer:
    """One server that can be killed and restarted. It stores nothing on disk."""

    folder: Path
    flags: tuple[str, ...] = ()
    port: int = field(default_factory=lambda: free_ports(1)[0])
    process: subprocess.Popen[bytes] | None = None

    @property
    def url(self) -> str:
        return f"valkey://:{quote(PASSWORD, safe='')}@127.0.0.1:{self.port}"

    def call(self, *command: str) -> Any:
        """Run a command as an administrator would."""
        with redis.Redis.from_url(self.url.replace("valkey", "redis", 1), protocol=2) as client:
            return client.execute_command(*command)

    def start(self) -> None:
        """Start it, and wait until it responds."""
        options = ["--bind", "127.0.0.1", "--port", str(self.port), "--requirepass", PASSWORD]
        files = ["--dir", str(self.folder), "--logfile", "valkey.log", "--save", ""]
        leash = ["setpriv", "--pdeathsig", "KILL"]
        self.process = subprocess.Popen([*leash, find_program(), *options, *files, *self.flags])
        eventually(self._responds, 30, every=0.02)

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()

    def _responds(self) -> bool:
        try:
            return bool(self.call("PING"))
        except redis.ConnectionError as error:
            raise AssertionError(f"{error}; see {self.folder}/valkey.log") from error


@contextmanager
def run_valkey(folder: Path, *flags: str) -> Iterator[ValkeyServer]:
    """Run a server until the block ends."""
    server = ValkeyServer(folder=folder, flags=flags)
    try:
        server.start()
        yield server
    finally:
        server.kill()
