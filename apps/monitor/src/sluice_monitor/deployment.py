"""The parts of a ModelDeployment that the monitor reads."""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime
from typing import Self

from sluice_components.predict.batch_revision import name_batch_revision
from sluice_core.api.metric import METRICS, Family
from sluice_core.api.monitor import Monitor
from sluice_core.api.server import Server
from sluice_core.api.status import GovernanceStatus, ModelDeploymentStatus, RevisionStatus
from sluice_core.governance.settings import read_serving_spec
from sluice_core.model_name import format_model
from sluice_core.phase import RECOMMENDED
from sluice_kube.interface import Plain
from sluice_kube.resources import (
    DEPLOYMENT_LABEL,
    MANAGED_BY,
    MODEL_DEPLOYMENT,
    Kind,
    Object,
    name_of,
    namespace_of,
    status_of,
)

from sluice_monitor.proven_traffic import Proof


@dataclass(frozen=True, slots=True, kw_only=True)
class Deployment:
    """A snapshot of one deployment."""

    namespace: str
    name: str
    uid: str
    spec: Monitor
    stable: RevisionStatus
    """The stable revision. Its name is empty until the first model is serving."""
    previous: str
    """The revision to which a rollback would return, during a bake."""
    promoted_at: datetime
    """When the stable revision was first promoted, as far as the status records it."""
    challenger: str = ""
    """The candidate, or else the revision of the last attempt if it is not the stable one."""
    is_on_trial: bool = False
    governance: GovernanceStatus | None = None
    overturned: str = ""
    """How late labels contradict the promotion of the stable revision."""
    proof: Proof | None = None
    """How the stable revision's quality was proven, until the next rollout starts."""
    releases: tuple[tuple[RevisionStatus, datetime], ...] = ()
    """The promotions that the status records and that were not undone, oldest first."""

    @classmethod
    def from_object(cls, body: Object) -> Self:
        """Parse a ModelDeployment that has passed admission."""
        status = ModelDeploymentStatus.model_validate(status_of(body))
        stable = status.stable or RevisionStatus()
        if status.phase == RECOMMENDED:  # the version that it replaces still serves
            former = (
                one.revision for one in reversed(status.history[:-1]) if one.outcome == "Promoted"
            )
            stable = next(former, stable)
        promotions = (
            attempt.ended_at
            for attempt in status.history
            if attempt.outcome == "Promoted" and attempt.revision.name == stable.name
        )
        baking_since = status.since if status.previous else None
        last = status.history[-1].revision.name if status.history else ""
        challenger = status.candidate.name if status.candidate else last
        created = datetime.fromisoformat(body["metadata"]["creationTimestamp"])
        promoted_at = next(promotions, baking_since) or created
        return cls(
            namespace=namespace_of(body),
            name=name_of(body),
            uid=body["metadata"]["uid"],
            spec=Monitor.model_validate(read_serving_spec(body).get("monitor") or {}),
            stable=stable,
            previous=status.previous.name if status.previous else "",
            promoted_at=promoted_at,
            proof=_find_proof(status),
            releases=(*_list_replaced(status, stable), (stable, promoted_at)),
            challenger="" if challenger == stable.name else challenger,
            is_on_trial=status.candidate is not None,
            governance=status.governance,
            overturned=status.follow_up.finding if status.follow_up else "",
        )

    @property
    def model(self) -> str:
        """The name and version of the stable model. An earlier operator reports only its URI."""
        return self.stable.model or format_model(self.stable.uri)

    @property
    def logged(self) -> Server | None:
        """The settings of the stable version in log-only mode."""
        server = self.stable.server
        return server if server and not server.is_relayed else None

    def build_object(self, kind: Kind, name: str, **spec: object) -> Plain:
        """Build an object that this deployment owns, so that Kubernetes deletes both together."""
        owner = {
            "apiVersion": MODEL_DEPLOYMENT.api_version,
            "kind": MODEL_DEPLOYMENT.kind,
            "name": self.name,
            "uid": self.uid,
        }
        return {
            "apiVersion": kind.api_version,
            "kind": kind.kind,
            "metadata": {
                "name": name,
                "namespace": self.namespace,
                "labels": MANAGED_BY | {DEPLOYMENT_LABEL: self.name},
                "ownerReferences": [owner],
            },
            "spec": {"deployment": self.name, **spec},
        }


def _find_proof(status: ModelDeploymentStatus) -> Proof | None:
    is_last = status.history and status.history[-1].outcome == "Promoted"
    if status.candidate or not (status.previous or is_last):
        return None  # the gates belong to another revision
    quality = {name.value for name, one in METRICS.items() if one.family is Family.QUALITY}
    safe = [one for one in status.gates if one.metric in quality and one.verdict == "Safe"]
    if not safe:
        return None
    is_live = any(one.samples and not one.from_backtest for one in safe)
    return Proof.LIVE if is_live else Proof.BACKTEST


def _list_replaced(
    status: ModelDeploymentStatus, stable: RevisionStatus
) -> Iterator[tuple[RevisionStatus, datetime]]:
    undone = {one.revision.name for one in status.history if one.outcome == "Undone"}
    for one in status.history:
        if one.outcome == "Promoted" and one.revision.name == stable.name:
            return
        if one.outcome == "Promoted" and one.ended_at and one.revision.name not in undone:
            yield one.revision, one.ended_at


def list_ledger_revisions(revision: str) -> tuple[str, str]:
    """Return the ledger names of a revision's online and batch predictions."""
    return revision, name_batch_revision(revision)
