"""Omit or select the variants, and append the outcome of each test to `$TEST_RESULTS`."""

import os
from collections.abc import Generator
from pathlib import Path

import pytest

from support.selection.catalog import Catalog, find_path
from support.selection.plan import list_share
from support.tiers import find_tier

# removed from the environment, so that neither xdist workers nor nested test runs write to it
_RESULTS = os.environ.pop("TEST_RESULTS", "")
_CATALOG = pytest.StashKey[Catalog]()
_OMITTED = pytest.StashKey[bool]()
_deselected: list[str] = []


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--no-variants", action="store_true", help="omit tests/variants.toml")
    parser.addoption("--share", type=int, metavar="N", help="with --no-variants: keep this share")
    parser.addoption("--variants", metavar="'PATTERN...'", help="run only these, in this order")


def pytest_configure(config: pytest.Config) -> None:
    if not (config.option.variants or config.option.no_variants):
        return
    catalog = config.stash[_CATALOG] = Catalog.read(config.rootpath)
    if wanted := (config.option.variants or "").split():
        if unknown := [one for one in wanted if one not in catalog.seconds]:
            raise pytest.UsageError(f"{unknown[0]} is not in tests/variants.toml")
        config.args = [str(config.rootpath / find_path(one)) for one in wanted]


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if catalog := config.stash.get(_CATALOG, None):
        wanted = (config.option.variants or "").split() or [None]
        variants = {
            one: None if _is_fast(one) else catalog.find_variant(one.nodeid) for one in items
        }
        if config.option.share is not None:
            share = list_share(catalog, config.option.share)
            variants |= {item: None for item in items if variants[item] in share}
        omitted = [item for item in items if variants[item] not in wanted]
        config.hook.pytest_deselected(items=omitted)
        config.stash[_OMITTED] = bool(omitted)
        items[:] = [item for one in wanted for item in items if variants[item] == one]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, object]:
    report = yield
    report.is_fast = _is_fast(item)
    return report


def _is_fast(item: pytest.Item) -> bool:
    """The first tier always runs completely, so its tests belong to no variant."""
    return find_tier(item) == "fast"


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    if _RESULTS and (report.when == "call" or not report.passed):
        with Path(_RESULTS).open("a", encoding="utf-8") as results:
            speed = "fast" if getattr(report, "is_fast", False) else "slow"
            results.write(f"{report.outcome} {speed} {report.nodeid}\n")


def pytest_deselected(items: list[pytest.Item]) -> None:
    _deselected.extend(item.nodeid for item in items)


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(node: object) -> None:
    _deselected.extend(getattr(node, "workeroutput", {}).get("deselected", ()))


def pytest_sessionfinish(session: pytest.Session) -> None:
    getattr(session.config, "workeroutput", {})["deselected"] = _deselected
    if _RESULTS:
        with Path(_RESULTS).open("a", encoding="utf-8") as results:
            results.writelines(f"deselected - {one}\n" for one in set(_deselected))
    is_empty = session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED
    if is_empty and session.config.option.no_variants and session.config.stash.get(_OMITTED, False):
        session.exitstatus = pytest.ExitCode.OK
