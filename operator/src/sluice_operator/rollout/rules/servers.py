"""The rule that stops a rollout in which a user's own server cannot be compared with stable."""

from sluice_base.allowlist import format_host
from sluice_core.api.server import Server, ServerRequest
from sluice_core.api.v1alpha1 import Spec, StrategyType
from sluice_core.phase import Outcome, Phase
from sluice_core.types import Observation, Revision

from sluice_operator.message import Message
from sluice_operator.rollout.rules.result import RuleResult, start_rollback
from sluice_operator.rollout.status import Status


def reject_incomparable_server(spec: Spec, status: Status, seen: Observation) -> RuleResult | None:
    """A server that cannot get stable's requests, or is stable's own, never gets traffic."""
    if status.phase is not Phase.PREPARING or not (status.stable and status.candidate):
        return None
    if status.going_back or spec.strategy.type is StrategyType.IMMEDIATE:
        return None
    if not (obstacle := _find_obstacle(status.stable, status.candidate)):
        return None
    name = status.candidate.name
    text = (
        f"{name} cannot be compared with the stable model: {obstacle}. To switch without a"
        " comparison, set `strategy: {type: Immediate}` and retry the rollout"
    )
    cause = Message("NotComparable", text, revision=name)
    return start_rollback(status, seen.now, Outcome.ROLLED_BACK, cause)


def _find_obstacle(stable: Revision, candidate: Revision) -> str:
    old, new = (
        one if one and one.is_relayed else None for one in (stable.server, candidate.server)
    )
    if not (old or new):
        return ""
    if not (old and new):
        return (
            "only one of them is a server of your own, so their clients use different URLs and"
            " formats; deploy it under a new name"
        )
    used, given = ((one.request or ServerRequest()).path for one in (old, new))
    if used != given:
        return f"clients use {used}; keep that as request.path, and set request.serverPath: {given}"
    if new.url and new.version != old.version and _locate(new) == _locate(old):
        return f"both are served by {new.url}; run the new version at a second URL"
    return ""


def _locate(server: Server) -> tuple[str | None, ...]:
    """Return what selects the model. A Secret can do so with a header."""
    if not server.url:
        return ()
    request, url = server.request or ServerRequest(), server.url.rstrip("/")
    path = (url + (request.server_path or request.path)).split("/", 3)[3].rstrip("/")
    return format_host(url).replace("localhost", "127.0.0.1"), path, server.secret_name
