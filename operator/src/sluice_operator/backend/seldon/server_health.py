"""Determines whether Envoy can reach a Server's Pods, which no Model status reports. No I/O.

A Model is ready once an agent has loaded it, and stays ready while that agent runs. Envoy finds the
agent by a DNS name that exists only while its Pod is ready. It retries the lookup after 5 s, or
when the name server's cache expires.

Source: toServices in operator/controllers/reconcilers/server, and MakeCluster in
scheduler/pkg/envoy/resources, of Seldon Core 2.6.0.
"""

from datetime import datetime

from sluice_base.times import parse_timestamp
from sluice_kube.resources import Object, name_of

from sluice_operator.backend.observed import ObservedObjects
from sluice_operator.backend.seldon.server_capacity import count_pods, find_unready_condition


def can_load(name: str, replicas: int, seen: ObservedObjects) -> bool:
    """Return whether a new Model on its own Server gets a ready Pod, whichever Seldon picks."""
    server = next((one for one in seen.servers if name_of(one) == name), None)
    if server is None:
        return False
    ready = seen.count_ready_pods(name)
    if ready is None:  # later releases can run a Server as a Deployment
        conditions = (server.get("status") or {}).get("conditions") or ()
        return any((one.get("type"), one.get("status")) == ("Ready", "True") for one in conditions)
    pods = count_pods(server)
    return ready >= min(replicas, pods) and pods - ready < replicas


def find_outage(server: Object, seen: ObservedObjects) -> datetime | None:
    """Return when a Server that has no ready Pod became unready, or None if it may have one."""
    condition = find_unready_condition(server)
    is_down = count_pods(server) == 1 or seen.count_ready_pods(name_of(server)) == 0
    return (
        parse_timestamp(condition.get("lastTransitionTime", "")) if condition and is_down else None
    )
