"""The Deployments that Seldon Core 1 creates for a predictor, and their settings. No I/O.

Seldon moves no traffic while any Deployment of a SeldonDeployment lacks a replica. A name longer
than a DNS label is replaced by its MD5 digest.

Source: createDeployments in operator/controllers/seldondeployment_controller.go at 1.17.1, and
operator/apis/machinelearning.seldon.io/v1/seldondeployment_types.go.
"""

import hashlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from sluice_kube.interface import Plain
from sluice_kube.resources import Object, name_of, status_of

from sluice_operator.backend.autoscaler import render_metric
from sluice_operator.backend.target import DeploymentTarget, LedgerToken

MAX_LABEL_LENGTH = 63
CONTAINER = "model"
"""Name of the graph's only node, and so of the model server's container."""
SHADOW = "shadow"
"""The name of the Pods of a predictor that receives mirrored requests."""


Predictor = Mapping[str, Any]

Item = Mapping[str, Any]

METRICS_PORT: Item = {"name": "metrics", "containerPort": 6000, "protocol": "TCP"}
"""The metrics port that Seldon assigns to the first predictor.

Seldon numbers ports by predictor order. Without an explicit port, every Pod would restart when the
candidate becomes stable.
"""
ANNOTATIONS: Item = {"sluice.dev/metrics-port": str(METRICS_PORT["containerPort"])}
"""Advertises the metrics port to Prometheus. Seldon uses the port but drops it from `ports`."""
SPOOL: Item = {"name": "sluice-spool", "mountPath": "/var/lib/sluice/spool"}
"""A volume that preserves predictions not yet in the ledger across a container crash."""
TOKEN: Item = {"name": "sluice-ledger-token", "mountPath": "/etc/sluice/ledger", "readOnly": True}
TOKEN_VARIABLE: Item = {"name": "SLUICE_LEDGER_TOKEN_FILE", "value": "/etc/sluice/ledger/token"}
NAMESPACE_VARIABLE = "SLUICE_LEDGER_NAMESPACE"
VOLUME_NAMES = frozenset({SPOOL["name"], TOKEN["name"]})


def service_name(deployment: str, predictor: str) -> str:
    """Return the name of a predictor's Service."""
    name = f"{deployment}-{predictor}"
    return name if len(name) <= MAX_LABEL_LENGTH else f"seldon-{_digest(name)}"


def workload_names(
    deployment: str, predictor: str, pods: str = CONTAINER, index: int = 0
) -> tuple[str, ...]:
    """Return the possible names of a predictor's Deployment. A Seldon setting selects one."""
    name = f"{deployment}-{predictor}-{index}-{pods}"
    if len(name) <= MAX_LABEL_LENGTH:
        return (name,)
    return (f"seldon-{_digest(name)}", f"{deployment}-{_digest(name)}")


def pods_name(component: Mapping[str, Any]) -> str:
    """Return Seldon's name for a componentSpec's Pods: its own name, or its containers' names."""
    given = (component.get("metadata") or {}).get("name")
    containers = (component.get("spec") or {}).get("containers") or ()
    return str(given or "-".join(str(one["name"]) for one in containers))


def _digest(name: str) -> str:
    return hashlib.md5(name.encode(), usedforsecurity=False).hexdigest()


@dataclass(frozen=True, slots=True, kw_only=True)
class Replicas:
    """The replica counts of one Deployment."""

    wanted: int
    available: int

    @property
    def are_complete(self) -> bool:
        """Whether this Deployment has all the replicas that Seldon requires to move traffic."""
        return 0 < self.wanted <= self.available


def read_replicas(body: Object, predictor: Predictor) -> tuple[Replicas, ...]:
    """Return the replica counts of each Deployment that a predictor should have."""
    known = _deployment_status(body)
    return tuple(
        _build_replicas(_find_status(known, names), _desired_replicas(body, predictor, component))
        for names, component in _workloads(body, predictor)
    )


def has_answering_pods(body: Object, predictor: Predictor) -> bool:
    """Return whether a predictor has available Pods.

    A predictor that starts or stops being a shadow is served by its old Pods until the new ones are
    ready.
    """
    if all(one.available for one in read_replicas(body, predictor)):
        return True
    known, pods = _deployment_status(body), (CONTAINER, SHADOW)
    former = (workload_names(name_of(body), predictor["name"], one) for one in pods)
    return any(_find_status(known, names).get("availableReplicas") for names in former)


def is_complete(body: Object, predictor: Predictor) -> bool:
    """Return whether all replicas of a predictor are available."""
    return all(one.are_complete for one in read_replicas(body, predictor))


def was_created(body: Object, predictor: Predictor) -> bool:
    """Return whether Seldon has created a Deployment for a predictor."""
    known = _deployment_status(body)
    return any(_find_status(known, names) for names, _ in _workloads(body, predictor))


def _deployment_status(body: Object) -> Mapping[str, Mapping[str, Any]]:
    return status_of(body).get("deploymentStatus") or {}


def _find_status(
    known: Mapping[str, Mapping[str, Any]], names: tuple[str, ...]
) -> Mapping[str, Any]:
    return next((known[name] for name in names if name in known), {})


