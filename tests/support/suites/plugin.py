"""Omit the suites in `$OMITTED_SUITES`, or run those in `--suites` and record each pass."""

import os
from collections.abc import Callable

import pytest

from support.suites.catalog import LOCK, Suite, read_lock, read_suites, record

_INCOMPATIBLE_OPTIONS = (
    *("file_or_dir", "keyword", "markexpr", "deselect", "ignore", "ignore_glob", "tier"),
    *("lf", "stepwise", "rewrite", "update_snapshots"),
)
"""Options that omit tests, or with which an assertion cannot fail."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--suites", metavar="'NAME...'", help=f"run these suites and update {LOCK}")


def pytest_configure(config: pytest.Config) -> None:
    if names := config.option.suites:
        config.pluginmanager.register(Recorder(config, _find_suites(config, names)))
    elif names := os.environ.get("OMITTED_SUITES"):
        config.pluginmanager.register(Omitter(_find_suites(config, names)))


class Omitter:
    """Deselects the tests of suites."""

    def __init__(self, suites: dict[str, Suite]) -> None:
        self._suites = suites
        self._has_omitted = False

    def pytest_collection_modifyitems(self, config: pytest.Config, items: list) -> None:
        self._has_omitted = _deselect(config, items, lambda one: _find_names(self._suites, one))

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if self._has_omitted and session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
            session.exitstatus = pytest.ExitCode.OK

    def pytest_report_header(self) -> str:
        return f"omitted suites: {', '.join(self._suites)}"


class Recorder:
    """Selects all tests of suites, and records the suites in which every test has passed."""

    def __init__(self, config: pytest.Config, suites: dict[str, Suite]) -> None:
        if any(getattr(config.option, name, None) for name in _INCOMPATIBLE_OPTIONS):
            raise pytest.UsageError("--suites checks whole suites; remove the other selection")
        config.args = [str(config.rootpath / path) for one in suites.values() for path in one.paths]
        read_lock(config.rootpath)  # report a damaged file before the tests run
        self._suites = suites
        self._is_worker = hasattr(config, "workerinput")
        # taken first, so that a file that is edited during the run does not count as tested
        self._digests = {} if self._is_worker else {k: one.digest() for k, one in suites.items()}
        self._selected: set[str] = set()
        self._passed: set[str] = set()
        self._failed_suites: set[str] = set()

    def pytest_collection_modifyitems(self, config: pytest.Config, items: list) -> None:
        _deselect(config, items, lambda one: not _find_names(self._suites, one))
        self._selected.update(item.nodeid for item in items)

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_node_collection_finished(self, ids: list[str]) -> None:
        self._selected.update(ids)

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if not report.passed:
            self._failed_suites |= self._suites.keys()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            self._failed_suites |= _find_names(self._suites, report.nodeid)
        elif report.passed and report.when == "call":
            self._passed.add(report.nodeid)

    def pytest_terminal_summary(
        self, terminalreporter: pytest.TerminalReporter, config: pytest.Config
    ) -> None:
        if self._is_worker:
            return
        passed = {name: self._digests[name] for name in self._suites if self._has_passed(name)}
        record(config.rootpath, passed | dict.fromkeys(self._failed_suites))
        terminalreporter.write_sep("=", f"suites: commit {LOCK}")
        for name in self._suites:
            terminalreporter.write_line(f"{name}: {'passed' if name in passed else 'NOT PASSED'}")

    def _has_passed(self, name: str) -> bool:
        tests = set(filter(self._suites[name].contains, self._selected))
        return bool(tests) and tests <= self._passed and name not in self._failed_suites


def _find_suites(config: pytest.Config, names: str) -> dict[str, Suite]:
    suites = read_suites(config.rootpath)
    if unknown := set(names.split()) - suites.keys():
        raise pytest.UsageError(f"no suite {min(unknown)}; choose from {', '.join(suites)}")
    return {name: suites[name] for name in names.split()}


def _find_names(suites: dict[str, Suite], node_id: str) -> set[str]:
    return {name for name, suite in suites.items() if suite.contains(node_id)}


def _deselect(config: pytest.Config, items: list, is_unwanted: Callable[[str], object]) -> bool:
    unwanted = [item for item in items if is_unwanted(item.nodeid)]
    config.hook.pytest_deselected(items=unwanted)
    items[:] = [item for item in items if not is_unwanted(item.nodeid)]
    return bool(unwanted)
