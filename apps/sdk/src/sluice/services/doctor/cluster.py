"""Checks the API server, the user's permissions, and properties of a cluster that need settings."""

import re
from collections.abc import Sequence
from contextlib import suppress
from http import HTTPStatus
from typing import Final

from sluice_kube.resources import MODEL_DEPLOYMENT

from sluice.services.doctor.installation import PART_OF, SERVER_NAME, Doctor, Right, list_containers
from sluice.services.doctor.reader import NO_ANSWER, Body, Plain, UnknownError
from sluice.services.installation.replicas import (
    GATEWAY_SELECTOR,
    count_needed_replicas,
    describe_single_replica,
)

OLDEST_VERSION: Final = (1, 30)
"""Matches `kubeVersion` in the charts, which a test verifies."""
LAST_RETIRED: Final = (1, 34)
"""The newest release that gets no more patches. Source: https://kubernetes.io/releases/1.34"""
EXTERNAL_METRICS: Final = "v1beta1.external.metrics.k8s.io"
_EXCLUDED_PORTS: Final = "traffic.sidecar.istio.io/excludeInboundPorts"
_POLLED_PORTS: Final = frozenset({"status", "metrics", "server-metrics"})
"""The names of the ports that Prometheus and the operator call by Pod address, in plain HTTP."""
_MESH_NAMESPACE: Final = "istio-system"
NAMESPACE_RIGHTS: Final = (
    "list pods",
    "get pods/log",
    "get services",
    "get services/proxy",
    "get secrets",
    "list persistentvolumeclaims",
    "list deployments.apps",
    "list statefulsets.apps",
    "list jobs.batch",
    "list cronjobs.batch",
    "get leases.coordination.k8s.io",
)
CLUSTER_RIGHTS: Final = (
    "get customresourcedefinitions.apiextensions.k8s.io",
    "list storageclasses.storage.k8s.io",
    "create subjectaccessreviews.authorization.k8s.io",
)
"""The permissions that the checks need, as kubectl writes them. Without one, some are skipped."""


def check_cluster(doctor: Doctor) -> None:
    """Check the API server, the namespace, the user's permissions and the hosting."""
    check_server(doctor)
    name = doctor.namespace
    with doctor.check(f"namespace {name}") as it:
        if (found := doctor.get("v1/namespaces", name, "")) is None:
            message = "not found; pass --namespace if Sluice is installed in another namespace"
            it.fail(message, doctor.commands.install())
        elif found.find("metadata.deletionTimestamp"):
            it.fail(
                "it is being deleted", doctor.commands.describe_cluster_scoped("namespace", name)
            )
        else:
            it.ok("exists")
    _check_permissions(doctor)
    check_hosting(doctor)


def check_server(doctor: Doctor) -> None:
    """Check that the Kubernetes API server responds and is recent enough."""
    response, commands = doctor.version_response, doctor.commands
    it, version = (
        doctor.about(doctor.reader.host, commands.list_contexts()),
        response.plain.get("gitVersion"),
    )
    if response.code == NO_ANSWER:
        it.fail(f"the API server cannot be reached: {response.said}")
    elif response.code == HTTPStatus.UNAUTHORIZED:
        message = "the API server rejected your credentials, which are expired or invalid"
        it.fail(message, commands.whoami())
    elif not (release := _find_release(doctor)):
        it.fail(f"this is not a Kubernetes API server: HTTP {response.code}, {response.said[:80]}")
    elif release < OLDEST_VERSION:
        oldest = ".".join(map(str, OLDEST_VERSION))
        it.fail(f"Kubernetes {version}; Sluice needs {oldest} or later", commands.version())
    else:
        it.ok(f"Kubernetes {version}")


def _find_release(doctor: Doctor) -> tuple[int, int] | None:
    found = re.match(r"v(\d+)\.(\d+)", str(doctor.version_response.plain.get("gitVersion")))
    return (int(found[1]), int(found[2])) if found else None


def _check_permissions(doctor: Doctor) -> None:
    """Check that the user has the permissions to run all checks."""
    rights = []
    for text in (*NAMESPACE_RIGHTS, *CLUSTER_RIGHTS):
        verb, name = text.split()
        name, _, subresource = name.partition("/")
        resource, _, group = name.partition(".")
        place = "" if text in CLUSTER_RIGHTS else doctor.namespace
        rights.append(Right(verb, group, resource, subresource, place))
    with doctor.check("your rights", doctor.commands.list_permissions()) as it:
        if refused := doctor.list_refused(rights):
            words = ", ".join(f"{one.verb} {one.qualified_name}" for one in refused)
            message = f"you are not allowed to {words}, so the checks that need this are skipped"
            it.fail(message, is_minor=not any(one.namespace for one in refused))
        else:
            it.ok("your permissions are sufficient for all checks")


