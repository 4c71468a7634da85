"""Reports what Sluice cannot check about a user's own server, and replaced models. No I/O."""

import re
from collections.abc import Iterator
from functools import partial

from sluice_core.api.server import Server
from sluice_core.api.v1alpha1 import Spec, StrategyType
from sluice_core.message import get_code
from sluice_core.phase import Phase
from sluice_core.types import Revision, ServingStatus

from sluice_operator.rollout.conditions import Condition
from sluice_operator.rollout.servers import describe_change, get_identity
from sluice_operator.rollout.status import Status
from sluice_operator.rollout.undo_obstacles import RESTORE_PACKAGE

CHECKS_LIMITED, SERVER_OPEN = "ChecksLimited", "ServerOpen"
MODEL_UNCHANGED, PACKAGE_REPLACED = "ModelUnchanged", "PackageReplaced"
_DIGEST = re.compile(r"(?<!@)sha256:[0-9a-f]{64}")
"""Matches a package's digest, but not an image's."""


def describe_limits(spec: Spec) -> tuple[Condition, ...]:
    """Return the condition for a server, and none for a package."""
    if (server := spec.model.server) is None:
        return ()
    reason = "Image" if server.image else "Url" if server.url else "LogOnly"
    message = "; ".join(_list_unchecked(server))
    if reason == "LogOnly" and spec.strategy.type is StrategyType.CANARY:
        message += "; whether both versions get the same callers, unless you log them as `context`"
    return (Condition(type=CHECKS_LIMITED, status=True, reason=reason, message=message),)


def describe_exposure(spec: Spec, status: Status) -> tuple[Condition, ...]:
    """Return a condition if callers without credentials get those of a revision's Secret."""
    servers = (one.server for one in (status.stable, status.candidate) if one and one.server)
    has_access = spec.access is not None
    server = next((one for one in servers if one.signs_in_callers(has_access=has_access)), None)
    if server is None or (spec.access and not spec.access.anonymous):
        return ()
    message = (
        f"Every caller reaches {server.url} with the credentials in the Secret"
        f" {server.secret_name}. Require a token in spec.access, or set"
        f" model.request.credentials: Caller for version {server.version}"
    )
    return (Condition(type=SERVER_OPEN, status=True, reason="SharedSecret", message=message),)


def describe_identity(status: Status, serving: ServingStatus) -> tuple[Condition, ...]:
    """Return whether the revisions that have an identity still have their models."""
    if text := next(_list_refusals(status, serving), ""):
        return (
            Condition(type=MODEL_UNCHANGED, status=False, reason=PACKAGE_REPLACED, message=text),
        )
    return _describe_loaded(status, serving)


def _describe_loaded(status: Status, serving: ServingStatus) -> tuple[Condition, ...]:
    loaded = [
        one
        for one in status.routing.revisions
        if one.name in serving.ready and _has_identity(status, one)
    ]
    if not loaded:
        return ()
    build = partial(Condition, type=MODEL_UNCHANGED)
    changed = {one: text for one in loaded if (text := describe_change(status, serving, one))}
    if changes := "; ".join(changed.values()):
        if not all(one.server for one in changed):
            message = f"A model that Sluice has not judged is loaded: {changes}; {RESTORE_PACKAGE}"
            return (build(status=False, reason=PACKAGE_REPLACED, message=message),)
        advice = "Restore the earlier model, or apply the new one under its own version"
        return (build(status=False, reason="ModelReplaced", message=f"{changes}. {advice}"),)
    last = status.history[-1] if status.history and status.phase is Phase.HEALTHY else None
    if last and last.revision == status.undo_target and get_code(last.cause) == "ModelReplaced":
        message = f"The undo was refused, because {last.cause}"
        return (build(status=False, reason="ModelReplaced", message=message),)
    if unknown := [one for one in loaded if not serving.identities.get(one.name, "").strip("#")]:
        what = "version or repeatable answer to the probes" if unknown[0].server else "digest"
        message = f"No {what} is known of {', '.join(one.name for one in unknown)}"
        return (build(status=None, reason="NoIdentity", message=message),)
    return (build(status=True, reason="SameIdentity", message="No URL shows another model"),)


def _list_refusals(status: Status, serving: ServingStatus) -> Iterator[str]:
    """Yield the pinned revisions whose new servers have refused another package.

    Backends pass on only a server's text, and only `DigestMismatch` has the pin and another digest.
    """
    routing = status.routing
    for one in routing.revisions:
        causes = serving.failed.get(one.name, ""), serving.waiting.get(one.name, ""), serving.limit
        digest = routing.pin(one).digest
        if digest != one.digest and any({digest} < {*_DIGEST.findall(text)} for text in causes):
            yield (
                f"{one.uri} no longer has the package {digest} of {one.name}, so no new server"
                f" loads it; {RESTORE_PACKAGE}. To roll out the new package, set spec.model.digest"
            )


def _has_identity(status: Status, revision: Revision) -> bool:
    if server := revision.server:
        return bool(server.url and server.identity)
    return any(get_identity(status, revision))


def _list_unchecked(server: Server) -> Iterator[str]:
    if not (server.image or (server.url and server.identity)):
        remedy = " (set model.identity)" if server.url else ""
        yield f"whether the model changes without a new model.version{remedy}"
    if not server.is_relayed:
        yield "failures that are not logged, latency, inputs and segments"
        return
    if server.is_judged_on_feedback:
        yield "the content of requests and responses, and losses that add up over several releases"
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
