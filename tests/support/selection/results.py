"""Compares the tests that ran in CI with the guarantees and the variants."""

from collections.abc import Collection, Iterator, Mapping
from pathlib import Path

from support.selection.catalog import Catalog, matches


def read_outcomes(file: Path, *, with_fast: bool = True) -> dict[str, str]:
    """Return the outcome of each test in the file that `plugin.py` writes."""
    lines = (line.split(" ", 2) for line in file.read_text(encoding="utf-8").splitlines())
    return {test: outcome for outcome, speed, test in lines if with_fast or speed != "fast"}


def list_unproven(catalog: Catalog, outcomes: Mapping[str, str]) -> Iterator[str]:
    """Yield a line for each test of a guarantee that failed, was skipped or did not run."""
    for guarantee, patterns in catalog.guarantees.items():
        for pattern in patterns:
            found = {outcome for test, outcome in outcomes.items() if matches(pattern, test)}
            if found != {"passed"}:
                problem = ", ".join(sorted(found - {"passed"})) or "did not run"
                yield f"NOT PROVEN: {guarantee}: {pattern} {problem}"


def list_omitted(
    catalog: Catalog, outcomes: Mapping[str, str], affected: Collection[str]
) -> Iterator[str]:
    """Yield a line for each variant that did not run completely. Pass no fast tests."""
    variants = [(catalog.find_variant(test), outcome) for test, outcome in outcomes.items()]
    for variant in catalog.seconds:
        found = {outcome for owner, outcome in variants if owner == variant}
        if not found or "late" in found:
            extent = "in part" if found - {"late"} else "omitted"
            yield f"{extent}{', affected' if variant in affected else ''}: {variant}"
