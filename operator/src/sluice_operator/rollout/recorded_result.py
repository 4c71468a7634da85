"""What a pass decided, as its journal line stores it. Reading it needs none of the rules.

A result lists the fields of the status that changed. Evidence changes in every pass, so only a
pass that changes the rollout stores it, without the sums that the observations already have. The
message quotes figures, so it is stored with them, or when its code changes.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass, field, fields, replace
from datetime import datetime
from typing import Any, Final

from sluice_core.message import Message, get_code
from sluice_core.types import Event
from sluice_judge.evidence import Evidence

from sluice_operator.rollout.decide import Decision
from sluice_operator.rollout.digest import dump_status, load_status, make_portable
from sluice_operator.rollout.status import GateState, Status, list_texts, map_gate_states, map_texts

Plain = Mapping[str, Any]
EVIDENCE_FIELDS: Final = ("gates", "follow_up", "previous_follow_up", "holds")
_OTHER_FIELDS: Final = tuple(
    one.name for one in fields(Status) if one.name not in {*EVIDENCE_FIELDS, "message"}
)


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordedResult:
    """The result of one pass."""

    changes: Mapping[str, Any]
    """The new value of each field of the status that changed."""
    events: tuple[Event, ...]
    rule: tuple[str, str]
    figures: Plain = field(default_factory=dict)
    """What was displayed; see `controller.figures`. Most passes without events have none."""
    shown: Plain | None = None
    """The pass's entry in `status.decisions`, if it has one."""
    follows_gap: bool = False
    """Whether the operator dropped the passes before this one."""

    def apply(self, before: Status) -> Decision:
        """Return the decision that the pass made."""
        return Decision(status=replace(before, **self.changes), events=self.events, rule=self.rule)


def result_to_dict(
    before: Status, decision: Decision, stored: Status | None, *, has_figures: bool
) -> dict[str, Any]:
    """Serialize a decision. `stored` has the evidence that a reader has. None omits evidence."""
    after = decision.status
    names = [one for one in _OTHER_FIELDS if getattr(before, one) != getattr(after, one)]
    if has_figures or get_code(before.message) != get_code(after.message):
        names.append("message")
    if stored is not None:
        names += (one for one in EVIDENCE_FIELDS if getattr(stored, one) != getattr(after, one))
    values = {"deployment": "", **{name: getattr(after, name) for name in names}}
    changed = map_gate_states(make_portable(Status(**values)), _drop_sums)
    # A field that the status omits has its default, which is stored as null.
    written = json.loads(dump_status(changed, include=set(names)))
    plain = {
        "rule": decision.rule,
        "changes": dict.fromkeys(names) | written,
        "codes": {path: get_code(text) for path, text in list_texts(changed) if get_code(text)},
        "events": [_event_to_dict(one) for one in decision.events],
    }
    return {key: value for key, value in plain.items() if value}


def result_from_dict(plain: Plain) -> RecordedResult:
    """Restore a result. Fields that a later release has added to the status are ignored.

    Raises:
        ValueError: A field has an invalid value. `KeyError` and `TypeError` are possible too.
    """
    changes, codes = dict(plain.get("changes", {})), plain.get("codes", {})
    given = {name: value for name, value in changes.items() if value is not None}
    changed = map_texts(
        load_status({"deployment": "", **given}),
        lambda path, text: Message(codes[path], text) if path in codes else text,
    )
    name, sentence = plain.get("rule", ("", ""))
    return RecordedResult(
        changes={name: getattr(changed, name) for name in changes if hasattr(changed, name)},
        events=tuple(map(_event_from_dict, plain.get("events", ()))),
        rule=(name, sentence),
        figures=plain.get("figures", {}),
        shown=plain.get("shown"),
        follows_gap=plain.get("followsGap", False),
    )


def _drop_sums(state: GateState) -> GateState:
    past = state.backtest and replace(state.backtest, evidence=_drop_tally(state.backtest.evidence))
    return replace(state, evidence=_drop_tally(state.evidence), backtest=past)


def _drop_tally(evidence: Evidence) -> Evidence:
    if (paired := evidence.paired) is None:
        return evidence
    tally = replace(paired.tally, cohorts={}, groups={}, users={}, days={})
    return replace(evidence, paired=replace(paired, tally=tally))


def _event_to_dict(event: Event) -> Plain:
    text = event.message
    params = text.params if isinstance(text, Message) else {}
    return {
        "at": event.at.isoformat(),
        "reason": event.reason,
        "warning": event.warning,
        "message": text,
        "code": get_code(text),
        "params": {name: one for name, one in params.items() if isinstance(one, str)},
    }


def _event_from_dict(plain: Plain) -> Event:
    return Event(
        at=datetime.fromisoformat(plain["at"]),
        reason=plain["reason"],
        warning=plain["warning"],
        message=Message(plain["code"], plain["message"], **plain["params"]),
    )
