"""Computes how many replicas the Servers can hold, and whether Envoy reaches them. No I/O.

A Model with more replicas than its Server has Pods is not loaded at all. Up to 2.6.0, a serving
Model also loses its route, even if a Pod only restarts. On those releases, one Pod is kept spare.

Source: scheduler/pkg/store/memory_status.go, FailedScheduling.

Later releases keep sending requests to every Pod that ever held a Model of an Experiment, and the
Pod returns 404 if the Model has moved. On those releases, a Model with several replicas is placed
on all Pods, so that it cannot move.

Source: scheduler/pkg/envoy/xdscache/seldoncache.go, AddClustersForRoute.

No Model status reports whether Envoy can reach a Server's Pods. A Model is ready once an agent has
loaded it, and stays ready while that agent runs. Envoy finds the agent by a DNS name that exists
only while its Pod is ready. It retries the lookup after 5 s, or when the name server's cache
expires.

Source: toServices in operator/controllers/reconcilers/server, and MakeCluster in
scheduler/pkg/envoy/resources, of Seldon Core 2.6.0.
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from datetime import datetime

from sluice_base.times import parse_timestamp
from sluice_kube.resources import (
    DEPLOYMENT_LABEL,
    Object,
    labels_of,
    list_conditions,
    name_of,
    namespace_of,
)

from sluice_operator.backend.observed import ObservedObjects
from sluice_operator.backend.target import DeploymentTarget

SERVER_CONFIG = "mlserver"
"""The ServerConfig of the Servers that Sluice creates."""
KEEPS_ROUTES = "StatefulSetOrDeploymentReady"
"""A Server condition of releases that keep routing to available replicas (2.10 and later)."""

UNREADY_REASON = "replicas does not match desired replicas"
"""The suffix of a Server's reason when some Pods are not ready. Other reasons are errors."""

Size = tuple[int, bool, bool]
"""A Server's Pod count, whether it keeps routes when a Pod is missing, and whether one is."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerCapacity:
    """The capacity of a Server that can host a Model."""

    server: str
    pods: int
    keeps: bool
    """Whether replicas keep serving while others are missing."""

    @property
    def spare(self) -> int:
        """The number of Pods to keep spare."""
        return 0 if self.keeps or self.pods == 1 else 1

    @property
    def replicas(self) -> int:
        """The maximum number of replicas that a Model may request on this Server."""
        return max(self.pods - self.spare, 1)

    def replicas_for(self, wanted: int) -> int:
        """Return the number of replicas to request, given the desired number."""
        return self.replicas if self.keeps and wanted > 1 else min(wanted, self.replicas)


def find_capacity(
    servers: Iterable[Object], requirements: Collection[str], named: str = ""
) -> ServerCapacity | None:
    """Return the largest Server that can host a Model, or None if none is known."""
    known = tuple(servers)
    keeps = any(keeps_routes(body) for body in known)  # a new Server has no conditions yet
    fitting = [
        ServerCapacity(server=name_of(body), pods=count_pods(body), keeps=keeps)
        for body in find_fitting_servers(known, requirements, named)
    ]
    return max(fitting, key=lambda capacity: (capacity.replicas, capacity.server), default=None)


def describe_limit(target: DeploymentTarget, capacity: ServerCapacity | None) -> str:
    """Return why a Model gets fewer replicas than `model.replicas`, or "" if it does not."""
    if capacity is None or target.replicas is None or target.replicas <= capacity.replicas:
        return ""
    spare = " and this Seldon release needs one as a spare" if capacity.spare else ""
    pods = f"{capacity.pods} Pod{'s' * (capacity.pods != 1)}"
    return (
        f"model.replicas is {target.replicas}, but Server {capacity.server} has {pods}{spare}, so"
        f" each revision runs only {capacity.replicas}; scale the Server to"
        f" {target.replicas + capacity.spare} replicas, or lower model.replicas"
    )


def read_sizes(servers: Iterable[Object], namespace: str) -> tuple[tuple[str, Size], ...]:
    """Return the name and size of each Server in a namespace."""
    here = (body for body in servers if namespace_of(body) == namespace)
    return tuple(sorted((name_of(body), read_size(body)) for body in here))


def read_size(server: Object) -> Size:
    """Return the Server properties whose change affects every Model in the namespace."""
    is_short = lacks_pods(server) or _find_unready_condition(server) is not None
    return count_pods(server), keeps_routes(server), is_short


def _find_unready_condition(server: Object) -> Object | None:
    """Return the condition that reports an unready Pod in any Seldon release, or None."""
    conditions = list_conditions(server)
    return next((one for one in conditions if one.get("reason", "").endswith(UNREADY_REASON)), None)


def keeps_routes(server: Object) -> bool:
    """Return whether this Seldon release keeps serving a Model with missing replicas."""
    conditions = list_conditions(server)
    return any(one.get("type") == KEEPS_ROUTES for one in conditions)


def lacks_pods(server: Object) -> bool:
    """Return whether a later release reports a missing Pod. A Model on all Pods cannot load."""
    conditions = list_conditions(server)
    return any(c.get("type") == KEEPS_ROUTES and c.get("status") == "False" for c in conditions)


def is_exclusive(server: Object) -> bool:
    """Return whether a managed Server's only capability is its name, which one Model requires."""
    return (server.get("spec") or {}).get("capabilities") == [name_of(server)] and (
        DEPLOYMENT_LABEL in labels_of(server)
    )


def count_pods(server: Object) -> int:
    """Return the desired number of Pods of a Server."""
    replicas = (server.get("spec") or {}).get("replicas")
    return 1 if replicas is None else int(replicas)


def find_fitting_servers(
    servers: tuple[Object, ...], requirements: Collection[str], named: str
) -> list[Object]:
    """Return the named Server, or else the Servers that meet the requirements.

    A Server without its own capabilities gets them from a ServerConfig, which the operator cannot
    read. It is considered only if no other Server lists the required capabilities.
    """
    if named:
        return [body for body in servers if name_of(body) == named]
    shared = (body for body in servers if not is_exclusive(body))
    offers = [(body, (body.get("spec") or {}).get("capabilities")) for body in shared]
    sure = [body for body, offered in offers if offered and set(requirements) <= set(offered)]
    silent = [body for body, offered in offers if not offered]
    return sure or [b for b in silent if b["spec"].get("serverConfig") == SERVER_CONFIG]


def can_load(name: str, replicas: int, seen: ObservedObjects) -> bool:
    """Return whether a new Model on its own Server gets a ready Pod, whichever Seldon picks."""
    server = next((one for one in seen.servers if name_of(one) == name), None)
    if server is None:
        return False
    ready = seen.count_ready_pods(name)
    if ready is None:  # later releases can run a Server as a Deployment
        conditions = list_conditions(server)
        return any((one.get("type"), one.get("status")) == ("Ready", "True") for one in conditions)
    pods = count_pods(server)
    return ready >= min(replicas, pods) and pods - ready < replicas


def find_outage(server: Object, seen: ObservedObjects) -> datetime | None:
    """Return when a Server that has no ready Pod became unready, or None if it may have one."""
    condition = _find_unready_condition(server)
    is_down = count_pods(server) == 1 or seen.count_ready_pods(name_of(server)) == 0
    return (
        parse_timestamp(condition.get("lastTransitionTime", "")) if condition and is_down else None
    )
