"""Finds properties of a cluster that need other settings, and reports only those."""

import re
from collections.abc import Iterator, Sequence
from typing import Final

from sluice_kube.resources import MODEL_DEPLOYMENT, name_of, namespace_of

from sluice.services.doctor.group import Group
from sluice.services.doctor.installation import SERVER_NAME, Installation, Listed, list_containers
from sluice.services.doctor.reader import Plain, Unknown
from sluice.services.doctor.result import CheckResult, ResultFactory
from sluice.services.installation.replicas import (
    GATEWAY_SELECTOR,
    count_needed_replicas,
    describe_single_replica,
)

RESULT = ResultFactory(Group.CLUSTER)
LAST_RETIRED: Final = (1, 34)
"""The newest release that gets no more patches. Source: https://kubernetes.io/releases/1.34"""
EXTERNAL_METRICS: Final = "v1beta1.external.metrics.k8s.io"
_API_SERVICES: Final = "/apis/apiregistration.k8s.io/v1/apiservices"
_EXCLUDED_PORTS: Final = "traffic.sidecar.istio.io/excludeInboundPorts"
_POLLED_PORTS: Final = frozenset({"status", "metrics", "server-metrics"})
"""The names of the ports that Prometheus and the operator call by Pod address, in plain HTTP."""
_MESH_NAMESPACE: Final = "istio-system"


def check(installation: Installation) -> Iterator[CheckResult]:
    """Check the Kubernetes release, the IP family, the service mesh and the metrics provider."""
    pods = _or_nothing(installation.listed("v1", "pods", "app.kubernetes.io/part-of=sluice"))
    deployments = _or_nothing(installation.list_watched(MODEL_DEPLOYMENT))
    yield from _check_support(installation)
    yield from _check_ipv6(installation, pods)
    yield from _check_mesh(installation, pods)
    yield from _check_metrics_provider(installation, deployments)
    yield from _check_replicas(installation, deployments)


def _check_support(installation: Installation) -> Iterator[CheckResult]:
    found = re.match(r"v(\d+)\.(\d+)", str(installation.version_response.plain.get("gitVersion")))
    if found and (int(found[1]), int(found[2])) <= LAST_RETIRED:
        yield RESULT.warning(
            f"Kubernetes {found[1]}.{found[2]}",
            "gets no more security patches from the Kubernetes project; upgrade the cluster, unless"
            " your provider still supports this release",
            installation.commands.version(),
        )


def _check_ipv6(installation: Installation, pods: Sequence[Plain]) -> Iterator[CheckResult]:
    for pod in pods:
        words = [one for it in list_containers(pod["spec"]) for one in it.get("args") or ()]
        is_ipv4_only = "--host=0.0.0.0" in words or any(
            '"address":"0.0.0.0"' in one for one in words
        )
        if is_ipv4_only and ":" in (pod.get("status") or {}).get("podIP", ""):
            yield RESULT.failure(
                f"pod {name_of(pod)}",
                "has an IPv6 address, but listens only on IPv4; set global.ipv6",
                installation.upgrade("--set", "global.ipv6=true"),
            )
            return


def _check_mesh(installation: Installation, pods: Sequence[Plain]) -> Iterator[CheckResult]:
    meshed = [one for one in pods if "sidecar.istio.io/status" in _get(one, "annotations")]
    if not meshed:
        return
    if any(SERVER_NAME in _get(one, "labels") for one in meshed):
        yield RESULT.warning(
            f"pod {name_of(meshed[0])}",
            "has an Istio sidecar, which cannot route the gateway's requests to Seldon Core 2; use"
            " the Kubernetes backend, or turn off sidecar injection for this namespace",
            installation.upgrade("--set", "global.backend=Kubernetes"),
        )
    own, root = (
        _or_nothing(installation.listed("security.istio.io/v1beta1", "peerauthentications", "", at))
        for at in (installation.namespace, _MESH_NAMESPACE)
    )
    policies = [*own, *(one for one in root if not _get_selector(one))]
    blocked = {name_of(one): ports for one in meshed if (ports := _list_blocked(one, policies))}
    if blocked:
        pod, ports = min(blocked.items())
        others = f", and {len(blocked) - 1} more of Sluice's Pods too" if len(blocked) > 1 else ""
        yield RESULT.failure(
            f"pod {pod}",
            f"requires Istio's mutual TLS on port {', '.join(ports)}{others}, so gates get no"
            " metrics and routes stay unconfirmed; exclude these ports from the sidecar, or"
            " exempt them in a PeerAuthentication",
            installation.upgrade("--values", "examples/production/istio/values.yaml"),
        )


