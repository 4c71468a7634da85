"""Runs `sluice console` as its own process, and reads its CPU time."""

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import httpx


@contextmanager
def run_console(options: list[str]) -> Iterator[tuple[httpx.Client, int]]:
    """Start `sluice console`, and yield a client that is logged in, and the process ID."""
    command = [str(Path(sys.executable).with_name("sluice")), "console", "--port", "0", *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
        try:
            assert process.stdout is not None
            address = process.stdout.readline().decode().strip()
            base = address.partition("/?")[0]
            with httpx.Client(base_url=base, timeout=60, trust_env=False) as client:
                client.get(address)
                yield client, process.pid
        finally:
            process.terminate()


def read_cpu(pid: int) -> float:
    """Return the CPU seconds that a process has used."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
