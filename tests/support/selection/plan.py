"""Chooses the variants for one run."""

import hashlib
import subprocess
from collections.abc import Mapping
from pathlib import Path

from support.selection.catalog import Catalog, find_path
from support.selection.dependencies import Dependencies

_DAY_SECONDS = 86_400


def choose(
    seconds: Mapping[str, int], distances: Mapping[str, int], seed: str, budget: float
) -> list[str]:
    """Return the variants that fit into a number of seconds, in the order in which to run them.

    The seed's first variant leads, so that large changes cannot starve any variant. The affected
    ones follow, nearest first, and the seed's order fills the remaining time.
    """
    rotation = sorted(seconds, key=lambda one: hashlib.sha256(f"{seed}{one}".encode()).digest())
    affected = sorted((one for one in rotation if one in distances), key=distances.__getitem__)
    chosen = []
    for variant in dict.fromkeys([*rotation[:1], *affected, *rotation]):
        if seconds[variant] <= budget:
            budget -= seconds[variant]
            chosen.append(variant)
    return chosen


def find_affected(root: Path, catalog: Catalog, changed: set[str]) -> dict[str, int]:
    """Return the distance from each affected variant to the nearest changed file."""
    files = _list(root, "ls-files", "--cached", "--others", "--exclude-standard") | changed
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


def git(root: Path, *words: str, check: bool = True) -> str:
    errors = None if check else subprocess.DEVNULL
    done = subprocess.run(
        ["git", *words], cwd=root, stdout=subprocess.PIPE, stderr=errors, text=True, check=check
    )
    return done.stdout.strip()


def _list(root: Path, command: str, *words: str) -> set[str]:
    return set(git(root, command, "-z", *words).split("\0")) - {""}
