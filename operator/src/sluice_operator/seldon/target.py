"""Where one ModelDeployment lives in a cluster, and how its servers are equipped."""

from dataclasses import dataclass, field

from sluice_operator.api.autoscaling import Autoscaling
from sluice_operator.api.v1alpha1 import Backend, Spec


@dataclass(frozen=True, slots=True, kw_only=True)
class LedgerToken:
    """Where model servers find the ledger's token, in the namespace of their deployment."""

    secret: str
    key: str


@dataclass(frozen=True, slots=True, kw_only=True)
class DeploymentTarget:
    """Everything about a deployment that its objects need, beside the wanted routing."""

    namespace: str
    deployment: str
    owner_uid: str = ""
    """uid of the ModelDeployment; without it objects have no owner, and outlive it."""
    backend: Backend = field(default_factory=Backend)
    memory: str = ""
    replicas: int | None = None
    """Copies of each revision; None leaves them to whoever scales the Models."""
    autoscaling: Autoscaling | None = None
    secret_name: str = ""
    """Secret with the credentials for one model; another one keeps the Secret that it has."""
    secret_for: str = ""
    """URI of that model."""
    ledger: str = ""
    """Ledger that the model servers write predictions to; empty to record nothing."""
    ledger_token: LedgerToken | None = None
    """For Seldon Core 1, whose Pods Sluice describes; those of a Server have it from the chart."""


def build_target(
    namespace: str, deployment: str, owner_uid: str, spec: Spec, ledger: str
) -> DeploymentTarget:
    """The place that a spec asks for; servers write to the ledger that answers its gates."""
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
