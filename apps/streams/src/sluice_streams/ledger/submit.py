"""Submits labels or events to the ledger, and finds each one that it did not apply.

The ledger lists only the first rejections of a request, and names a conflict by its request ID and
row. If that is not enough, smaller parts are submitted again. This changes nothing and gives the
same conflicts, because no two records of one submission have the same key.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Sequence
from typing import Any, NamedTuple

from sluice_ledger.batch import MAX_REPORTED, BatchResult

from sluice_streams.ledger.outcomes import Outcome, OutcomeKind
from sluice_streams.scoring.records import Rejection

ACCEPTED = ("new", "known", "corrected", "erased")
"""The counts of `BatchResult` for the records that are not rejected."""
CONFLICT = "ConflictingRecord"
Submit = Callable[[Sequence[Any]], BatchResult]


class Submitted(NamedTuple):
    """What the ledger has done with a batch."""

    accepted: Counter[str]
    rejections: list[Rejection]


def submit_outcomes(kind: OutcomeKind, outcomes: Iterable[Outcome], submit: Submit) -> Submitted:
    """Store the records. Those with the same key are applied in their order."""
    total = Submitted(Counter(), [])
    for distinct in _split_repeats(kind, outcomes):
        result = submit([one.record for one in distinct])
        total.accepted.update({name: getattr(result, name) for name in ACCEPTED})
        total.rejections.extend(_find_rejections(kind, distinct, result, submit))
    return total


def _split_repeats(kind: OutcomeKind, outcomes: Iterable[Outcome]) -> Iterable[list[Outcome]]:
    """Return the first record of each key, then the second ones, and so on."""
    seen, rounds = Counter[object](), defaultdict[int, list[Outcome]](list)
    for one in outcomes:
        key = kind.identify(one.record)
        rounds[seen[key]].append(one)
        seen[key] += 1
    return rounds.values()


def _find_rejections(
    kind: OutcomeKind, outcomes: Sequence[Outcome], result: BatchResult, submit: Submit
) -> list[Rejection]:
    listed = _list_rejections(kind, outcomes, result)
    accepted = sum(getattr(result, name) for name in ACCEPTED)
    if accepted + len(listed) == len(outcomes) or len(outcomes) == 1:
        return listed
    size = min(MAX_REPORTED, (len(outcomes) + 1) // 2)
    parts = [outcomes[start : start + size] for start in range(0, len(outcomes), size)]
    return [
        rejection
        for part in parts
        for rejection in _find_rejections(kind, part, submit([one.record for one in part]), submit)
    ]


def _list_rejections(
    kind: OutcomeKind, outcomes: Sequence[Outcome], result: BatchResult
) -> list[Rejection]:
    """Return the rejections that the result attributes to exactly one record."""
    listed = [outcomes[one.index].reject(one.code, one.reason) for one in result.refused]
    by_row = defaultdict[tuple[str, int], list[Outcome]](list)
    for one in outcomes if result.contradictions else ():
        by_row[one.record.request_id, one.record.row].append(one)
    for conflict in result.contradictions:
        if len(found := by_row[conflict.request_id, conflict.row]) == 1:
            reason = (
                f"The ledger keeps the earlier {kind.name} {conflict.kept!r}, and ignores"
                f" {conflict.refused!r}. {kind.conflict_advice}"
            )
            listed.append(found[0].reject(code="ConflictingRecord", reason=reason))
    return listed
