"""Report where a test run spends its time: the slowest files, tests and fixtures."""

import os
import time
from collections import Counter
from collections.abc import Generator
from contextlib import suppress
from pathlib import Path

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--slowest",
        type=int,
        default=0,
        metavar="N",
        help="show the N slowest files, tests and fixtures",
    )
    parser.addoption(
        "--times", type=Path, help="with --slowest: append each test's duration and CPU time here"
    )


def pytest_configure(config: pytest.Config) -> None:
    if config.option.slowest:
        table = None if hasattr(config, "workerinput") else config.option.times
        config.pluginmanager.register(Timer(config.option.slowest, table))


def read_cpu_seconds(pid: int | str) -> float:
    """Return the CPU time of a process and of its running and ended descendants, on Linux."""
    seconds = 0.0
    with suppress(OSError):  # the process has just ended
        ticks = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:15]
        seconds += sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")
        for task in Path(f"/proc/{pid}/task").iterdir():
            with suppress(OSError):
                seconds += sum(map(read_cpu_seconds, (task / "children").read_text().split()))
    return seconds


class Timer:
    """Adds up durations. Workers send those of fixtures along with their test reports."""

    def __init__(self, limit: int, table: Path | None) -> None:
        self._table = table
        self._cpu_seconds = 0.0
        self._limit = limit
        self._unreported: list[tuple[str, float]] = []
        self._seconds = {
            kind: Counter[str]() for kind in ("files", "files by CPU", "tests", "fixtures")
        }

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef: pytest.FixtureDef[object]) -> Generator[None]:
        began = time.monotonic()
        try:
            return (yield)
        finally:
            if (seconds := time.monotonic() - began) > 0.001:
                place = fixturedef.baseid or fixturedef.func.__module__
                self._unreported.append((f"{place}::{fixturedef.argname}", seconds))

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        report.fixture_seconds, self._unreported = self._unreported, []
        if report.when == "teardown":
            now = max(read_cpu_seconds(os.getpid()), self._cpu_seconds)
            report.cpu_seconds, self._cpu_seconds = now - self._cpu_seconds, now
        return report

    def pytest_collection_finish(self) -> None:
        self._cpu_seconds = read_cpu_seconds(os.getpid())

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        file, cpu_seconds = report.nodeid.partition("::")[0], getattr(report, "cpu_seconds", 0.0)
        self._seconds["files"][file] += report.duration
        self._seconds["files by CPU"][file] += cpu_seconds
        if self._table:
            with self._table.open("a", encoding="utf-8") as table:
                table.write(
                    f"{report.duration:.3f}\t{cpu_seconds:.2f}\t{report.when}\t{report.nodeid}\n"
                )
        if report.when == "call":
            self._seconds["tests"][report.nodeid] += report.duration
        for name, seconds in getattr(report, "fixture_seconds", ()):
            self._seconds["fixtures"][name] += seconds

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        for kind, seconds in self._seconds.items():
            terminalreporter.write_sep("=", f"slowest {kind}")
            for name, total in seconds.most_common(self._limit):
                terminalreporter.write_line(f"{total:7.1f} s  {name[:160]}")
