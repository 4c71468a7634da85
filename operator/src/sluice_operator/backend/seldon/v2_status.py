"""Reads readiness and requested traffic from Seldon Core 2 objects. No I/O."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from datetime import datetime
from typing import Any

from sluice_base.times import parse_timestamp
from sluice_core.types import Routes
from sluice_kube.interface import Plain
from sluice_kube.resources import (
    DEPLOYMENT_LABEL,
    SELDON_EXPERIMENT,
    SELDON_MODEL,
    SELDON_SERVER,
    Object,
    list_conditions,
    name_of,
    status_of,
)

from sluice_operator.backend.objects import (
    STORAGE_ANNOTATION,
    TRIED_ANNOTATION,
    UNUSED_ANNOTATION,
    annotation,
    is_terminating,
)
from sluice_operator.backend.observed import Objects, ObservedObjects, Readiness
from sluice_operator.backend.seldon.server_capacity import (
    describe_limit,
    find_capacity,
    find_fitting_servers,
    find_outage,
)
from sluice_operator.backend.seldon.v2_autoscaling import measure_server
from sluice_operator.backend.target import DeploymentTarget

READY_CONDITION = "ModelReady"
UNSCHEDULED_STATE = "ScheduleFailed"
FAILED_STATE = "ModelFailed"
"""Seldon retries a failed model when it changes, and when any model server joins or leaves."""

WRONG_REMOTE = re.compile(r"does not match secret|for rclone name match")
"""Matches Seldon 2's error for a URI that does not start with its Secret's rclone remote."""


POD_LABEL = "seldon-server-name"
"""Label of a Server's Pods."""


def readiness(target: DeploymentTarget, objects: Objects) -> Readiness:
    """Return the readiness that the Models report. The entry Model has the deployment's name."""
    ready: list[str] = []
    failed: dict[str, str] = {}
    failed_at: dict[str, datetime] = {}
    waiting: dict[str, str] = {}
    tried_at: dict[str, datetime] = {}
    alone = {name_of(server): server for server in objects.get(SELDON_SERVER, ())}
    for body in objects.get(SELDON_MODEL, ()):
        condition = _condition(body)
        if (again := parse_timestamp(annotation(body, TRIED_ANNOTATION))) is not None:
            tried_at[name_of(body)] = again
        said = ": ".join(filter(None, (condition.get("message"), condition.get("reason"))))
        if is_terminating(body) or not _is_rendered(body):
            waiting[name_of(body)] = "its Model was changed or is being deleted"
        elif condition.get("status") == "True":
            ready.append(name_of(body))
        elif condition.get("message") == FAILED_STATE:
            failed[name_of(body)] = said + _describe_misfit(body["spec"], said)
            if (since := parse_timestamp(condition.get("lastTransitionTime", ""))) is not None:
                failed_at[name_of(body)] = since
        else:
            waiting[name_of(body)] = said or "Seldon has not reported its state yet"
            if is_unscheduled(body) and name_of(body) in alone:
                waiting[name_of(body)] = f"{describe_wait(alone[name_of(body)])}; {said}"
    models = {name_of(body) for body in objects.get(SELDON_MODEL, ())}
    empty = {name: describe_wait(server) for name, server in alone.items() if name not in models}
    return Readiness(
        ready=frozenset(ready),
        failed=failed,
        waiting=empty | waiting,
        failed_at=failed_at,
        tried_at=tried_at,
    )


def add_answering(
    target: DeploymentTarget, objects: Objects, found: Readiness, routes: Routes | None
) -> Readiness:
    """Add the Models that are serving although some of their replicas are not ready.

    `ModelReady` is false as soon as one replica is missing, loading or failed. Seldon keeps a route
    while at least one replica serves, so a Model with traffic is serving. A Model that has no
    traffic yet waits for all of its replicas.
    """
    rendered = [body for body in objects.get(SELDON_MODEL, ()) if _is_rendered(body)]
    partly = {name_of(body) for body in rendered if not is_terminating(body)} - found.ready
    if routes is None:
        asked = requested_routes(target, objects) or Routes()
        counted = {name_of(body) for body in rendered if count_available(body)}
        partly &= counted & _models_with_traffic(target, asked)
    else:
        partly &= _models_with_traffic(target, routes)
    return replace(
        found,
        ready=found.ready | partly,
        failed={name: why for name, why in found.failed.items() if name not in partly},
        waiting={name: why for name, why in found.waiting.items() if name not in partly},
    )


def find_unreachable(
    target: DeploymentTarget, objects: Objects, seen: ObservedObjects
) -> dict[str, str]:
    """Return advice for each revision whose model servers have died since it was loaded.

    A revision loaded after the outage began is in a restarting Pod, which is not the model's fault.
    """
    outages = {name_of(one): since for one in seen.servers if (since := find_outage(one, seen))}
    staying = tuple(one for one in seen.servers if not is_terminating(one))
    found = {}
    for body in objects.get(SELDON_MODEL, ()) if outages else ():
        spec, condition = body.get("spec") or {}, _condition(body)
        loaded = parse_timestamp(condition.get("lastTransitionTime", ""))
        if loaded is None or condition.get("status") != "True":
            continue
        servers = find_fitting_servers(
            staying, spec.get("requirements") or (), spec.get("server") or ""
        )
        if servers and all(outages.get(name_of(one), loaded) > loaded for one in servers):
            found[name_of(body)] = describe_wait(servers[0])
    found.pop(target.deployment, None)
    return found


