"""Attaches a model's evidence to a governed namespace, so that users need no extra step."""

from collections.abc import Iterable
from pathlib import Path

from sluice_base.masking import hide_passwords
from sluice_base.text import Text
from sluice_core.api.attestation import AttestationSpec, ModelAttestation
from sluice_core.api.server import get_model_uri, is_server_uri
from sluice_kube.resources import MODEL_DEPLOYMENT, Object, status_of
from sluice_operator.controller.rollouts import Rollouts
from sluice_operator.registry.uri import parse_alias

from sluice.services.installation.choice import choose_installation
from sluice.services.installation.governance_objects import create_record, is_governed
from sluice.services.installation.target import DEFAULT_WORKSPACE, Target, format_hint
from sluice.services.messages.errors import KNOWN_ERRORS, format_message
from sluice.services.messages.notices import warn
from sluice.services.rollouts.status import open_rollouts
from sluice.services.rollouts.waiting import Model, list_stable_revisions


def attach_to_deployments(
    target: Target, names: Iterable[str], workspace: Path = DEFAULT_WORKSPACE
) -> None:
    """Attach the evidence of the models that these deployments specify. A failure only warns."""
    rollouts = open_rollouts(target)
    for name in names:
        body = rollouts.cluster.get(MODEL_DEPLOYMENT, rollouts.namespace, name)
        if body is None or not is_governed(rollouts, body):
            continue
        stated = body["spec"]["model"]
        model = Model(uri=get_model_uri(stated), digest=stated.get("digest", ""))
        if is_server_uri(model.uri):
            continue
        found = fetch_attestations(target, model, workspace)
        submit(target, rollouts, model, found)
        if not model.digest and not parse_alias(model.uri) and not _is_return(body, model):
            value = f" to {found[0].digest}" if found else ""
            warn(f"{name}: the GovernancePolicy requires a digest; set spec.model.digest{value}")


def _is_return(body: Object, model: Model) -> bool:
    """Return whether this is a rollback, which a new digest would turn into a new release."""
    is_stable = model.matches(status_of(body).get("stable"))
    earlier = (one for one in list_stable_revisions(body) if not one.get("digest"))
    return not is_stable and any(map(model.matches, earlier))


def fetch_attestations(target: Target, model: Model, workspace: Path) -> list[AttestationSpec]:
    """Build a model's attestations from its package. If that fails, warn and return none."""
    if is_server_uri(model.uri):
        return []
    try:
        return build_from_package(target, model, workspace)
    except KNOWN_ERRORS as error:
        _warn_unattached(target, model, error)
        return []


def build_from_package(target: Target, model: Model, workspace: Path) -> list[AttestationSpec]:
    """Build a model's attestations from its package, without loading the model."""
    from sluice.services.approvals.attestations import build_attestations  # noqa: PLC0415 - slow to import
    from sluice.services.installation.registry_access import open_registry  # noqa: PLC0415 - slow to import

    with open_registry(
        target, choose_installation(target).find_workspace(workspace), None
    ) as registry:
        return build_attestations(model.uri, registry, model.digest)


def submit(
    target: Target, rollouts: Rollouts, model: Model, specs: Iterable[AttestationSpec]
) -> bool:
    """Create the missing attestations, and return whether there were any. A failure only warns."""
    from sluice.services.approvals.attestations import build_object  # noqa: PLC0415 - slow to import

    records = (ModelAttestation.model_validate(build_object(spec)) for spec in specs)
    try:
        created = [create_record(rollouts.cluster, rollouts.namespace, one) for one in records]
    except KNOWN_ERRORS as error:
        _warn_unattached(target, model, error)
        return False
    return any(created)


def _warn_unattached(target: Target, model: Model, error: BaseException) -> None:
    uri = hide_passwords(model.uri)
    warn(
        Text(
            "cannot attach the evidence of {}: {}. A user with access to the package can run {}",
            uri,
            format_message(error),
            format_hint(target, "stage", "attest", uri),
        )
    )