def _list_blocked(pod: Plain, policies: Sequence[Plain]) -> list[str]:
    """Return the polled ports with the mode STRICT. The most specific policy that sets one wins.

    Source: https://istio.io/latest/docs/reference/config/security/peer_authentication/
    """
    matching = (
        one for one in policies if _get_selector(one).items() <= _get(pod, "labels").items()
    )
    specs = [
        one.get("spec", {}) for one in sorted(matching, key=lambda one: not _get_selector(one))
    ]
    excluded = _get(pod, "annotations").get(_EXCLUDED_PORTS, "").replace(",", " ").split()
    ports = (one for it in pod["spec"]["containers"] for one in it.get("ports") or ())
    polled = {str(one["containerPort"]) for one in ports if one.get("name") in _POLLED_PORTS}
    return [port for port in sorted(polled - {*excluded}) if _find_mode(specs, port) == "STRICT"]


def _find_mode(specs: Sequence[Plain], port: str) -> str:
    settings = (
        one for spec in specs for one in (spec.get("portLevelMtls", {}).get(port), spec.get("mtls"))
    )
    modes = ((one or {}).get("mode", "UNSET") for one in settings)
    return next((str(mode) for mode in modes if mode != "UNSET"), "PERMISSIVE")


def _check_metrics_provider(
    installation: Installation, deployments: Sequence[Plain]
) -> Iterator[CheckResult]:
    scaled = [
        installation.qualified_name(one) for one in deployments if one["spec"].get("autoscaling")
    ]
    if not scaled:
        return
    found = installation.reader.one(f"{_API_SERVICES}/{EXTERNAL_METRICS}")
    if found is None:
        cause = "does not exist; install prometheus-adapter"
    elif not isinstance(found, Unknown) and "keda" in str(found["spec"].get("service")):
        cause = (
            "belongs to KEDA, which serves only its own metrics; replace spec.autoscaling with a"
            " model.replicas that covers the peak load"
        )
    else:
        return
    yield RESULT.warning(
        f"apiservice {EXTERNAL_METRICS}",
        f"{cause}. Until then, {', '.join(scaled)} cannot scale; see docs/guides/autoscaling.md",
        installation.commands.get_cluster_scoped("apiservices"),
    )


def _check_replicas(
    installation: Installation, deployments: Sequence[Plain]
) -> Iterator[CheckResult]:
    single = [(one, text) for one in deployments if (text := describe_single_replica(one["spec"]))]
    needed = {
        place: count_needed_replicas(
            _or_nothing(installation.listed("apps/v1", "deployments", GATEWAY_SELECTOR, place))
        )
        for place in {namespace_of(one) for one, _ in single}
    }
    kind = f"{MODEL_DEPLOYMENT.plural}.{MODEL_DEPLOYMENT.group}"
    for one, problem in single:
        if needed[namespace_of(one)] > 1:
            step = installation.commands.describe(kind, name_of(one), namespace_of(one))
            yield RESULT.warning(f"replicas of {installation.qualified_name(one)}", problem, step)


def _get(body: Plain, field: str) -> dict[str, str]:
    return body["metadata"].get(field) or {}


def _get_selector(policy: Plain) -> dict[str, str]:
    return (policy.get("spec", {}).get("selector") or {}).get("matchLabels") or {}


def _or_nothing(found: Listed) -> list[Plain]:
    """Ignore a failed lookup, which the check of the user's permissions reports."""
    return [] if isinstance(found, Unknown) else found
