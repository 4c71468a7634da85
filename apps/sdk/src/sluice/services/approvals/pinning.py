"""Adds the digest that a GovernancePolicy requires to the deployments that a user applies."""

from dataclasses import replace
from pathlib import Path

from sluice_core.api.governance import GovernancePolicy
from sluice_core.api.load import Documents
from sluice_core.api.server import is_server_uri
from sluice_core.api.v1alpha1 import ModelDeployment
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_operator.registry.uri import parse_alias

from sluice.services.approvals.attach import build_from_package
from sluice.services.installation.governance_objects import is_governed
from sluice.services.installation.target import Target
from sluice.services.messages.errors import KNOWN_ERRORS
from sluice.services.messages.notices import inform
from sluice.services.rollouts.status import open_rollouts
from sluice.services.rollouts.waiting import Model, list_revisions


def pin_digests(target: Target, wanted: Documents, workspace: Path) -> Documents:
    """Return the objects with the digest of each governed model that lacks one."""
    # With several namespaces, a policy in the same file may be meant for other deployments.
    has_policy = not target.traits.has_namespaces and any(
        isinstance(one, GovernancePolicy) for one in wanted.governance
    )
    pinned = (_pin(target, one, workspace, has_policy=has_policy) for one in wanted.deployments)
    return replace(wanted, deployments=tuple(pinned))


def _pin(
    target: Target, wanted: ModelDeployment, workspace: Path, *, has_policy: bool
) -> ModelDeployment:
    model, name = wanted.spec.model, wanted.metadata.name
    if model.digest or parse_alias(model.uri):
        return wanted
    if target.traits.has_namespaces and not target.namespace:
        stated = (wanted.metadata.model_extra or {}).get("namespace")
        target = replace(target, namespace=str(stated or ""))
    if not (has_policy or is_governed(open_rollouts(target), wanted.to_dict())):
        return wanted
    of_image = (model.image or "").partition("@")[2]
    if not (digest := _find_digest(target, name, Model(uri=model.uri), workspace, of_image)):
        return wanted
    inform(f"{name}: using the digest {digest[:19]}, because the GovernancePolicy requires one")
    spec = wanted.spec.model_copy(update={"model": model.model_copy(update={"digest": digest})})
    return wanted.model_copy(update={"spec": spec})


def _find_digest(target: Target, name: str, model: Model, workspace: Path, of_image: str) -> str:
    """Return the model's digest, or the one that it had before if it cannot be read now."""
    rollouts = open_rollouts(target)
    body = rollouts.cluster.get(MODEL_DEPLOYMENT, rollouts.namespace, name) or {}
    known = next(filter(model.matches, list_revisions(body)), {})
    applied = body.get("spec", {}).get("model")
    earlier = (model.matches(applied) and applied.get("digest")) or known.get("digest", "")
    if known and not earlier:  # a digest would turn a rollback or a no-op into a new release
        return ""
    if is_server_uri(model.uri):
        return of_image
    try:
        return build_from_package(target, model, workspace)[0].digest
    except KNOWN_ERRORS:  # attaching the evidence reports the error
        return str(earlier)
