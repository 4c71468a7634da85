"""Assign each test to exactly one tier: `fast`, `integration` or `e2e`.

The folder decides, unless the test has the marker `integration` or `slow`. `--tier` selects one
tier and does not import the folders of the others.
"""

from collections.abc import Generator
from functools import cache
from pathlib import Path
from typing import Any

import pytest

from support.house import ROOT

FOLDERS = {
    "e2e": ("e2e", "images"),
    "integration": (
        "apiserver",
        "browser",
        "charts",
        "contracts/doctor",
        "contracts/engine",
        "contracts/evidence",
        "contracts/gateway",
        "contracts/local_mode",
        "contracts/registry",
        "contracts/seldon",
        "contracts/serving",
        "contracts/spark",
        "contracts/streams",
    ),
}
"""The folders of `tests` in which every test belongs to a slower tier."""

_running: list[pytest.Item] = []


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--tier", choices=("fast", "integration", "e2e"), help="run only this tier")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    tier = _find_tier_of_folder(collection_path)
    return True if tier and config.option.tier not in {None, tier} else None


def pytest_itemcollected(item: pytest.Item) -> None:
    if tier := _find_tier_of_folder(item.path):
        item.add_marker(tier)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if wanted := config.option.tier:
        config.hook.pytest_deselected(items=[item for item in items if find_tier(item) != wanted])
        items[:] = [item for item in items if find_tier(item) == wanted]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None]:
    _running.append(item)
    try:
        return (yield)
    finally:
        _running.pop()


def integration(*values: object) -> Any:
    """Return a parameter set of a test or fixture that runs in the integration tier."""
    return pytest.param(*values, marks=pytest.mark.integration)


def require_integration(program: str) -> None:
    """Fail a fast or `slow` test, which must pass on a machine that has only Python."""
    if _running and not any(map(_running[-1].get_closest_marker, ("integration", "e2e"))):
        pytest.fail(f"This test needs {program}. Mark it with `pytest.mark.integration`.")


def find_tier(item: pytest.Item) -> str:
    markers = {marker.name for marker in item.iter_markers()}
    if "e2e" in markers:
        return "e2e"
    return "integration" if markers & {"integration", "slow"} else "fast"


@cache
def _find_tier_of_folder(path: Path) -> str | None:
    for tier, folders in FOLDERS.items():
        if any(path.is_relative_to(ROOT / "tests" / folder) for folder in folders):
            return tier
    return None
