"""Verifies that the decisions displayed in a RolloutRun follow from its journal."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from typing import Any

from sluice_core.errors import SpecError
from sluice_operator.controller.reconcile_result import ReconcileResult, decision_to_dict
from sluice_operator.controller.status import parse_time
from sluice_operator.rollout.decide import Decision
from sluice_operator.rollout.legacy.frozen_texts import WORDINGS, Wording
from sluice_operator.rollout.replay import ReplayedDecision

Plain = Mapping[str, Any]


def find_mismatches(
    replay: Sequence[ReplayedDecision], decisions: Sequence[Plain]
) -> Iterator[tuple[int, str]]:
    """Yield the number and first differing field of each decision that contradicts the journal.

    Decisions in a gap of the journal cannot be compared. Passes with the same timestamp are
    distinguished by their decisions.

    Raises:
        SpecError: A decision has no valid timestamp.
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
            yield (
                begin + 1,
                f"the record shows a decision at {moment}, but its journal has none at that time",
            )


def _parse_moment(decision: Plain, place: int) -> datetime:
    try:
        return parse_time(decision["at"])
    except (KeyError, TypeError, ValueError) as error:
        raise SpecError(
            f"status.decisions[{place}].at: expected a time such as 2026-01-31T14:03:27.5Z",
            code="InvalidTimestamp",
        ) from error


def find_mismatch(shown: Plain, replayed: ReplayedDecision) -> str:
    """Describe the first field that does not follow from the journal, or return "".

    Only records with digests of version 1 have a known wording. Later ones are compared by code.
    """
    if replayed.recorded is not None:
        return next(_compare(_without_texts(shown), replayed.recorded.shown or {}, ""), "")
    if replayed.version > 1:
        return _find_difference(_without_texts(shown), replayed, replayed.decision)
    decisions = (_reword_events(replayed.decision, wording) for wording in WORDINGS)
    found = [_find_difference(shown, replayed, decision) for decision in decisions]
    return found[0] if all(found) else ""


def _find_difference(shown: Plain, replayed: ReplayedDecision, decision: Decision) -> str:
    result = ReconcileResult(
        spec=replayed.spec, before=replayed.before, seen=replayed.seen, decision=decision
    )
    return next(_compare(shown, decision_to_dict(result), ""), "")


def _reword_events(decision: Decision, wording: Wording) -> Decision:
    events = (replace(event, message=wording.render(event.message)) for event in decision.events)
    return replace(decision, events=tuple(events))


def _without_texts(shown: Any) -> Any:
    if isinstance(shown, Mapping):
        return {name: _without_texts(one) for name, one in shown.items() if name not in _TEXTS}
    return [_without_texts(one) for one in shown] if _is_list(shown) else shown


def _compare(shown: Any, made: Any, path: str) -> Iterator[str]:
    """Yield the displayed fields that differ. Fields that an older operator omitted are ignored."""
    if isinstance(shown, Mapping) and isinstance(made, Mapping):
        for name in (name for name in shown if name not in _NOT_IN_JOURNAL):
            yield from _compare(shown[name], made.get(name), f"{path}.{name}" if path else name)
    elif _is_list(shown) and _is_list(made) and len(shown) == len(made):
        for place, (one, other) in enumerate(zip(shown, made, strict=True)):
            yield from _compare(one, other, f"{path}[{_element_name(one, place)}]")
    elif shown != made:
        yield f"{path}: the record shows {shown!r}, but replaying its journal gives {made!r}"


_TEXTS = frozenset({"message", "params", "error"})
_NOT_IN_JOURNAL = frozenset({"source", "action"})
"""The evidence source and the user's action, which only the operator knows."""


def _is_list(value: Any) -> bool:
    return isinstance(value, Sequence) and not isinstance(value, str)


def _element_name(value: Any, place: int) -> str:
    return str(value["name"]) if isinstance(value, Mapping) and "name" in value else str(place)
