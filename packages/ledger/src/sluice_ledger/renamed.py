"""Finds labels that seem to use another name for one of a revision's classes."""
# ruff: noqa: S608 - all statements are built from constants

from collections import Counter
from dataclasses import dataclass
from typing import Final

from sluice_ledger.label_parser import describe_renamed
from sluice_ledger.logs import LATE
from sluice_ledger.snapshot import OF_REVISION, Snapshot, Values
from sluice_ledger.sums import find_spelling

_LABELS: Final = 10_000
_LATEST: Final = f"""
SELECT prediction, label, COUNT(*) FROM (
    SELECT prediction, label FROM labelled_answer WHERE {OF_REVISION}
    ORDER BY sequence DESC LIMIT {_LABELS}
) AS latest GROUP BY prediction, label
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class RenamedClass:
    """The result of `describe_renamed` for stable's latest labelled predictions."""

    problem: str


def read_renamed(snapshot: Snapshot, values: Values) -> RenamedClass:
    """Return the result of a `RenamedClassQuery`."""
    spelling, pairs = find_spelling(snapshot, values), Counter[tuple[str, str]]()
    for revision in (values["stable"], f"{values['stable']}{LATE}"):  # requests, and batches
        for said, label, rows in snapshot.select(_LATEST, {**values, "revision": revision}):
            pairs[said, spelling.spell_label(said, said, label) or ""] += rows
    unknown = {label for _, label in pairs if spelling.is_unknown(label)}
    return RenamedClass(problem=describe_renamed(pairs, unknown))
