"""What a RolloutRun shows of its decisions beside the journal: it must follow from the journal."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from typing import Any

from sluice_operator.controller.reconcile_result import ReconcileResult, decision_to_dict
from sluice_operator.controller.status import parse_time
from sluice_operator.errors import SpecError
from sluice_operator.rollout.replay import ReplayedDecision
from sluice_operator.rollout.wording import to_first_wording

Plain = Mapping[str, Any]


def find_mismatches(
    replay: Sequence[ReplayedDecision], decisions: Sequence[Plain]
) -> Iterator[tuple[int, str]]:
    """Number of each decision that is shown otherwise than it was made, and the first such field.

    What was decided where the journal has a gap cannot be compared. Passes of one moment are told
    apart by what was decided.

    Raises:
        SpecError: A decision is shown without a time.
    """
    moments = [replayed.seen.now for replayed in replay]
    for place, decision in enumerate(decisions):
        moment = _parse_moment(decision, place)
        begin, end = bisect_left(moments, moment), bisect_right(moments, moment)
        found = [
            (number + 1, find_mismatch(decision, replay[number])) for number in range(begin, end)
        ]
        if found and all(words for _, words in found):
            yield found[0]
        if not found and 0 < begin < len(replay) and not replay[begin].resumed:
            yield begin + 1, f"the record shows a decision at {moment}, when none was made"


def _parse_moment(decision: Plain, place: int) -> datetime:
    try:
        return parse_time(decision["at"])
    except (KeyError, TypeError, ValueError) as wrong:
        raise SpecError(
            f"status.decisions[{place}].at: is not a time such as 2026-01-31T14:03:27.5Z",
            code="InvalidTimestamp",
        ) from wrong


def find_mismatch(shown: Plain, replayed: ReplayedDecision) -> str:
    """The first field that does not follow; empty if all do."""
    result = ReconcileResult(
        spec=replayed.spec, before=replayed.before, seen=replayed.seen, decision=replayed.decision
    )
    return next(_compare(shown, decision_to_dict(result), ""), "")


def _compare(shown: Any, made: Any, path: str) -> Iterator[str]:
    """Fields of what is shown; what an older operator did not show is no difference."""
    if isinstance(shown, Mapping) and isinstance(made, Mapping):
        for name in (name for name in shown if name not in _NOT_IN_JOURNAL):
            yield from _compare(shown[name], made.get(name), f"{path}.{name}" if path else name)
    elif _is_list(shown) and _is_list(made) and len(shown) == len(made):
        for place, (one, other) in enumerate(zip(shown, made, strict=True)):
            yield from _compare(one, other, f"{path}[{_element_name(one, place)}]")
    elif shown != made and not _is_first_wording(shown, made):
        yield f"{path}: the record shows {shown!r}, and {made!r} follows from its journal"


def _is_first_wording(shown: Any, made: Any) -> bool:
    return isinstance(made, str) and shown == to_first_wording(made)


_NOT_IN_JOURNAL = frozenset({"source", "action"})
"""Who asked, and whom: known to the operator alone."""


def _is_list(value: Any) -> bool:
    return isinstance(value, Sequence) and not isinstance(value, str)


def _element_name(value: Any, place: int) -> str:
    return str(value["name"]) if isinstance(value, Mapping) and "name" in value else str(place)
