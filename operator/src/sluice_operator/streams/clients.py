"""Adds a deployment's stream to the clients of its reconcile pass."""

from dataclasses import dataclass, replace
from functools import partial

from sluice_core.api.v1alpha1 import Spec
from sluice_core.phase import Phase
from sluice_core.types import DesiredTraffic, ServingStatus, UserTraffic
from sluice_kube.resources import Object, name_of, namespace_of

from sluice_operator.evidence.by_user import EvidenceByUser
from sluice_operator.rollout.interfaces import Clients, ServingEngine
from sluice_operator.streams.combined import CombinedEvidence
from sluice_operator.streams.evidence import RecordEvidence
from sluice_operator.streams.report import WAITING, Report
from sluice_operator.streams.watch import StreamWatch

STILL_SCORING = "the stream scorer has not confirmed the rollback yet"


def add_stream(watch: StreamWatch, clients: Clients, body: Object, spec: Spec) -> Clients:
    """Return clients that count records, and that include the scorer in a rollback."""
    if spec.stream is None or spec.stream.input is None:
        return replace(clients, evidence=CombinedEvidence(clients.evidence, None))
    key, status = (namespace_of(body), name_of(body)), body.get("status") or {}
    reading, serving = watch.read(key), clients.serving
    if status.get("phase") == Phase.ROLLING_BACK:
        epoch = status.get("traffic", {}).get("epoch", 0)
        if reading.is_pending or any(_may_use_old_routes(one, epoch) for one in reading.reports):
            serving = _UnconfirmedEngine(serving)
    counted = RecordEvidence(reading)
    records = EvidenceByUser(counted, counted)
    return replace(
        clients,
        serving=serving,
        evidence=CombinedEvidence(clients.evidence, records),
        find_outage=lambda name: clients.find_outage(name) or watch.find_outage(key, name),
        find_user_traffic=partial(_find_user_traffic, clients, records),
    )


def _may_use_old_routes(report: Report, epoch: int) -> bool:
    """Return whether the scorer can still deliver a result of the candidate."""
    if report.epoch is None or report.scorer is None or report.epoch >= epoch:
        return False
    return report.scorer.state != WAITING or report.candidate_weight > 0


def _find_user_traffic(
    clients: Clients, records: EvidenceByUser, rollout: str
) -> UserTraffic | None:
    gateway, scorer = clients.find_user_traffic(rollout), records.find_user_traffic(rollout)
    if scorer is None:
        return gateway
    users = gateway or UserTraffic()
    return replace(
        users,
        gateways=max(users.gateways, 1),
        has_dominant_user=users.has_dominant_user or scorer.has_dominant_user,
    )


@dataclass(frozen=True, slots=True)
class _UnconfirmedEngine:
    """A `ServingEngine` whose routes are unknown, because a scorer still uses earlier ones."""

    engine: ServingEngine

    def observe(self, name: str) -> ServingStatus:
        serving = self.engine.observe(name)
        return replace(serving, routes=None, error=serving.error or STILL_SCORING)

    def route(self, name: str, routing: DesiredTraffic) -> None:
        self.engine.route(name, routing)
