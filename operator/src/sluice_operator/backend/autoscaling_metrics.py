"""Exports `spec.autoscaling`, so that recording rules can turn load into a number of Pods."""

from collections.abc import Iterable, Iterator

from prometheus_client import Metric
from prometheus_client.core import GaugeMetricFamily
from sluice_core.api.v1alpha1 import Spec

from sluice_operator.rollout.status import Status


def collect_autoscaling(
    deployments: Iterable[tuple[tuple[str, str], Spec, Status]],
) -> Iterator[Metric]:
    """Yield the metrics of autoscaled deployments, given each one's key, spec and status."""
    settings = GaugeMetricFamily(
        "sluice_autoscaling_setting",
        "Values of spec.autoscaling, by field. Latencies are in seconds.",
        labels=("namespace", "deployment", "field"),
    )
    shadows = GaugeMetricFamily(
        "sluice_autoscaling_shadow",
        "1 for a revision that receives mirrored requests, which do not count as load.",
        labels=("namespace", "deployment", "revision"),
    )
    for key, spec, status in deployments:
        if (scaling := spec.autoscaling) is None:
            continue
        settings.add_metric((*key, "maxReplicas"), scaling.max_replicas)
        settings.add_metric((*key, "targetInFlight"), scaling.target_in_flight)
        if scaling.target_latency:
            settings.add_metric((*key, "targetLatency"), scaling.target_latency.total_seconds())
        for name in status.routing.routes.mirror:
            shadows.add_metric((*key, name), 1)
    yield from (settings, shadows)
