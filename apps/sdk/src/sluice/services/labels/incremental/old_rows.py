"""Infers from counts and checksums whether rows that are too old to be recognized are new."""

from collections.abc import Sequence

from sluice.services.labels.incremental.progress import NO_RANK, OldRows, Part, find_top_rank
from sluice.services.labels.incremental.staging import Changes, StagedRows, Tally


def mark_old_rows(staged: StagedRows, changes: Changes, before: list[Part], floor: float) -> None:
    """Set `old_rows` of the changed parts. Rows below the rank `floor` are not remembered."""
    if floor == NO_RANK:
        return
    top_rank = find_top_rank(changes.parts)
    tallies = staged.tally(min(floor, top_rank), find_top_rank(before))
    for numbers, replaced in changes.replacements:
        found = [tallies[at] for at in numbers if at in tallies]
        inferred = _infer(found, replaced, is_refilled=top_rank < floor)
        old_rows = max([inferred, *(one.old_rows for one in replaced)])
        for at in numbers:
            changes.parts[at].old_rows = old_rows


def _infer(found: Sequence[Tally], replaced: Sequence[Part], *, is_refilled: bool) -> OldRows:
    checksums = sum(one.checksum for one in found), sum(one.old_checksum for one in found)
    if sum(one.checksum for one in replaced) in checksums:
        return OldRows.REPEATED
    rows, rank = sum(one.rows for one in replaced), find_top_rank(replaced)
    if sum(one.old_rows for one in found) > rows or any(one.rank > rank for one in found):
        return OldRows.SOME_NEW
    is_deletion = sum(one.rows for one in found) < rows and not is_refilled
    return OldRows.REPEATED if is_deletion else OldRows.MAYBE_NEW