def _workloads(
    body: Object, predictor: Predictor
) -> Iterator[tuple[tuple[str, ...], Mapping[str, Any]]]:
    """Yield the possible names of each Deployment, with its componentSpec.

    If no componentSpec has the model server's container, Seldon adds it to the first one.
    """
    components = [dict(one) for one in predictor.get("componentSpecs") or ()] or [{}]
    containers = [one for component in components for one in _containers(component)]
    if all(one["name"] != CONTAINER for one in containers):
        first = components[0]
        spec = {**(first.get("spec") or {})}
        spec["containers"] = [*_containers(first), {"name": CONTAINER}]
        components[0] = {**first, "spec": spec}
    for index, component in enumerate(components):
        if _containers(component):
            pods = pods_name(component)
            yield workload_names(name_of(body), predictor["name"], pods, index), component


def _containers(component: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    return list((component.get("spec") or {}).get("containers") or ())


def _desired_replicas(body: Object, predictor: Predictor, component: Mapping[str, Any]) -> int:
    """Return the desired number of replicas, or 0 if an autoscaler controls it."""
    if component.get("hpaSpec") or component.get("kedaSpec"):
        return 0
    said = (one.get("replicas") for one in (component, predictor, body.get("spec") or {}))
    return next((int(one) for one in said if one is not None), 1)


def _build_replicas(status: Mapping[str, Any], asked: int) -> Replicas:
    """Return the replica counts. During a rolling update, there are more than requested."""
    there, available = (int(status.get(key) or 0) for key in ("replicas", "availableReplicas"))
    return Replicas(wanted=max(asked, there), available=available)


def render_pod_spec(target: DeploymentTarget, present: Item) -> Plain:
    """Return the model server's container and volumes.

    External additions are kept. An existing token or spool is used instead of Sluice's.
    """
    containers = present.get("containers") or ()
    model: Item = next((one for one in containers if one.get("name") == CONTAINER), {})
    mounts, volumes = _drop_ours(model.get("volumeMounts")), _drop_ours(present.get("volumes"))
    taken = {one.get("mountPath") for one in mounts}
    has_token = TOKEN["mountPath"] in taken
    variables = [one for one in model.get("env") or () if has_token or one != TOKEN_VARIABLE]
    has_token |= any(one["name"].startswith("SLUICE_LEDGER_TOKEN") for one in variables)
    variables = [one for one in variables if one["name"] != NAMESPACE_VARIABLE]
    if target.ledger:
        variables.insert(0, {"name": NAMESPACE_VARIABLE, "value": target.namespace})
    if target.ledger and SPOOL["mountPath"] not in taken:
        mounts.append(SPOOL)
        volumes.append({"name": SPOOL["name"], "emptyDir": {}})
    if target.ledger and target.ledger_token and not has_token:
        variables.append(TOKEN_VARIABLE)
        mounts.append(TOKEN)
        volumes.append(_render_token_volume(target.ledger_token))
    memory = {"memory": target.memory}
    container = {
        "name": CONTAINER,
        "ports": [METRICS_PORT],
        "env": variables or None,
        "volumeMounts": mounts or None,
        **({"resources": {"requests": memory, "limits": memory}} if target.memory else {}),
    }
    others = [one for one in containers if one is not model]
    return {"containers": [container, *others], "volumes": volumes or None}


def _drop_ours(items: Sequence[Item] | None) -> list[Item]:
    return [one for one in items or () if one.get("name") not in VOLUME_NAMES]


def _render_token_volume(token: LedgerToken) -> Item:
    """Return an optional volume. Without the Secret, the model serves and spools its records."""
    items = [{"key": token.key, "path": "token"}]
    secret = {"secretName": token.secret, "items": items, "optional": True}
    return {"name": TOKEN["name"], "secret": secret}


def render_hpa_spec(target: DeploymentTarget, present: Predictor | None, inherited: int) -> Plain:
    """Return the autoscaling fields of the first componentSpec.

    Without `spec.autoscaling`, an `hpaSpec` that Sluice did not write is kept. Seldon starts a
    predictor with one Pod, so a candidate's minimum is the replica count inherited from stable.
    That minimum only decreases afterwards, because load scales both revisions equally.
    """
    scaling, held = target.autoscaling, _read_hpa_spec(present)
    metrics = [render_metric(target.deployment)]
    if scaling is None:
        return {"hpaSpec": None} if held.get("metricsv2") == metrics else {}
    inherited = min(inherited, held.get("minReplicas", inherited), scaling.max_replicas)
    return {
        "hpaSpec": {
            "minReplicas": max(scaling.min_replicas, inherited),
            "maxReplicas": scaling.max_replicas,
            "metrics": None,  # the older form, which Seldon would prefer
            "metricsv2": metrics,
        }
    }


def describe_ramp_up(target: DeploymentTarget, body: Object, predictor: Predictor) -> str:
    """Describe the inherited replicas that a candidate without traffic lacks, or return ""."""
    if target.autoscaling is None or predictor.get("traffic"):
        return ""
    inherited = _read_hpa_spec(predictor).get("minReplicas", 0)
    available = read_replicas(body, predictor)[0].available
    if inherited <= max(available, target.autoscaling.min_replicas):
        return ""
    return f"scaling up to match stable: {available} of {inherited} replicas are available"


def _read_hpa_spec(predictor: Predictor | None) -> Mapping[str, Any]:
    components: Sequence[Plain] = (predictor or {}).get("componentSpecs") or ({},)
    return components[0].get("hpaSpec") or {}
