"""Checks the clearance of a deployment before a batch."""

from datetime import UTC, datetime

from sluice_components.predict.clearance import check_clearance
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import (
    CLUSTER_GATE_TEMPLATE,
    GATE_TEMPLATE,
    GOVERNANCE_POLICY,
    Object,
    name_of,
    namespace_of,
)

from sluice.services.installation.target import Target
from sluice.services.messages.notices import warn
from sluice.services.rollouts.status import open_rollouts


def require_clearance(place: Target, deployment: Object) -> Object:
    """Return the deployment as a batch may use it, which excludes a withdrawn candidate.

    Raises:
        UnapprovedModelError: The stable model is no longer approved.
    """
    now = datetime.now(UTC)
    if place.traits.needs_start and deployment.get("status"):
        deployment = _assess_again(open_rollouts(place).cluster, deployment, now)
    if warning := check_clearance(deployment, now):
        warn(warning)
    return deployment


def _assess_again(objects: KubernetesApi, deployment: Object, now: datetime) -> Object:
    """Update the status in memory, because a local batch does not need `sluice up` to run."""
    shown = deployment["status"]
    if not objects.list(GOVERNANCE_POLICY):
        return {**deployment, "status": shown | {"governance": None}}
    # These are slow to import, and only needed under a policy.
    from sluice_operator.controller import clearance_status, desired_spec, restore  # noqa: PLC0415
    from sluice_operator.controller.clearance import Clearances, Governed  # noqa: PLC0415
    from sluice_operator.controller.governance_objects import GOVERNANCE_KINDS  # noqa: PLC0415
    from sluice_operator.kube.cache import ObjectCache  # noqa: PLC0415

    store, status = ObjectCache(), restore.parse_status(deployment)
    for kind in (*GOVERNANCE_KINDS, GATE_TEMPLATE, CLUSTER_GATE_TEMPLATE):
        store.resync(kind, "", objects.list(kind))
    spec = desired_spec.resolve_desired_spec(deployment, store, status, None, None).spec
    if status.waiting is None:
        spec = desired_spec.freeze_spec(spec, status)  # names the running model instead of an alias
    key = namespace_of(deployment), name_of(deployment)
    known = clearance_status.restore_governance(deployment)
    found = Clearances(store).observe(key, spec, status, Governed(status=known), now)
    changes: dict[str, object] = {"governance": found.status and found.status.to_dict()}
    if status.candidate and found.clearance and found.clearance.must_stop:
        changes["traffic"] = {}
    return {**deployment, "status": shown | changes}
