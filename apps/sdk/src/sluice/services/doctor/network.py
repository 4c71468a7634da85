"""Finds a network plugin that ignores NetworkPolicies, from a request that should have failed."""

from collections.abc import Iterator, Mapping

from sluice_kube.resources import name_of

from sluice.services.doctor.installation import Installation
from sluice.services.doctor.reader import Plain, Unknown
from sluice.services.doctor.result import CheckResult, ResultFactory

_API_SERVERS = "kubernetes.io/service-name=kubernetes"


def check_enforcement(
    installation: Installation, result: ResultFactory, service: str, namespace: str
) -> Iterator[CheckResult]:
    """Warn if a Service that the API server's proxy has reached admits only Pods of its namespace.

    Every plugin lets a node reach its own Pods, so a Pod beside an API server proves nothing.

    Source: https://kubernetes.io/docs/concepts/services-networking/network-policies/
    """
    found = installation.one("v1", "services", service, namespace)
    labels = found["spec"].get("selector") if isinstance(found, dict) else None
    if not labels:
        return
    selector = ",".join(f"{key}={value}" for key, value in sorted(labels.items()))
    pods = installation.listed("v1", "pods", selector, namespace)
    policies = installation.listed("networking.k8s.io/v1", "networkpolicies", "", namespace)
    servers = installation.listed("discovery.k8s.io/v1", "endpointslices", _API_SERVERS, "default")
    if isinstance(pods, Unknown) or isinstance(policies, Unknown) or isinstance(servers, Unknown):
        return
    addresses = {
        ip for one in servers for it in one.get("endpoints") or () for ip in it["addresses"]
    }
    nodes = {one.get("status", {}).get("hostIP") for one in pods}
    matching = [one for one in policies if pods and _may_select(one, pods[0]["metadata"]["labels"])]
    if matching and nodes.isdisjoint(addresses) and all(map(_admits_only_neighbours, matching)):
        yield result.warning(
            f"networkpolicy {name_of(matching[0])}",
            f"admits only Pods of its namespace, but the API server reached the service {service}."
            " Unless its proxy runs on the same node, the network plugin ignores NetworkPolicies,"
            " and every Pod can reach MLflow, Kubeflow and the model servers; turn on enforcement"
            " in the plugin",
            installation.commands.get("daemonsets", namespace="kube-system"),
        )


def _may_select(policy: Plain, labels: Mapping[str, str]) -> bool:
    spec = policy["spec"]
    wanted: Mapping[str, str] = spec["podSelector"].get("matchLabels", {})
    return "Ingress" in spec["policyTypes"] and wanted.items() <= labels.items()


def _admits_only_neighbours(policy: Plain) -> bool:
    """Return whether a policy excludes the API server and its agents in `kube-system`."""
    peers = (
        peer for one in policy["spec"].get("ingress") or () for peer in one.get("from") or [{}]
    )
    return not policy["spec"]["podSelector"].get("matchExpressions") and all(
        one.keys() == {"podSelector"} for one in peers
    )
