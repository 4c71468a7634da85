"""Rules that stop a rollout whose server is incomparable, or whose model has been replaced."""

from datetime import timedelta

from sluice_core.api.server import ServerRequest
from sluice_core.api.v1alpha1 import Spec, StrategyType
from sluice_core.message import Message
from sluice_core.phase import Outcome, Phase
from sluice_core.types import Observation, Revision

from sluice_operator.rollout.rules.result import RuleResult, start_rollback, stay
from sluice_operator.rollout.servers import (
    describe_change,
    find_retired_url,
    get_identity,
    get_relayed,
    list_other_readings,
    locate,
)
from sluice_operator.rollout.status import Status
from sluice_operator.rollout.undo_obstacles import advise_on_replacement

IDENTITY_WAIT = timedelta(minutes=2)
"""An undo continues without an identity after this time, as Prometheus may be unavailable."""


def reject_replaced_server(_spec: Spec, status: Status, seen: Observation) -> RuleResult | None:
    """A candidate or undo target is rolled back if another model has taken its URL."""
    if not (status.identities and status.on_trial and (candidate := status.candidate)):
        return None
    name = candidate.name
    change = describe_change(status, seen.serving, candidate, by_probes=status.going_back)
    if change and not find_retired_url(status, seen):
        text = f"{change}; {advise_on_replacement(candidate, going_back=status.going_back)}"
        cause = Message("ModelReplaced", text, revision=name)
        return start_rollback(status, seen.now, Outcome.ROLLED_BACK, cause)
    is_awaited = any(get_identity(status, candidate)) and name not in seen.serving.identities
    is_early = status.since and seen.now - status.since < IDENTITY_WAIT
    if status.phase is Phase.PREPARING and is_awaited and is_early and name in seen.serving.ready:
        text = f"Waiting for {name} to report which model runs at its URL"
        return stay(status, Message("WaitingForReady", text, revision=name))
    return None


def reject_incomparable_server(spec: Spec, status: Status, seen: Observation) -> RuleResult | None:
    """A server that cannot get stable's requests, or is stable's own, never gets traffic."""
    if status.phase is not Phase.PREPARING or not (status.stable and status.candidate):
        return None
    if status.going_back or spec.strategy.type is StrategyType.IMMEDIATE:
        return None
    if not (obstacle := _find_obstacle(spec, status.stable, status.candidate)):
        return None
    name = status.candidate.name
    text = (
        f"{name} cannot be compared with the stable model: {obstacle}. To switch without a"
        " comparison, set `strategy: {type: Immediate}` and retry the rollout"
    )
    cause = Message("NotComparable", text, revision=name)
    return start_rollback(status, seen.now, Outcome.ROLLED_BACK, cause)


def _find_obstacle(spec: Spec, stable: Revision, candidate: Revision) -> str:
    old, new = get_relayed(stable), get_relayed(candidate)
    if not (old or new):
        return ""
    if not (old and new):
        return (
            "only one of them is a server of your own, so their clients use different URLs and"
            " formats; deploy it under a new name"
        )
    if change := _describe_route_change(*(one.request or ServerRequest() for one in (old, new))):
        return change
    if new.url and new.version != old.version and locate(new) == locate(old):
        return f"both are served by {new.url}; run the new version at a second URL"
    is_accepted = spec.compatibility and spec.compatibility.accepts("output/prediction")
    is_same = (old.version, old.url, old.image) == (new.version, new.url, new.image)
    if not (is_same or is_accepted) and (fields := list_other_readings(old, new)):
        return (
            f"they differ in {', '.join(fields)}. If stable's settings are wrong, first apply the"
            f" new ones with version {old.version} and its address. If the servers really differ,"
            " add 'output/prediction' to spec.compatibility.accept. Then retry the rollout"
        )
    return ""


def _describe_route_change(old: ServerRequest, new: ServerRequest) -> str:
    if (method := old.method or "POST") != (new.method or "POST"):
        return f"clients use {method}; keep that as request.method"
    remedy = f"keep that as request.path, and set request.serverPath: {new.path}"
    return "" if old.path == new.path else f"clients use {old.path}; {remedy}"
