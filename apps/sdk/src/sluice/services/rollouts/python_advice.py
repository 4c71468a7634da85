"""Describes holds for a Python caller, with the methods that end them."""

from collections.abc import Iterator
from typing import Final

from sluice_core.api.holds import FINDING_KINDS, Hold, HoldKind, parse_candidate_holds

from sluice.services.rollouts.view import RolloutView, name_models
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
_EVIDENCE: Final[dict[str, str]] = {HoldKind.FINDING: "explanation", HoldKind.NO_METRICS: "error"}
"""The field of a gate that has the figures or the cause of a hold."""
_STARTING: Final = frozenset({HoldKind.NOT_READY, HoldKind.ROUTER})
"""For these, the status message has the engine's own reason."""


def describe_holds(view: RolloutView) -> str:
    """Return why a rollout waits and what to call, or "" if no published hold explains it."""
    holds = [one for one in parse_candidate_holds(view.get("holds", ())) if one.blocking]
    if not holds or holds[0].kind in _STARTING or view["phase"] in {"Pending", "Stopped"}:
        return ""
    stalls = (c["message"] for c in view["conditions"] if c["type"] == "Stalled" and c["status"])
    sentences = [view["outage"], view["error"], *stalls]
    for one in (holds[0], *(other for other in holds[1:] if other.needs_user)):
        sentences += (one.message, *_list_evidence(view, one))
    sentences.append(holds[0].remedy)
    sentences.append(name_call(view["name"], holds[0], is_paused=view["phase"] == "Paused"))
    text = ". ".join(one.rstrip(".") for one in dict.fromkeys(sentences) if one)
    return name_models(view, text)


def _list_evidence(view: RolloutView, hold: Hold) -> Iterator[str]:
    for gate in view["gates"]:
        if gate["name"] in hold.subjects and (text := gate.get(_EVIDENCE.get(hold.kind))):
            figures = gate.get("tradeOff") if hold.kind == HoldKind.FINDING else ""
            yield f"The candidate changes {figures}" if figures else f"{gate['name']}: {text}"


def name_call(name: str, hold: Hold, *, is_paused: bool) -> str:
    """Return a sentence with the call that ends a hold, or "" if only time or a repair does."""
    has_timed_out = hold.kind == HoldKind.ANALYSIS and is_paused
    call = _RESUME if has_timed_out else _CALLS.get(hold.kind)
    if not (call and hold.needs_user):
        return ""
    return f"Call `{call.format(name=name, finding=name_finding(hold))}`, or `abort()`"
