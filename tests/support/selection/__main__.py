"""Choose the variants for a run, or report what a run has proven and omitted."""

import argparse
import os
import sys
from pathlib import Path

from support.house import ROOT
from support.selection.catalog import Catalog
from support.selection.plan import (
    choose,
    find_affected,
    find_base,
    find_turn,
    list_changes,
    list_share,
)
from support.selection.results import list_omitted, list_unproven, read_outcomes


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--base", default=os.environ.get("CI_BASE"), help="commit to compare with")
    parser.add_argument(
        "--turn", type=int, default=os.environ.get("CI_SHARE") or None, help="number of the share"
    )
    task = parser.add_mutually_exclusive_group()
    task.add_argument("--share", nargs="?", const="HEAD", metavar="COMMIT", help="print its share")
    task.add_argument("--seconds", type=float, help="print other affected variants that fit")
    task.add_argument("--number", action="store_true", help="print the number of the share")
    task.add_argument("--report", type=Path, help="check this file of $TEST_RESULTS")
    given = parser.parse_args()
    catalog = Catalog.read(ROOT)
    turn = find_turn(ROOT, given.share or "HEAD") if given.turn is None else given.turn
    share, count = list_share(catalog, turn), len(catalog.shares)
    number = (turn - 1) % count + 1
    if given.number:
        write_lines([str(number)])
        return 0
    if given.share or given.report:
        sys.stderr.write(
            f"Share {number} of {count} has {len(share)} of {len(catalog.seconds)}"
            f" variants, with a cost of {sum(catalog.seconds[one] for one in share)} s.\n"
        )
    if given.share:
        write_lines(sorted(share, key=lambda one: -catalog.seconds[one]))
        return 0
    base = given.base or find_base(ROOT)
    affected = find_affected(ROOT, catalog, list_changes(ROOT, base))
    if given.report:
        return report(catalog, given.report, share, affected, base)
    if given.seconds is None:
        write_lines(sorted(affected, key=affected.__getitem__))
    else:
        write_lines(choose(catalog.seconds, share, affected, given.seconds))
    return 0


def report(
    catalog: Catalog, file: Path, share: list[str], affected: dict[str, int], base: str
) -> int:
    outcomes = read_outcomes(file)
    omitted = list_omitted(catalog, read_outcomes(file, with_fast=False))
    passed, variants = [*outcomes.values()].count("passed"), len(catalog.seconds)
    summary = (
        f"{passed} tests passed. {variants - len(omitted)} of {variants} variants ran, and the"
        f" changes since {base[:12] or 'the first commit'} affect {len(affected)}."
    )
    problems = [
        *list_unproven(catalog, outcomes),
        *(f"NOT RUN: {one}, which is in this run's share" for one in omitted if one in share),
    ]
    write_lines([f"omitted{', affected' if one in affected else ''}: {one}" for one in omitted])
    write_lines([summary, *(problems or [f"All {len(catalog.guarantees)} guarantees are proven."])])
    return int(bool(problems))


def write_lines(lines: list[str]) -> None:
    sys.stdout.writelines(f"{line}\n" for line in lines)


if __name__ == "__main__":
    sys.exit(main())
