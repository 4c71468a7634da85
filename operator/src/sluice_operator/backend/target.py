"""The location of a ModelDeployment in a cluster, and the settings of its model servers."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from sluice_core.api.serving import Autoscaling
from sluice_core.api.v1alpha1 import Backend, Spec
from sluice_core.types import DesiredTraffic, Revision

from sluice_operator.backend.observed import ObservedObjects


@dataclass(frozen=True, slots=True, kw_only=True)
class LedgerToken:
    """The Secret and key of the ledger token, in the namespace of the deployment."""

    secret: str
    key: str


@dataclass(frozen=True, slots=True, kw_only=True)
class RunningRevision:
    """The settings of a revision that a scaler or an earlier spec may have chosen."""

    replicas: int
    memory: str
    secret_name: str


@dataclass(frozen=True, slots=True, kw_only=True)
class DeploymentTarget:
    """Everything that a deployment's objects are rendered from, other than the routing."""

    namespace: str
    deployment: str
    owner_uid: str = ""
    """The UID of the ModelDeployment. Without it, objects have no owner and outlive it."""
    backend: Backend = field(default_factory=Backend)
    memory: str = ""
    replicas: int | None = None
    """The replicas of each revision. None leaves them to an external scaler."""
    autoscaling: Autoscaling | None = None
    secret_name: str = ""
    """The Secret with the credentials for `secret_for`. Other models keep their Secrets."""
    secret_for: str = ""
    """The URI of the model that `secret_name` is for."""
    ledger: str = ""
    """The ledger that model servers write predictions to. Empty disables recording."""
    ledger_token: LedgerToken | None = None
    """The token for Seldon Core 1 Pods. The Pods of a Server get theirs from the chart."""
    running: Mapping[str, RunningRevision] = field(default_factory=dict)
    """The revisions on either backend, whose settings a move carries over."""
    candidate: str = ""
    """The name of the candidate in the stored status."""
    registered: Mapping[str, str] = field(default_factory=dict)
    """The registry's digest for the newest revision, which is known before any server starts."""


def build_target(
    namespace: str, deployment: str, owner_uid: str, spec: Spec, ledger: str
) -> DeploymentTarget:
    """Return the target for a spec. Its servers write to the ledger that its gates read."""
    return DeploymentTarget(
        namespace=namespace,
        deployment=deployment,
        owner_uid=owner_uid,
        ledger=ledger,
        backend=spec.backend,
        memory=spec.model.memory,
        replicas=spec.model.replicas,
        autoscaling=spec.autoscaling,
        secret_name=spec.model.secret_name or "",
        secret_for=spec.model.uri,
    )


def retry_annotation(
    routing: DesiredTraffic, revision: Revision, name: str, seen: ObservedObjects, held: str
) -> str:
    """Return the retry annotation: a new time to reload the model, or else the current value.

    Args:
        routing: The desired routing.
        revision: The revision whose package is requested.
        name: The Model or predictor that serves it, as named in `seen.failed_now`.
        seen: The state observed in this pass.
        held: The current value of the annotation.
    """
    if routing.preparing_since is None or revision != (routing.candidate or routing.stable):
        return held
    return routing.preparing_since.isoformat() if name in seen.failed_now else held


def find_digest(target: DeploymentTarget, routing: DesiredTraffic, revision: Revision) -> str:
    """Return the digest that a revision's servers must require, or "" while none is known."""
    return routing.pin(revision).digest or target.registered.get(revision.name, "")


def choose_secret(
    target: DeploymentTarget,
    routing: DesiredTraffic,
    revision: Revision,
    seen: ObservedObjects,
    held: str | None,
) -> str:
    """Return the revision's Secret name, or "". `held` is its current one, or None if it is new.

    The Secret in the spec belongs to the spec's model. A stable revision with another URI keeps its
    own Secret, or it could not be fetched again. During a rollout, a ready revision keeps its
    Secret because a change restarts its server. One that is not ready may need the new Secret.
    """
    if held is None and (moving := target.running.get(revision.name)):
        held = moving.secret_name
    is_free = held is None or follows_spec(target, routing, revision, seen)
    return target.secret_name if is_free else held or ""


def follows_spec(
    target: DeploymentTarget, routing: DesiredTraffic, revision: Revision, seen: ObservedObjects
) -> bool:
    """Return whether `spec.model` describes this revision, and its servers may restart now."""
    at_rest = routing.candidate is None and routing.previous is None
    return revision.uri == target.secret_for and (at_rest or revision.name not in seen.ready)
