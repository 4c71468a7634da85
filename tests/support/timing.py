"""Report where a test run spends its time: the slowest files, tests and fixtures."""

import time
from collections import Counter
from collections.abc import Generator

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--slowest",
        type=int,
        default=0,
        metavar="N",
        help="show the N slowest files, tests and fixtures",
    )


def pytest_configure(config: pytest.Config) -> None:
    if config.option.slowest:
        config.pluginmanager.register(Timer(config.option.slowest))


class Timer:
    """Adds up durations. Workers send those of fixtures along with their test reports."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._unreported: list[tuple[str, float]] = []
        self._seconds = {kind: Counter[str]() for kind in ("files", "tests", "fixtures")}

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
        return report

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._seconds["files"][report.nodeid.partition("::")[0]] += report.duration
        if report.when == "call":
            self._seconds["tests"][report.nodeid] += report.duration
        for name, seconds in getattr(report, "fixture_seconds", ()):
            self._seconds["fixtures"][name] += seconds

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        for kind, seconds in self._seconds.items():
            terminalreporter.write_sep("=", f"slowest {kind}")
            for name, total in seconds.most_common(self._limit):
                terminalreporter.write_line(f"{total:7.1f} s  {name[:160]}")
