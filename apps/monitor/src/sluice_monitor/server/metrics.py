"""Exports the monitor's findings as Prometheus series, on which alerts are based.

Only the worst features have their own series, so cardinality does not grow with the model's inputs.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from itertools import product
from typing import Final, Protocol

from prometheus_client import CollectorRegistry, Metric
from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import Collector
from sluice_base.times import format_timestamp
from sluice_core.api.incident import Incident
from sluice_core.api.modelmonitor import NOT_PROVEN, SkewShares
from sluice_core.controller.health import MOST_DEPLOYMENTS
from sluice_core.text import format_message, to_one_line
from typing_extensions import override

from sluice_monitor.controller import Watched
from sluice_monitor.runbook import RUNBOOK, format_link

STATES: Final = ("Ok", "Unverified", "Suspected", "Alarm", "Waiting", "Unknown")
FAMILIES: Final = {
    "leading": "1 while this replica holds the lease.",
    "last_pass_seconds": "When the last pass ended (Unix time); absent before the first.",
    "deployments": "Monitored deployments by state.",
    "incident": "1 for each incident that is not closed; its labels provide the text of the alert.",
    "retraining_exhausted": (
        "1 for each deployment whose incident has used all its retraining runs."
    ),
    "alarms": "Signals of a deployment that are in alarm; absent while their state is unknown.",
    "suspected": "Signals of a deployment that show a large change that is not yet proven.",
    "rows": "Rows that the stable revision has predicted.",
    "drift_impact": "Drift times feature importance, summed over the inputs.",
    "performance": "Accuracy or mean absolute error: expected, measured and estimated.",
    "skew": "Share of recent sampled rows by verdict: equal, lag, unknown or wrong.",
    "feature_skew": "The same share for a feature, if it is not 0 and the verdict is not equal.",
    "skew_unchecked": "1 for each deployment whose served features cannot be checked.",
}
"""Gauges, without the prefix `sluice_monitor_`."""
MAX_FEATURE_SERIES: Final = 10

Sample = tuple[str, dict[str, str], float]
"""Family, labels and value."""


class SnapshotSource(Protocol):
    """The part of a `MonitorController` that the collector reads."""

    @property
    def last_pass_at(self) -> datetime | None:
        """When the last pass ended, or None until the snapshot is complete."""
        ...

    def snapshot(self) -> Sequence[Watched]:
        """Return every monitored deployment."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class MonitorCollector(Collector):
    """Builds the series on each scrape, so that a deleted deployment has none."""

    get_controller: Callable[[], SnapshotSource | None]
    """Returns the controller, or None while another replica is the leader."""
    installation: str = "local"
    """Distinguishes this monitor and its replicas from others in the same Prometheus."""
    flags: str | None = None
    """The CLI flags that locate a deployment. None means its `--namespace` in a cluster."""
    runbook: str = RUNBOOK
    """The runbook for deployments that do not specify one."""

    @override
    def collect(self) -> Iterator[Metric]:
        families = {
            name: GaugeMetricFamily(f"sluice_monitor_{name}", meaning)
            for name, meaning in FAMILIES.items()
        }
        for name, labels, value in self._list_samples():
            family = families[name]
            family.add_sample(family.name, {"installation": self.installation, **labels}, value)
        yield from families.values()

    def _list_samples(self) -> Iterator[Sample]:
        controller = self.get_controller()
        yield "leading", {}, controller is not None
        # alert rules treat an incident as closed if it is absent and `last_pass_seconds` is present
        if controller is None or (last_pass_at := controller.last_pass_at) is None:
            return
        yield "last_pass_seconds", {}, last_pass_at.timestamp()
        snapshot = sorted(controller.snapshot(), key=lambda one: (one.namespace, one.name))
        states = Counter(one.status.state or "Unknown" for one in snapshot)
        for state in STATES:
            yield "deployments", {"state": state}, states[state]
        for watched in snapshot:
            yield from self._list_alerts(watched)
        for watched in snapshot[:MOST_DEPLOYMENTS]:
            yield from _list_figures(watched)
            yield from _list_skew(watched)

    def _list_alerts(self, watched: Watched) -> Iterator[Sample]:
        if (incident := watched.incident) is not None:
            section = next(iter(incident.status.signals), "signals")
            yield "incident", self._address(watched, section) | _describe(incident), 1
        if watched.retraining_exhausted:
            labels = self._address(watched, "SluiceRetrainingExhausted")
            yield "retraining_exhausted", labels | {"summary": _clean(watched.status.retraining)}, 1
        if any(one.problem for one in watched.status.skew):
            labels = self._address(watched, "SluiceSkewUnchecked")
            yield "skew_unchecked", labels, 1

    def _address(self, watched: Watched, section: str) -> dict[str, str]:
        """Return the labels that route an alert and link to its runbook."""
        return {
            "namespace": watched.namespace,
            "deployment": watched.name,
            "owner": _clean(watched.spec.owner),
            "runbook": format_link(watched.spec, self.runbook, section),
            "flags": f"--namespace {watched.namespace}" if self.flags is None else self.flags,
        }


def build_registry(collector: MonitorCollector) -> CollectorRegistry:
    """Return a registry that contains only this collector."""
    registry = CollectorRegistry()
    registry.register(collector)
    return registry


def _describe(incident: Incident) -> dict[str, str]:
    status = incident.status
    return {
        "incident": incident.metadata.name,
        "severity": status.severity or "warning",
        "state": status.state.value,
        # equal for all incidents that open in one pass, so Alertmanager groups by it
        "opened": _format_time(status.opened_at),
        "decay_joined": _format_time(status.decay_joined_at),
        "model": status.model,
        "signals": ", ".join(status.signals),
        "summary": _clean(status.summary),
    }


def _list_figures(watched: Watched) -> Iterator[Sample]:
    status = watched.status
    labels = {"namespace": watched.namespace, "deployment": watched.name}
    yield "rows", labels, status.rows
    if status.state not in {"Ok", "Unverified", "Suspected", "Alarm"}:
        return
    yield "alarms", labels, sum(one.status == "True" for one in status.conditions)
    yield "suspected", labels, sum(one.reason == NOT_PROVEN for one in status.conditions)
    if status.history:
        yield "drift_impact", labels, status.history[-1].impact
    if (figure := status.performance) is None:
        return
    # a graph cannot show the message that marks an estimate as unreliable
    estimated = () if figure.message else figure.estimated
    values = {
        "expected": figure.expected,
        "measured": figure.measured[-1].value if figure.measured else None,
        "estimated": estimated[-1].value if estimated else None,
    }
    for kind, value in values.items():
        if value is not None:
            yield "performance", labels | {"figure": figure.name, "kind": kind}, value


def _list_skew(watched: Watched) -> Iterator[Sample]:
    own = {"namespace": watched.namespace, "deployment": watched.name}
    for skew, verdict in product(watched.status.skew, SkewShares.model_fields):
        labels = own | {"revision": skew.revision, "verdict": verdict}
        if skew.rows:
            yield "skew", labels, getattr(skew, verdict)
        for one in skew.features[:MAX_FEATURE_SERIES] if verdict != "equal" else ():
            if share := getattr(one, verdict):
                yield "feature_skew", labels | {"feature": one.name}, share


def _format_time(moment: datetime | None) -> str:
    return format_timestamp(moment) if moment else ""


def _clean(text: str) -> str:
    return format_message(to_one_line(text))
