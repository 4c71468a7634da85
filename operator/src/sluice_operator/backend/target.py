"""The location of a ModelDeployment in a cluster, and the settings of its model servers."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from sluice_core.api.autoscaling import Autoscaling
from sluice_core.api.v1alpha1 import Backend, Spec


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
