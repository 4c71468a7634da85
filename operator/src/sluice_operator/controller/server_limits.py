"""Reports what Sluice cannot check about a model that runs in a server of its own. No I/O."""

from collections.abc import Iterator

from sluice_core.api.server import Server

from sluice_operator.rollout.conditions import Condition

CHECKS_LIMITED = "ChecksLimited"


def describe_limits(server: Server | None) -> tuple[Condition, ...]:
    """Return the condition for a server, and none for a package."""
    if server is None:
        return ()
    reason = "Image" if server.image else "Url" if server.url else "LogOnly"
    message = "; ".join(_list_unchecked(server))
    return (Condition(type=CHECKS_LIMITED, status=True, reason=reason, message=message),)


def _list_unchecked(server: Server) -> Iterator[str]:
    if not server.image:
        yield "whether the model changes without a new model.version"
    if not server.is_relayed:
        yield "failures that are not logged, latency, inputs and segments"
        return
    if not server.sample:
        yield "input compatibility, segments and drift (set model.sample)"
    if not (server.request and server.request.rows):
        yield "one prediction per input row (set model.request.rows)"
    if not (server.request and server.request.example):
        yield "a test request before traffic (set model.request.example)"
    if server.response and server.response.classes and not server.response.has_probabilities:
        yield "probabilities (set model.response.score)"
    yield "other fields of the response"
    yield "losses that add up over several releases"
