"""Seldon Core 2 autoscaling: an HPA scales a revision's Server, and its Model follows. No I/O.

Kubernetes cannot scale a resource without a selector, and Models in 2.6.0 have none. That release
also removes the route of a Model with more replicas than Pods. A Model therefore grows only into
ready Pods, one Pod is kept spare, and the HPA's bounds never remove a Pod that the Model needs.

Source: validateAndParseSelector in Kubernetes' pkg/controller/podautoscaler/horizontal.go.
"""

from dataclasses import dataclass

from sluice_core.api.serving import Autoscaling
from sluice_kube.interface import Plain
from sluice_kube.resources import SELDON_SERVER, Object, name_of, status_of

from sluice_operator.backend.autoscaler import render_behavior, render_metric
from sluice_operator.backend.observed import ObservedObjects
from sluice_operator.backend.seldon.server_capacity import count_pods, keeps_routes, lacks_pods


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerSize:
    """The Pods of a revision's dedicated Server, and the replicas of its Model on that Server."""

    pods: int
    ready: int
    spare: int
    replicas: int
    """The replicas that the Model requests, or 0 while it is on another Server."""
    scheduled: int
    """The requested replicas as last reported by Seldon's scheduler."""

    def fit_replicas(self, most: int) -> int:
        """Return the number of replicas that a serving Model can safely request now."""
        grown = max(self.replicas, self.ready - self.spare)
        return max(min(grown, self.pods - self.spare, most), 1)

    def count_needed_pods(self, most: int) -> int:
        """Return the fewest Pods with which the Model keeps its route, whichever are down."""
        if not self.spare:
            return 1
        used = max(self.replicas, self.scheduled, self.fit_replicas(most))
        return min(used + self.pods - self.ready, self.pods)


def count_spare(seen: ObservedObjects) -> int:
    """Return how many Pods a Server needs in addition to its Model's replicas."""
    return 0 if any(keeps_routes(server) for server in seen.servers) else 1


def count_replicas(model: Object | None) -> int:
    """Return the replicas that a Model requests. Seldon's default is one."""
    return int(((model or {}).get("spec") or {}).get("replicas") or 1)


def measure_server(server: Object, model: Object | None, seen: ObservedObjects) -> ServerSize:
    """Measure a Server by its StatefulSet. In 2.6.0, it reports `Ready` even without Pods."""
    name, pods = name_of(server), count_pods(server)
    ready = seen.count_ready_pods(name)
    if ready is None:  # later releases can run a Server as a Deployment
        ready = pods if keeps_routes(server) and not lacks_pods(server) else 0
    here = model if model and model["spec"].get("server") == name else {}
    return ServerSize(
        pods=pods,
        ready=min(ready, pods),
        spare=count_spare(seen),
        replicas=count_replicas(here) if here else 0,
        scheduled=int(status_of(here).get("replicas") or 0),
    )


def render_autoscaler(
    deployment: str, server: str, scaling: Autoscaling, size: ServerSize
) -> Plain:
    """Return the spec of a Server's HorizontalPodAutoscaler."""
    needed = size.count_needed_pods(scaling.max_replicas)
    kind = {"apiVersion": SELDON_SERVER.api_version, "kind": SELDON_SERVER.kind}
    return {
        "scaleTargetRef": {**kind, "name": server},
        "minReplicas": max(scaling.min_replicas + size.spare, needed),
        "maxReplicas": max(scaling.max_replicas + size.spare, needed),
        "metrics": [render_metric(deployment, size.spare)],
        "behavior": render_behavior(scaling),
    }