def replica_limit(target: DeploymentTarget, objects: Objects, seen: ObservedObjects) -> str:
    """Return why fewer replicas run than requested, or "" if all do."""
    if target.autoscaling is not None:
        return _describe_missing_pods(target.deployment, objects, seen)
    for body in objects.get(SELDON_MODEL, ()):
        spec = body.get("spec") or {}
        capacity = find_capacity(
            seen.servers, spec.get("requirements") or (), spec.get("server") or ""
        )
        if said := describe_limit(target, capacity):
            return said
    return ""


def _describe_missing_pods(deployment: str, objects: Objects, seen: ObservedObjects) -> str:
    for server in objects.get(SELDON_SERVER, ()):
        name, size = name_of(server), measure_server(server, None, seen)
        if size.ready < size.pods:
            return (
                f"Server {name} has only {size.ready} of {size.pods} Pods ready; if this persists,"
                f" run `kubectl describe statefulset,pods -l {DEPLOYMENT_LABEL}={deployment}`"
            )
    return ""


def requested_routes(target: DeploymentTarget, objects: Objects) -> Routes | None:
    """Return the traffic in the Experiment, omitting the entry Model if it has no weight."""
    experiments = objects.get(SELDON_EXPERIMENT, ())
    body = next((one for one in experiments if name_of(one) == target.deployment), None)
    if body is None or is_terminating(body):
        return None
    spec = body.get("spec") or {}
    weights = {one["name"]: int(one.get("weight") or 0) for one in spec.get("candidates") or ()}
    if not weights.get(target.deployment):
        weights.pop(target.deployment, None)
    mirror = spec.get("mirror")
    mirrored = {mirror["name"]: int(mirror.get("percent") or 0)} if mirror else {}
    return Routes(weights=weights, mirror=mirrored)


def is_unscheduled(model: Object) -> bool:
    """Return whether Seldon has found no model server for a Model."""
    return _condition(model).get("message") == UNSCHEDULED_STATE


def _is_rendered(body: Object) -> bool:
    """Return whether the Model still has the URI that Sluice set and is not marked unused."""
    carries = (body.get("spec") or {}).get("storageUri") == annotation(body, STORAGE_ANNOTATION)
    return carries and not annotation(body, UNUSED_ANNOTATION)


def _models_with_traffic(target: DeploymentTarget, routes: Routes) -> set[str]:
    """Return the Models with live or mirrored traffic, plus the entry Model if there are any."""
    asked = {name for name, share in (*routes.weights.items(), *routes.mirror.items()) if share}
    return asked | {target.deployment} if asked else asked


def count_available(body: Object) -> int:
    """Return the available replicas, which Seldon 2.9 and later report."""
    return int(status_of(body).get("availableReplicas") or 0)


def _condition(body: Object) -> Mapping[str, str]:
    conditions = list_conditions(body)
    return next((one for one in conditions if one.get("type") == READY_CONDITION), {})


def _describe_misfit(model: Plain, reason: str) -> str:
    """Return advice if a Model failed because its Secret does not match its URI, or else ""."""
    if not WRONG_REMOTE.search(reason):
        return ""
    uri, secret = str(model.get("storageUri")), model.get("secretName")
    remote, colon, _ = uri.partition(":")
    cure = (
        f"rename the rclone remote in the Secret to {remote}"
        if colon
        else "remove model.secretName, which a local path does not need"
    )
    return f"; Secret {secret} does not match {uri}: {cure}"


def describe_wait(server: Object) -> str:
    """Return troubleshooting advice for a Server without a ready Pod.

    Kubernetes starts no Pod whose Secrets are missing, and Seldon does not report this.
    """
    name = name_of(server)
    secrets = sorted(set(find_secrets((server.get("spec") or {}).get("podSpec") or {})))
    needed = f", which need the Secret{'s' * (len(secrets) > 1)} {' and '.join(secrets)}"
    shown = f"kubectl get pods -l {POD_LABEL}={name}"
    return f"Server {name} has no ready Pod; check its Pods{needed * bool(secrets)}: {shown}"


def find_secrets(pod: Mapping[str, Any]) -> Iterator[str]:
    """Yield the names of the Secrets that a Pod's volumes and environment require."""
    for volume in pod.get("volumes") or ():
        yield from _required_names(volume.get("secret"), "secretName")
    for container in pod.get("containers") or ():
        for variable in container.get("env") or ():
            yield from _required_names(
                (variable.get("valueFrom") or {}).get("secretKeyRef"), "name"
            )
        for source in container.get("envFrom") or ():
            yield from _required_names(source.get("secretRef"), "name")


def _required_names(source: Mapping[str, Any] | None, key: str) -> Iterator[str]:
    if source and source.get(key) and not source.get("optional"):
        yield str(source[key])
