"""Chooses the variants for one run."""

import subprocess
from collections.abc import Mapping
from math import ceil
from pathlib import Path

from support.selection.catalog import Catalog, find_path
from support.selection.dependencies import Dependencies

_DAY_SECONDS = 86_400
_ON_NODE = ("tests/e2e/test_backends", "tests/e2e/test_stack", "tests/images/")
"""The node has room for only one of these, so each runs only in its own share."""


def find_turn(root: Path, commit: str = "HEAD") -> int:
    """Return a number that grows by one with each commit. A shallow clone uses the hash instead."""
    if git(root, "rev-parse", "--is-shallow-repository") == "true":
        return int(git(root, "rev-list", "-1", commit), 16)
    return int(git(root, "rev-list", "--count", "--first-parent", commit))


def list_share(catalog: Catalog, turn: int) -> list[str]:
    """Return the variants that a run must execute. Turn 1 has the first share.

    A share with fewer variants than average also gets the cheapest unit tests of the others.
    """
    seconds, shares = catalog.seconds, catalog.shares
    own = shares[(turn - 1) % len(shares)]
    share = [one for one in seconds if next(s for s in shares if one.startswith(tuple(s))) is own]
    spare = (one for one in seconds if one.startswith("tests/unit/") and one not in share)
    lacking = max(ceil(len(seconds) / len(shares)) - len(share), 0)
    return share + sorted(spare, key=seconds.__getitem__)[:lacking]


def choose(
    seconds: Mapping[str, int], share: list[str], distances: Mapping[str, int], budget: float
) -> list[str]:
    """Return the nearest affected variants outside the share that fit into the budget.

    The longest come first, so that no worker is left alone at the end.
    """
    chosen = []
    for variant in sorted(distances, key=distances.__getitem__):
        if variant not in share and not variant.startswith(_ON_NODE) and seconds[variant] <= budget:
            budget -= seconds[variant]
            chosen.append(variant)
    return sorted(chosen, key=lambda one: -seconds[one])


def find_affected(root: Path, catalog: Catalog, changed: set[str]) -> dict[str, int]:
    """Return the distance from each affected variant to the nearest changed file."""
    files = list_files(root) | changed
    graph = Dependencies(root, files, catalog.needs)
    distances = {one: graph.measure(find_path(one), changed) for one in catalog.seconds}
    return {variant: steps for variant, steps in distances.items() if steps is not None}


def find_base(root: Path) -> str:
    """Return where the branch left `origin/main`, or else the last commit of a day earlier."""
    fork = git(root, "merge-base", "HEAD", "origin/main", check=False)
    if fork and fork != git(root, "rev-parse", "HEAD"):
        return fork
    before = int(git(root, "log", "-1", "--format=%ct")) - _DAY_SECONDS
    return git(root, "rev-list", "-1", "--first-parent", f"--before={before}", "HEAD")


def list_changes(root: Path, base: str) -> set[str]:
    """Return the files that differ from a commit. Without one, as in a shallow clone, all do."""
    compared = ("diff", "--name-only", "--no-renames", base) if base else ("ls-files",)
    return _list(root, *compared) | _list(root, "ls-files", "--others", "--exclude-standard")


def list_files(root: Path) -> set[str]:
    return _list(root, "ls-files", "--cached", "--others", "--exclude-standard")


def git(root: Path, *words: str, check: bool = True) -> str:
    errors = None if check else subprocess.DEVNULL
    done = subprocess.run(
        ["git", *words], cwd=root, stdout=subprocess.PIPE, stderr=errors, text=True, check=check
    )
    return done.stdout.strip()


def _list(root: Path, command: str, *words: str) -> set[str]:
    return set(git(root, command, "-z", *words).split("\0")) - {""}
