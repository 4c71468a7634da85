"""Stores and deletes policies, approvals and attestations, in a cluster or in local mode."""

from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, datetime
from typing import Final

from sluice_core.api.approval import MAX_OVERRIDE, ApprovalDecision, ModelApproval
from sluice_core.api.attestation import ModelAttestation
from sluice_core.api.governance import GovernancePolicy
from sluice_core.api.validation.governance import GovernanceObject
from sluice_core.errors import SpecError
from sluice_kube.errors import AlreadyExistsError, ClusterError, ForbiddenError
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import (
    GOVERNANCE_POLICY,
    MODEL_APPROVAL,
    MODEL_ATTESTATION,
    Kind,
    Object,
    name_of,
)
from sluice_operator.controller.rollouts import Rollouts

from sluice.services.messages.notices import warn

KINDS: Final = {kind.kind: kind for kind in (GOVERNANCE_POLICY, MODEL_ATTESTATION, MODEL_APPROVAL)}
Record = ModelApproval | ModelAttestation


def create_record(api: KubernetesApi, namespace: str, record: Record) -> bool:
    """Create an immutable object. Return False if it already exists with the same spec.

    Raises:
        SpecError: An object with this name has another spec.
    """
    metadata = record.metadata.to_dict()
    kept = {key: metadata[key] for key in ("name", "labels", "annotations") if key in metadata}
    body = {"metadata": kept | {"namespace": namespace}, "spec": record.spec.to_dict()}
    # A cluster's `create` uses server-side apply, which needs the permission to patch.
    create = getattr(api, "post", api.create)
    try:
        create(KINDS[record.kind], body)
    except AlreadyExistsError:
        _check_unchanged(api, namespace, record)
        return False
    return True


def check_records(api: KubernetesApi, namespace: str, wanted: Sequence[GovernanceObject]) -> None:
    """Check that the approvals and attestations of a file can be stored.

    Raises:
        SpecError: One would change an existing object, or an override lasts too long.
    """
    for one in wanted:
        if not isinstance(one, GovernancePolicy):
            _check_unchanged(api, namespace, one)
        if isinstance(one, ModelApproval) and _lasts_too_long(one):
            raise SpecError(
                f"{one.metadata.name}: spec.expires: an Override lasts at most 24 hours",
                hint="use an earlier time",
                code="OverrideTooLong",
            )


def _lasts_too_long(approval: ModelApproval) -> bool:
    expires, is_override = (
        approval.spec.expires,
        approval.spec.decision is ApprovalDecision.OVERRIDE,
    )
    return is_override and expires is not None and expires > datetime.now(UTC) + MAX_OVERRIDE


def _check_unchanged(api: KubernetesApi, namespace: str, record: Record) -> None:
    found = api.get(KINDS[record.kind], namespace, record.metadata.name)
    if found is not None and type(record.spec).model_validate(found["spec"]) != record.spec:
        raise SpecError(
            f"{record.metadata.name}: this {record.kind} exists with another spec, and is"
            " immutable",
            hint="use a new name",
            code="ImmutableObject",
        )


def warn_about_policies(api: KubernetesApi, namespace: str, applied: Sequence[str]) -> None:
    """Warn if a policy that was just applied has no effect in local mode, or conflicts."""
    matching = [one.metadata.name for one in list_policies(api, namespace)]
    for name in applied:
        if name not in matching:
            warn(f"{name} has no effect in local mode; add `{namespace}` to its spec.namespaces")
    if applied and not matching:
        _warn_ungoverned(namespace)
    if applied and len(matching) > 1:
        warn(
            f"the policies {' and '.join(matching)} match the same namespace, so no new model is"
            " released; delete all but one"
        )


def _warn_ungoverned(namespace: str) -> None:
    warn(
        f"no policy governs the namespace {namespace}, so its models are rolled out without"
        " approvals, including any that were waiting or rejected"
    )


def is_governed(rollouts: Rollouts, deployment: Object) -> bool:
    """Return whether a policy applies. For users who cannot read policies, the object decides."""
    try:
        return bool(list_policies(rollouts.cluster, rollouts.namespace))
    except ForbiddenError:
        return any("governance" in (deployment.get(part) or {}) for part in ("spec", "status"))
    except ClusterError:  # the CRD is not installed, or the next request reports the problem
        return False


def list_policies(api: KubernetesApi, namespace: str) -> list[GovernancePolicy]:
    """Return the policies that govern a namespace. The operator reports unreadable ones."""
    found = []
    for body in api.list(GOVERNANCE_POLICY):
        with suppress(ValueError):
            found.append(GovernancePolicy.model_validate(body))
    return [one for one in found if one.spec.matches(namespace)]


def delete_governance_object(api: KubernetesApi, namespace: str, kind: Kind, name: str) -> str:
    """Delete a policy, an approval or an attestation, and describe the result.

    Raises:
        SpecError: There is no such object.
    """
    scope = namespace if kind.namespaced else ""
    known = [name_of(body) for body in api.list(kind, scope)]
    if name not in known:
        raise SpecError(
            f"{name}: {kind.kind} not found; existing objects: {', '.join(known[-20:]) or 'none'}",
            code="ObjectNotFound",
        )
    governing = list_policies(api, namespace) if kind is GOVERNANCE_POLICY else ()
    api.delete(kind, scope, name)
    if [one.metadata.name for one in governing] == [name]:
        _warn_ungoverned(namespace)
    return f"{kind.kind.lower()}/{name} deleted"
