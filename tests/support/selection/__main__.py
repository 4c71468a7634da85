"""Choose the variants for a run, or report what a run has proven and omitted."""

import argparse
import os
import sys
from pathlib import Path

from support.house import ROOT
from support.selection.catalog import Catalog
from support.selection.plan import choose, find_affected, find_base, git, list_changes
from support.selection.results import list_omitted, list_unproven, read_outcomes


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--base", default=os.environ.get("CI_BASE"), help="commit to compare with")
    parser.add_argument("--seconds", type=float, help="fill this time; default: all affected")
    parser.add_argument("--report", type=Path, help="check this file of $TEST_RESULTS instead")
    given = parser.parse_args()
    catalog, base = Catalog.read(ROOT), given.base or find_base(ROOT)
    affected = find_affected(ROOT, catalog, list_changes(ROOT, base))
    if given.report:
        return report(catalog, given.report, affected, base)
    chosen = sorted(affected, key=affected.__getitem__)
    if given.seconds is not None:
        chosen = choose(catalog.seconds, affected, git(ROOT, "rev-parse", "HEAD"), given.seconds)
    sys.stdout.write("".join(f"{one}\n" for one in chosen))
    return 0


def report(catalog: Catalog, file: Path, affected: dict[str, int], base: str) -> int:
    outcomes = read_outcomes(file)
    unproven = list(list_unproven(catalog, outcomes))
    omitted = list(list_omitted(catalog, read_outcomes(file, with_fast=False), affected))
    passed, variants = [*outcomes.values()].count("passed"), len(catalog.seconds)
    summary = (
        f"{passed} tests passed. {variants - len(omitted)} of {variants} variants ran, and the"
        f" changes since {base[:12] or 'the first commit'} affect {len(affected)}."
    )
    verdict = unproven or [f"All {len(catalog.guarantees)} guarantees are proven."]
    sys.stdout.write("".join(f"{line}\n" for line in (*omitted, summary, *verdict)))
    return int(bool(unproven))


sys.exit(main())
