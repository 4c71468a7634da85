"""The operator's own metrics."""

from collections import Counter as Tally
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram, Info, Metric
from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import Collector
from sluice_core.api.serving import STREAM_LAGGING
from sluice_core.controller.health import MOST_DEPLOYMENTS
from sluice_core.message import get_code
from sluice_core.phase import DEGRADED, NOT_RECOMMENDED, RECOMMENDED, Phase, show_log_outcome
from sluice_core.types import Revision
from typing_extensions import override

from sluice_operator.backend.autoscaling_metrics import collect_autoscaling
from sluice_operator.controller.label_sync import LABELS_ON_TIME
from sluice_operator.controller.model_names import name_model
from sluice_operator.controller.server_limits import PACKAGE_REPLACED
from sluice_operator.controller.settings import Settings, settings_shown
from sluice_operator.controller.state import DeploymentState
from sluice_operator.controller.workqueue import Key
from sluice_operator.rollout.status import Status

PASS_BUCKETS = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0)
_WHO = ("namespace", "deployment")


@dataclass(frozen=True, slots=True)
class Deployments(Collector):
    """Builds per-deployment series at scrape time, so a deleted deployment leaves none."""

    known: Callable[[], Mapping[Key, DeploymentState]]
    """Returns the state of each deployment, or nothing while another replica leads."""

    @override
    def collect(self) -> Iterator[Metric]:
        phase = GaugeMetricFamily(
            "sluice_deployment_phase",
            "1 for the current phase of a deployment.",
            labels=(*_WHO, "phase"),
        )
        wanted = GaugeMetricFamily(
            "sluice_deployment_weight_wanted",
            "Desired percentage of requests for the candidate.",
            labels=_WHO,
        )
        observed = GaugeMetricFamily(
            "sluice_deployment_weight_observed",
            "Percentage of requests that the router sends to the candidate. Absent if unknown.",
            labels=_WHO,
        )
        ended = GaugeMetricFamily(
            "sluice_deployment_attempt_ended_seconds",
            "Unix time at which the last rollout attempt ended, by outcome.",
            labels=(*_WHO, "outcome"),
        )
        gates = GaugeMetricFamily(
            "sluice_deployment_gate_samples",
            "Samples that a gate has counted in the current attempt, by verdict.",
            labels=(*_WHO, "gate", "verdict"),
        )
        revisions = GaugeMetricFamily(
            "sluice_revision_info",
            "1 for each revision of a deployment, with its role and its model's name and version.",
            labels=(*_WHO, "revision", "model", "role"),
        )
        known = sorted(self.known().items())
        shown = known[:MOST_DEPLOYMENTS]
        for key, state in shown:
            status = state.status
            phase.add_metric((*key, state.phase or status.shown_phase), 1)
            wanted.add_metric(key, 0 if status.is_external else status.live_weight)
            if state.observed_weight is not None:
                observed.add_metric(key, state.observed_weight)
            if status.history:
                last = status.history[-1]
                logged = show_log_outcome(last.outcome.value, get_code(last.cause))
                outcome = logged if status.is_external else last.outcome.value
                ended.add_metric((*key, outcome), last.ended_at.timestamp())
            for name, gate in status.gates.items():
                evidence = gate.deciding.evidence
                gates.add_metric((*key, name, evidence.verdict.value), evidence.samples)
            for revision, role in _find_roles(status).items():
                model = name_model(revision, state.registry)
                revisions.add_metric((*key, revision.name, model, role), 1)
        yield from (phase, wanted, observed, ended, gates, revisions)
        yield from _collect_streams(shown)
        yield from _collect_governance(shown)
        yield _collect_labels(shown)
        yield _collect_packages(shown)
        yield from collect_autoscaling(
            (key, state.governed.enforce(state.wanted.spec), state.status)
            for key, state in known
            if state.wanted
        )


def _collect_streams(states: Iterable[tuple[Key, DeploymentState]]) -> Iterator[Metric]:
    lagging = GaugeMetricFamily(
        "sluice_deployment_stream_lagging",
        "1 while a stream is behind by more than maxLag or cannot be consumed, and otherwise 0.",
        labels=(*_WHO, "reason"),
    )
    seconds = GaugeMetricFamily(
        "sluice_deployment_stream_lag_seconds",
        "Age of the oldest record that waits for a stream worker. Absent if unknown.",
        labels=(*_WHO, "worker"),
    )
    for key, state in states:
        for one in state.external.conditions:
            if one.type == STREAM_LAGGING and one.status is not None:
                lagging.add_metric((*key, one.reason), int(one.status))
        for worker in state.external.stream.workers if state.external.stream else ():
            seconds.add_metric((*key, worker.name), worker.lag_seconds)
    yield from (lagging, seconds)


