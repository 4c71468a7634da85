"""How the Seldon Core 1 operator reconciles a SeldonDeployment, as observed with 1.17.1.

It writes the VirtualService, and deletes what no predictor uses, only while no Deployment lacks a
replica.
"""

import itertools
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from sluice_kube.resources import Object, name_of, namespace_of
from sluice_operator.backend.seldon.v1_workloads import (
    CONTAINER,
    pods_name,
    service_name,
    workload_names,
)

from support.seldon_one.ground import Found, Ground, Plain, Wanted, digest_free

GIVEN_UP = "Deployment is no longer progressing and not available."
GRPC = ".*inference.*"
METRICS_PORT = 6000


@dataclass(frozen=True, kw_only=True)
class Attended:
    """The result of one reconciliation of a SeldonDeployment."""

    status: Plain
    service: Plain | None
    """Spec of the VirtualService; None if it does not change."""


def attend(body: Object, ground: Ground) -> Attended:
    """Apply the Deployments, and the traffic once all of their replicas are ready."""
    known = dict((body.get("status") or {}).get("deploymentStatus") or {})
    wanted = {one.name: one for one in deployments_of(body)}
    held_up, gave_up = False, False
    for one in wanted.values():
        found = ground.get(one.name)
        if found is None or found.template != one.template:
            ground.put(one)
            held_up = True
            continue
        ground.put(one)
        known[one.name] = _counts(found)
        if not found.available or found.unavailable:
            gave_up = gave_up or (found.gave_up and not held_up)
            held_up = True
    if not held_up:
        _clear(known, wanted, ground)
    state = ("Failed" if gave_up else "Creating") if held_up else "Available"
    status = {"state": state, "deploymentStatus": known}
    status |= {"description": GIVEN_UP} if gave_up else {}
    return Attended(status=status, service=None if held_up else virtual_service(body))


def deployments_of(body: Object) -> Iterator[Wanted]:
    """One Deployment for each componentSpec of each predictor that has containers.

    If no metrics port is specified, the next free one is used, so the order matters.
    """
    free = itertools.count(METRICS_PORT)
    for predictor in body["spec"]["predictors"]:
        port = {} if _has_port(predictor) else {"metrics": next(free)}
        for place, component in enumerate(_components(predictor)):
            said = (one.get("replicas") for one in (component, predictor, body["spec"]))
            yield Wanted(
                name=workload_names(name_of(body), predictor["name"], pods_name(component), place)[
                    0
                ],
                predictor=predictor["name"],
                replicas=next((count for count in said if count is not None), 1),
                template={**digest_free(predictor), **port},
            )


def _components(predictor: Mapping[str, Any]) -> list[Plain]:
    """The componentSpecs. If none has the model server's container, the first one gets it."""
    first, *others = [dict(one) for one in predictor.get("componentSpecs") or ({},)]
    containers = [_containers(one) for one in (first, *others)]
    if all(one["name"] != CONTAINER for some in containers for one in some):
        spec = {**first.get("spec", {}), "containers": [*containers[0], {"name": CONTAINER}]}
        first = {**first, "spec": spec}
    return [one for one in (first, *others) if _containers(one)]


def _has_port(predictor: Mapping[str, Any]) -> bool:
    containers = [one for component in _components(predictor) for one in _containers(component)]
    ports = [port for one in containers for port in one.get("ports", ())]
    return any(port.get("name") == "metrics" for port in ports)


def _containers(component: Mapping[str, Any]) -> list[Plain]:
    return list(component.get("spec", {}).get("containers", ()))


def _counts(found: Found) -> Plain:
    """Go leaves zeros out."""
    counts = {"replicas": found.replicas, "availableReplicas": found.available}
    return {key: count for key, count in counts.items() if count}


def _clear(known: Plain, wanted: Mapping[str, Wanted], ground: Ground) -> None:
    """A deleted Deployment leaves the status in the next reconciliation."""
    for name in known.keys() - wanted.keys():
        if ground.get(name) is None:
            del known[name]
        else:
            ground.delete(name)


def virtual_service(body: Object) -> Plain:
    """The traffic split for Istio: one rule for REST, one for gRPC."""
    name, namespace = name_of(body), namespace_of(body)
    named = {"seldon": {"exact": name}, "namespace": {"exact": namespace}}
    rest = {
        "match": [{"uri": {"prefix": f"/seldon/{namespace}/{name}/"}}],
        "rewrite": {"uri": "/"},
    }
    grpc = {"match": [{"uri": {"regex": GRPC}, "headers": named}]}
    rules = [{**rest, **_shares(body, 8000)}, {**grpc, **_shares(body, 5001)}]
    return {"hosts": ["*"], "gateways": ["istio-system/seldon-gateway"], "http": rules}


def _shares(body: Object, port: int) -> Plain:
    predictors = body["spec"]["predictors"]
    routed = [one for one in predictors if not one.get("shadow")]
    shares: Plain = {"route": [_share(body, one, port) for one in routed]}
    for shadow in (one for one in predictors if one.get("shadow")):
        shares["mirror"] = _destination(body, shadow, port)
        if shadow.get("traffic"):
            shares["mirrorPercentage"] = {"value": float(shadow["traffic"])}
    return shares


def _share(body: Object, predictor: Mapping[str, Any], port: int) -> Plain:
    weight = {"weight": predictor["traffic"]} if predictor.get("traffic") else {}
    return {"destination": _destination(body, predictor, port)} | weight


def _destination(body: Object, predictor: Mapping[str, Any], port: int) -> Plain:
    host = (
        f"{service_name(name_of(body), predictor['name'])}.{namespace_of(body)}.svc.cluster.local"
    )
    return {"host": host, "subset": predictor["name"], "port": {"number": port}}
