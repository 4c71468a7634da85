"""Resolves the alias in a spec to a version, before `decide` and the journal see the spec."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass

from sluice_core.api.status import PinnedRevision, RegistryStatus, VersionStatus
from sluice_core.api.v1alpha1 import Ingress, Spec
from sluice_core.phase import Phase
from sluice_core.types import Revision

from sluice_operator.registry.alias_poller import NOT_FOUND, Lookup
from sluice_operator.registry.uri import parse_alias, to_seldon_uri
from sluice_operator.rollout.conditions import Condition
from sluice_operator.rollout.revision import build_revision, use_revision
from sluice_operator.rollout.status import Status

FOLLOWING = "FollowingAlias"


@dataclass(frozen=True, slots=True, kw_only=True)
class ResolvedSpec:
    """The spec that one pass uses, after its alias has been resolved."""

    spec: Spec | None
    """The resolved spec, or None while there is no model to serve."""
    known: RegistryStatus
    conditions: tuple[Condition, ...] = ()
    is_resolving: bool = False
    """Whether the first registry lookup for this spec is still pending."""
    error: str = ""
    """Why no version was ever found for this spec."""
    rejection: str = ""
    """See `Observation.rejection`."""


def follow_alias(
    spec: Spec, status: Status, known: RegistryStatus, lookup: Lookup | None
) -> ResolvedSpec:
    """Resolve the alias to its current version, its last known one, or the serving model."""
    alias = spec.model.uri
    if lookup is None:
        asking = _build_condition(
            "Resolving", f"Looking up {alias} in the model registry", holds=None
        )
        held = _keep_model(spec, status)
        return ResolvedSpec(spec=held, known=known, conditions=asking, is_resolving=True)
    if (found := lookup.version) is not None:
        known = _identify_pinned(spec, status, known, found)
        lookup = _check_version(spec, status, known, found)
    if lookup.version is not None:
        return ResolvedSpec(
            spec=_use_version(spec, status, known, lookup.version),
            known=known.model_copy(update={"version": lookup.version}),
            conditions=_build_condition(
                "Following", f"{alias} points to {lookup.version.uri}", holds=True
            ),
        )
    message = f"Cannot follow {alias}: {lookup.message}"
    last = _check_version(spec, status, known, known.version).version if known.version else None
    return ResolvedSpec(
        spec=_use_version(spec, status, known, last) if last else _keep_model(spec, status),
        known=known,
        conditions=_build_condition(lookup.reason, message, holds=False),
        error="" if last else message,
    )


def await_tags(
    spec: Spec, status: Status, known: RegistryStatus, lookup: Lookup | None
) -> ResolvedSpec:
    """Keep the serving model until the outcomes of a version can be read.

    The serving engine reports a version that does not exist.
    """
    if lookup and lookup.reason in {"", NOT_FOUND}:
        return ResolvedSpec(spec=spec, known=known)
    why = f"Cannot check whether {spec.model.uri} was rolled back: {lookup and lookup.message}"
    held = _keep_model(spec, status)
    return ResolvedSpec(
        spec=held, known=known, is_resolving=not lookup, error=why if lookup else ""
    )


def remember_pinned(
    known: RegistryStatus, status: Status, read_sources: Callable[[], Mapping[str, str]]
) -> RegistryStatus:
    """Record the packages of revisions whose URI is an alias, while the engine has them.

    Otherwise Undo would resolve the alias again, and get the version that it should replace.
    """
    in_use = {*status.rejected, *(revision.name for revision in _list_revisions(status))}
    pinned = {one.name: one for one in known.pinned if one.name in in_use}
    for revision in status.routing.revisions:
        is_new = revision.name not in pinned and parse_alias(revision.uri)
        if is_new and (source := read_sources().get(revision.name)):
            pinned[revision.name] = PinnedRevision(name=revision.name, source=source)
    return known.model_copy(update={"pinned": tuple(pinned.values())})


def _identify_pinned(
    spec: Spec, status: Status, known: RegistryStatus, version: VersionStatus
) -> RegistryStatus:
    """Identify pinned revisions. A rejected one has no package, so gets the first version seen."""
    source, name = to_seldon_uri(version.source), build_revision(status.deployment, spec).name
    pinned = known.pinned
    if name in status.rejected and all(one.name != name for one in pinned):
        pinned = (*pinned, PinnedRevision(name=name, source=source))
    named = (
        one.model_copy(update={"uri": version.uri}) if one.source == source else one
        for one in pinned
    )
    return known.model_copy(update={"pinned": tuple(named)})


def _check_version(
    spec: Spec, status: Status, known: RegistryStatus, version: VersionStatus
) -> Lookup:
    """Return the version, or why this deployment cannot use it."""
    if not _digests_agree(spec.model.digest, version.digest):
        return Lookup(
            reason="DigestMismatch",
            message=f"{version.uri} has the digest {version.digest}, but model.digest is"
            f" {spec.model.digest}; change or remove model.digest",
        )
    if spec.backend.ingress is Ingress.AMBASSADOR and status.stable is not None:
        desired = build_revision(status.deployment, _use_version(spec, status, known, version))
        if desired != status.stable:
            return Lookup(
                reason="IngressUnsupported",
                message=f"{version.uri} cannot be rolled out with Ambassador, which would give it"
                " half of the traffic untested; set backend.ingress: Istio",
            )
    return Lookup(version=version)


def _use_version(spec: Spec, status: Status, known: RegistryStatus, version: VersionStatus) -> Spec:
    """Put a version into the spec. One that is served or rejected keeps its revision."""
    as_written = build_revision(status.deployment, spec)
    is_pinned = any((one.name, one.uri) == (as_written.name, version.uri) for one in known.pinned)
    if is_pinned and (as_written in status.routing.revisions or as_written.name in status.rejected):
        return spec
    earlier = (
        revision.digest
        for revision in _list_revisions(status)
        if (revision.uri, revision.requirements) == (version.uri, spec.model.requirements)
        and _digests_agree(revision.digest, version.digest)
    )
    digest = spec.model.digest or next(earlier, version.digest)
    return _replace_model(spec, uri=version.uri, digest=digest)


def _keep_model(spec: Spec, status: Status) -> Spec | None:
    """Return a spec that neither starts nor ends an attempt."""
    held = status.candidate or status.stable
    if status.waiting is not None:
        held = status.waiting.revision
    elif status.phase is Phase.ROLLED_BACK:
        held = next((one for one in _list_revisions(status) if one.name in status.rejected), held)
    if held is None:
        return None
    return use_revision(spec, held)


def _list_revisions(status: Status) -> Iterator[Revision]:
    """Yield the running revisions, then those in the history, newest first."""
    yield from filter(None, (status.candidate, status.stable, status.previous))
    yield from (attempt.revision for attempt in reversed(status.history))


def _digests_agree(one: str, other: str) -> bool:
    return not one or not other or one == other


def _replace_model(spec: Spec, **fields: object) -> Spec:
    return spec.model_copy(update={"model": spec.model.model_copy(update=fields)})


def _build_condition(reason: str, message: str, *, holds: bool | None) -> tuple[Condition]:
    return (Condition(type=FOLLOWING, status=holds, reason=reason, message=message),)