def check_hosting(doctor: Doctor) -> None:
    """Report a retired release, the IP family, a service mesh or a metrics provider that matters.

    A failed lookup is ignored, because the check of the user's permissions reports it.
    """
    if (release := _find_release(doctor)) and release <= LAST_RETIRED:
        doctor.about(f"Kubernetes {release[0]}.{release[1]}").warn(
            "gets no more security patches from the Kubernetes project; upgrade the cluster, unless"
            " your provider still supports this release",
            doctor.commands.version(),
        )
    pods = doctor.list_known("v1/pods", f"{PART_OF}=sluice")
    if pod := next(filter(_is_deaf, pods), None):
        doctor.about(f"pod {pod.name}").fail(
            "has an IPv6 address, but listens only on IPv4; set global.ipv6",
            doctor.upgrade("--set", "global.ipv6=true"),
        )
    if meshed := [one for one in pods if "sidecar.istio.io/status" in one.annotations]:
        _check_mesh(doctor, meshed)
    for check in (_check_metrics_provider, _check_replicas):
        with suppress(UnknownError):
            check(doctor, doctor.list_watched(MODEL_DEPLOYMENT))


def _is_deaf(pod: Body) -> bool:
    """Return whether a Pod has an IPv6 address, but listens only on IPv4."""
    words = (one for it in list_containers(pod["spec"]) for one in it.find("args", ()))
    is_ipv4_only = any(one == "--host=0.0.0.0" or '"address":"0.0.0.0"' in one for one in words)
    return is_ipv4_only and ":" in pod.find("status.podIP", "")


def _check_mesh(doctor: Doctor, meshed: Sequence[Body]) -> None:
    if any(SERVER_NAME in one.labels for one in meshed):
        doctor.about(f"pod {meshed[0].name}").warn(
            "has an Istio sidecar, which cannot route the gateway's requests to Seldon Core 2; use"
            " the Kubernetes backend, or turn off sidecar injection for this namespace",
            doctor.upgrade("--set", "global.backend=Kubernetes"),
        )
    kind = "security.istio.io/v1beta1/peerauthentications"
    root = (one for one in doctor.list_known(kind, "", _MESH_NAMESPACE) if not _get_selector(one))
    policies = [*doctor.list_known(kind), *root]
    if blocked := {one.name: ports for one in meshed if (ports := _list_blocked(one, policies))}:
        pod, ports = min(blocked.items())
        others = f", and {len(blocked) - 1} more of Sluice's Pods too" if len(blocked) > 1 else ""
        doctor.about(f"pod {pod}").fail(
            f"requires Istio's mutual TLS on port {', '.join(ports)}{others}, so gates get no"
            " metrics and routes stay unconfirmed; exclude these ports from the sidecar, or"
            " exempt them in a PeerAuthentication",
            doctor.upgrade("--values", "examples/production/istio/values.yaml"),
        )


def _list_blocked(pod: Body, policies: Sequence[Body]) -> list[str]:
    """Return the polled ports with the mode STRICT. The most specific policy that sets one wins.

    Source: https://istio.io/latest/docs/reference/config/security/peer_authentication/
    """
    matching = (one for one in policies if _get_selector(one).items() <= pod.labels.items())
    specs = [
        one.get("spec", {}) for one in sorted(matching, key=lambda one: not _get_selector(one))
    ]
    excluded = pod.annotations.get(_EXCLUDED_PORTS, "").replace(",", " ").split()
    ports = (one for it in pod["spec"]["containers"] for one in it.get("ports") or ())
    polled = {str(one["containerPort"]) for one in ports if one.get("name") in _POLLED_PORTS}
    return [port for port in sorted(polled - {*excluded}) if _find_mode(specs, port) == "STRICT"]


def _find_mode(specs: Sequence[Plain], port: str) -> str:
    settings = (
        one for spec in specs for one in (spec.get("portLevelMtls", {}).get(port), spec.get("mtls"))
    )
    modes = ((one or {}).get("mode", "UNSET") for one in settings)
    return next((str(mode) for mode in modes if mode != "UNSET"), "PERMISSIVE")


def _get_selector(policy: Body) -> dict[str, str]:
    return dict(policy.find("spec.selector.matchLabels", {}))


def _check_metrics_provider(doctor: Doctor, deployments: Sequence[Body]) -> None:
    if not (scaled := [doctor.qualify(one) for one in deployments if one.find("spec.autoscaling")]):
        return
    found = doctor.get("apiregistration.k8s.io/v1/apiservices", EXTERNAL_METRICS, "")
    if found is None:
        cause = "does not exist; install prometheus-adapter"
    elif "keda" in str(found.find("spec.service")):
        cause = (
            "belongs to KEDA, which serves only its own metrics; replace spec.autoscaling with a"
            " model.replicas that covers the peak load"
        )
    else:
        return
    doctor.about(f"apiservice {EXTERNAL_METRICS}").warn(
        f"{cause}. Until then, {', '.join(scaled)} cannot scale; see docs/guides/autoscaling.md",
        doctor.commands.get_cluster_scoped("apiservices"),
    )


def _check_replicas(doctor: Doctor, deployments: Sequence[Body]) -> None:
    for one in deployments:
        if problem := describe_single_replica(one["spec"]):
            gateways = doctor.list_known("apps/v1/deployments", GATEWAY_SELECTOR, one.namespace)
            if count_needed_replicas(gateways) > 1:
                it = doctor.about(f"replicas of {doctor.qualify(one)}")
                it.warn(problem, doctor.describe(MODEL_DEPLOYMENT, one))