def _collect_labels(states: Iterable[tuple[Key, DeploymentState]]) -> Metric:
    late = GaugeMetricFamily(
        "sluice_deployment_labels_late",
        "1 while the condition LabelsOnTime is False. Absent otherwise.",
        labels=(*_WHO, "reason"),
    )
    for key, state in states:
        for one in state.external.conditions:
            if one.type == LABELS_ON_TIME:
                late.add_metric((*key, one.reason), 1)
    return late


def _collect_packages(states: Iterable[tuple[Key, DeploymentState]]) -> Metric:
    replaced = GaugeMetricFamily(
        "sluice_deployment_package_replaced",
        "1 while a server has loaded another package than its revision had. Absent otherwise.",
        labels=_WHO,
    )
    for key, state in states:
        if any(one.get("reason") == PACKAGE_REPLACED for one in state.known.get("conditions", ())):
            replaced.add_metric(key, 1)
    return replaced


def _collect_governance(states: Iterable[tuple[Key, DeploymentState]]) -> Iterator[Metric]:
    waiting = GaugeMetricFamily(
        "sluice_deployment_clearance_waiting_since_seconds",
        "Unix time since which a model has waited for clearance. Absent if none is waiting.",
        labels=(*_WHO, "reason"),
    )
    stable = GaugeMetricFamily(
        "sluice_deployment_stable_clearance",
        "1 for the state of the stable model under its GovernancePolicy. Absent without a policy.",
        labels=(*_WHO, "state"),
    )
    for key, state in states:
        governed, held = state.governed, state.status.waiting
        settings = governed.status and governed.status.settings
        since = held.since if held else settings and settings.waiting_since
        if since and governed.clearance:
            is_frozen = {one.name for one in governed.clearance.unmet} == {"Freeze"}
            reason = "Frozen" if is_frozen else "RequirementsUnmet"
            waiting.add_metric((*key, reason), since.timestamp())
        if governed.status and governed.status.stable:
            stable.add_metric((*key, governed.status.stable.state), 1)
    yield from (waiting, stable)


def _find_roles(status: Status) -> dict[Revision, str]:
    """Return one role per revision. Of two roles, the later one in this function is used."""
    roles = {
        "removed": status.history[-1].revision if status.history else None,
        "standby": status.standby,
        "previous": status.previous,
        "candidate": status.candidate,
        "stable": status.stable,
    }
    return {revision: role for role, revision in roles.items() if revision}


class Metrics:
    """The metrics of one process, in a separate registry."""

    def __init__(
        self, settings: Settings, known: Callable[[], Mapping[Key, DeploymentState]] = dict
    ) -> None:
        self.registry = CollectorRegistry()
        self.registry.register(Deployments(known))
        self.passes = Counter(
            "sluice_turns",
            "Reconcile passes of ModelDeployments, by result.",
            ["result"],
            registry=self.registry,
        )
        self.pass_seconds = Histogram(
            "sluice_turn_seconds",
            "Duration of one reconcile pass, including API requests.",
            buckets=PASS_BUCKETS,
            registry=self.registry,
        )
        self.records = Counter(
            "sluice_records",
            "Writes of RolloutRuns, events and action results, by result.",
            ["result"],
            registry=self.registry,
        )
        self.leading = Gauge(
            "sluice_leading", "1 while this replica is the leader.", registry=self.registry
        )
        self.waiting = Gauge(
            "sluice_queue_length",
            "Deployments queued for their next reconcile pass.",
            registry=self.registry,
        )
        self.overdue = Gauge(
            "sluice_queue_oldest_seconds",
            "Time that the most overdue deployment has been waiting for a worker.",
            registry=self.registry,
        )
        self.deployments = Gauge(
            "sluice_deployments", "Deployments by phase.", ["phase"], registry=self.registry
        )
        info = Info(
            "sluice_settings", "The operator's settings, without passwords.", registry=self.registry
        )
        info.info(settings_shown(settings))

    def count(self, states: Iterable[DeploymentState]) -> None:
        """Update the number of deployments in each phase."""
        tally = Tally(state.phase or state.status.shown_phase for state in states)
        for phase in (
            *(phase.value for phase in Phase),
            "Paused",
            DEGRADED,
            RECOMMENDED,
            NOT_RECOMMENDED,
        ):
            self.deployments.labels(phase=phase).set(tally[phase])
