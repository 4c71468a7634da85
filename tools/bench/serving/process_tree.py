"""A server with all of its processes, whose CPU time and memory can be measured on Linux."""

import json
import socket
import time
from collections import Counter
from contextlib import closing, suppress
from http.client import HTTPConnection
from pathlib import Path
from typing import Any, Self

import psutil
from sluice_operator.backend.local.free_ports import LOOPBACK, PortPool

START_SECONDS = 300


class ProcessTree:
    """Runs a command that takes `--port` or listens on `port`, during a `with` block."""

    def __init__(self, *command: object, path: str = "/{}", port: int = 0) -> None:
        """`path` is the prediction endpoint, with a placeholder for the model."""
        self.port, self._path = port or PortPool().acquire(), path
        self.idle = 0.0
        """The share of a core that it uses without requests, which `send` subtracts."""
        self._log = Path(f"{self.port}.log")
        with self._log.open("w") as log:
            option = () if port else ("--port", str(self.port))
            self._process = psutil.Popen([*map(str, command), *option], stdout=log, stderr=log)

    def __enter__(self) -> Self:
        deadline = time.monotonic() + START_SECONDS
        while self._process.poll() is None and time.monotonic() < deadline:
            with suppress(OSError), socket.create_connection((LOOPBACK, self.port)):
                return self
            time.sleep(0.1)
        self.__exit__()
        raise SystemExit(f"a server did not start:\n{self._log.read_text()[-2000:]}")

    def __exit__(self, *_: object) -> None:
        with suppress(psutil.Error):
            processes = self._list_processes()
            self._process.terminate()
            for left in psutil.wait_procs(processes, timeout=20)[1]:
                left.kill()

    def read_mebibytes(self) -> float:
        """Return the proportional set size, in which shared pages count once."""
        return sum(one.memory_full_info().pss for one in self._list_processes()) / 2**20

    def read_peak_mebibytes(self) -> float:
        """Return the highest resident set size of the first process so far."""
        status = Path(f"/proc/{self._process.pid}/status").read_text()
        return int(status.partition("VmHWM:")[2].split()[0]) / 2**10

    def measure_rate(self, seconds: float) -> float:
        """Return the share of a core that it uses during the next seconds."""
        before, began = self.read_cpu_seconds(), time.monotonic()
        time.sleep(seconds)
        return (self.read_cpu_seconds() - before) / (time.monotonic() - began)

    def send(self, model: str, bodies: list[bytes]) -> tuple[float, Any]:
        """Return the CPU seconds per request until the server is quiet, and the last response."""
        before, began = self.read_cpu_seconds(), time.monotonic()
        with closing(HTTPConnection(LOOPBACK, self.port, 60)) as connection:
            for body in bodies:
                connection.request(
                    "POST", self._path.format(model), body, {"content-type": "application/json"}
                )
                response = connection.getresponse()
                text = response.read()
                if response.status != 200:
                    raise SystemExit(f"HTTP {response.status}: {text[:300]!r}")
        for _ in range(8):  # Sluice records and summarizes up to a second later
            if self.measure_rate(1.1 if self._path.startswith("/v2") else 0.05) < self.idle + 0.05:
                break
        used = self.read_cpu_seconds() - before - self.idle * (time.monotonic() - began)
        return used / len(bodies), json.loads(text)

    def read_cpu_by_part(self) -> Counter[str]:
        """Return the CPU seconds of the processes of `sluice up`, with servers in two parts."""
        seconds: Any = Counter()
        for one in self._list_processes():
            used = _read_clock(one.pid)
            if "sluice_serving.launcher" in one.cmdline():
                loop = int(Path(f"/proc/{one.pid}/schedstat").read_text().split()[0]) / 1e9
                seconds.update({"event loop": loop, "other threads": used - loop})
            else:
                seconds["Envoy" if "envoy" in one.name() else "controller"] += used
        return Counter(seconds)

    def _list_processes(self) -> list[psutil.Process]:
        return [self._process, *self._process.children(recursive=True)]

    def read_cpu_seconds(self) -> float:
        """Return the CPU time of all processes."""
        return sum(_read_clock(one.pid) for one in self._list_processes())


def _read_clock(pid: int) -> float:
    """Read a process's CPU clock, whose ID is what `clock_getcpuclockid` returns."""
    return time.clock_gettime((~pid << 3) | 2)
