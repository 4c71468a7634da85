"""Describes holds for a Python caller, with the methods that end them."""

from collections.abc import Iterator
from typing import Final

from sluice_core.api.holds import FINDING_KINDS, Hold, HoldKind

from sluice.services.rollouts.gate_line import NOT_EVALUATED
from sluice.services.rollouts.snapshot import Snapshot
from sluice.services.rollouts.waivers import name_finding

_RESUME: Final = "client.rollout({name!r}).resume()"
_CALLS: Final[dict[str, str]] = {
    **dict.fromkeys((HoldKind.MANUAL_PAUSE, HoldKind.PAUSE_STEP, HoldKind.STEPS_EDITED), _RESUME),
    **dict.fromkeys(FINDING_KINDS, "client.rollout({name!r}).accept(findings=[{finding!r}])"),
    **dict.fromkeys((HoldKind.CLEARANCE, HoldKind.PREVIEW), "client.approval_request({name!r})"),
    HoldKind.APPROVAL: "client.rollout({name!r}).promote()",
    HoldKind.BACKTEST: "client.backtest({name!r}, table)",
    HoldKind.INCOMPATIBLE: "client.deploy(model, policy={{'compatibility': {{'accept': [...]}}}})",
}
"""The call that leads to the end of each kind of hold, without bypassing a gate."""
_STARTING: Final = frozenset({HoldKind.NOT_READY, HoldKind.ROUTER})
"""For these, the status message has the engine's own reason."""


def describe_holds(snapshot: Snapshot) -> str:
    """Return why a rollout waits and what to call, or "" if no published hold explains it."""
    holds = [one for one in snapshot.wait.holds if one.blocking and one.key]
    if not holds or holds[0].kind in _STARTING or not snapshot.is_live:
        return ""
    stalled = snapshot.find_condition("Stalled")
    sentences = [snapshot.outage, snapshot.error, stalled.message if stalled.is_true else ""]
    for one in (holds[0], *(other for other in holds[1:] if other.needs_user)):
        sentences += (one.message, *_list_evidence(snapshot, one))
    sentences.append(holds[0].remedy)
    sentences.append(name_call(snapshot.name, holds[0], is_paused=snapshot.phase == "Paused"))
    text = ". ".join(one.rstrip(".") for one in dict.fromkeys(sentences) if one)
    return snapshot.name_models(text)


def _list_evidence(snapshot: Snapshot, hold: Hold) -> Iterator[str]:
    """Yield the figures or the cause of a hold, from the gates that it is about."""
    for gate in (one for one in snapshot.status.gates if one.name in hold.subjects):
        if hold.kind == HoldKind.FINDING and gate.trade_off:
            yield f"The candidate changes {gate.trade_off}"
        elif hold.kind == HoldKind.FINDING:
            yield f"{gate.name}: {gate.message or NOT_EVALUATED}"
        elif hold.kind == HoldKind.NO_METRICS and gate.error:
            yield f"{gate.name}: {gate.error}"


def name_call(name: str, hold: Hold, *, is_paused: bool) -> str:
    """Return a sentence with the call that ends a hold, or "" if only time or a repair does."""
    has_timed_out = hold.kind == HoldKind.ANALYSIS and is_paused
    call = _RESUME if has_timed_out else _CALLS.get(hold.kind)
    if not (call and hold.needs_user):
        return ""
    return f"Call `{call.format(name=name, finding=name_finding(hold))}`, or `abort()`"
