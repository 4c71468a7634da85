"""A replacement for Istio under Seldon Core 1: an Envoy that follows VirtualServices.

Run it as a script in a Pod, or use `Ingress` locally. It supports only what Seldon writes: prefix
and header matches, weights and a mirror.
"""

import os
import signal
import threading
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

from sluice_core.local.process import Process
from sluice_kube.client import ClientOptions, KubernetesClient
from sluice_kube.interface import KubernetesApi
from sluice_kube.login import login
from sluice_kube.resources import VIRTUAL_SERVICE, Kind, Object
from sluice_operator.backend.local.envoy import write_watched_json

Json = dict[str, Any]
Address = tuple[str, int]
Reach = Callable[[str, int], list[Address]]
"""Resolves a Service and port to where they are served."""
TYPE = "type.googleapis.com/envoy"
HTTP2 = "envoy.extensions.upstreams.http.v3.HttpProtocolOptions"
GRPC_PORT = 5001
"""The gRPC port of Seldon's executor, which supports only HTTP/2."""
ANSWERED_BY = "x-sluice-route"
TURN_SECONDS = 0.25
ENDPOINT_SLICE = Kind(
    group="discovery.k8s.io", version="v1", kind="EndpointSlice", plural="endpointslices"
)


class Ingress:
    """One Envoy. `turn` updates its configuration."""

    def __init__(self, folder: Path, program: str, data: Address, admin: Address) -> None:
        """Start it, without any route."""
        self._folder = folder
        self._told: object = None
        self.tell((), lambda *_: [])
        write_watched_json(folder / "bootstrap.json", bootstrap(folder, data, admin))
        options = ("--disable-hot-restart", "--concurrency", "1", "--log-level", "warning")
        command = (program, "-c", str(folder / "bootstrap.json"), *options)
        self.process = Process(command, folder / "envoy.log")

    def turn(self, cluster: KubernetesApi, reach: Reach) -> None:
        """Apply the current VirtualServices."""
        bodies = sorted(cluster.list(VIRTUAL_SERVICE), key=lambda one: one["metadata"]["uid"])
        self.tell(tuple(bodies), reach)

    def tell(self, bodies: tuple[Object, ...], reach: Reach) -> None:
        """Write both tables, clusters first."""
        rules = [rule for body in bodies for rule in body["spec"]["http"]]
        content = clusters(rules, reach), {"resources": [table(rules)]}
        if content != self._told:
            write_watched_json(self._folder / "clusters" / "clusters.json", content[0])
            write_watched_json(self._folder / "routes" / "routes.json", content[1])
            self._told = content


def find_ready_pods(cluster: KubernetesApi, namespace: str) -> Reach:
    """Resolve a Service to its currently ready Pods, as Istio does."""
    ready: defaultdict[str, list[str]] = defaultdict(list)
    for body in cluster.list(ENDPOINT_SLICE, namespace):
        service = body["metadata"]["labels"]["kubernetes.io/service-name"]
        found = body.get("endpoints") or ()
        ready[service] += [one["addresses"][0] for one in found if one["conditions"].get("ready")]
    return lambda host, port: [(one, port) for one in sorted(ready[host.partition(".")[0]])]


def clusters(rules: list[Mapping[str, Any]], reach: Reach) -> Json:
    """Every Service that a rule names."""
    named = {_name(one): one for rule in rules for one in _destinations(rule)}
    return {"resources": [_cluster(name, one, reach) for name, one in sorted(named.items())]}


def table(rules: list[Mapping[str, Any]]) -> Json:
    """Envoy's route table."""
    host = {"name": "everything", "domains": ["*"], "routes": [_route(rule) for rule in rules]}
    return {"@type": f"{TYPE}.config.route.v3.RouteConfiguration", "name": "users"} | {
        "virtual_hosts": [host]
    }


def _destinations(rule: Mapping[str, Any]) -> Iterator[Mapping[str, Any]]:
    yield from (one["destination"] for one in rule["route"])
    if rule.get("mirror"):
        yield rule["mirror"]


def _name(destination: Mapping[str, Any]) -> str:
    return f"{destination['host']}:{destination['port']['number']}"


def _cluster(name: str, destination: Mapping[str, Any], reach: Reach) -> Json:
    port = destination["port"]["number"]
    found = [{"endpoint": {"address": _address(one)}} for one in reach(destination["host"], port)]
    endpoints = [{"lb_endpoints": found}]
    body: Json = {
        "@type": f"{TYPE}.config.cluster.v3.Cluster",
        "name": name,
        "type": "STRICT_DNS",
        "dns_lookup_family": "V4_ONLY",
        "connect_timeout": "5s",
        "load_assignment": {"cluster_name": name, "endpoints": endpoints},
    }
    if port == GRPC_PORT:
        explicit = {"explicit_http_config": {"http2_protocol_options": {}}}
        body["typed_extension_protocol_options"] = {
            HTTP2: {"@type": f"type.googleapis.com/{HTTP2}", **explicit}
        }
    return body


def _route(rule: Mapping[str, Any]) -> Json:
    alone = len(rule["route"]) == 1
    weighted = [_share(one, 100 if alone else int(one.get("weight") or 0)) for one in rule["route"]]
    action: Json = {"weighted_clusters": {"clusters": weighted}, "timeout": "30s"}
    if rule.get("rewrite"):
        action["prefix_rewrite"] = rule["rewrite"]["uri"]
    if rule.get("mirror"):
        percent = round(float((rule.get("mirrorPercentage") or {}).get("value", 100)))
        fraction = {"default_value": {"numerator": percent, "denominator": "HUNDRED"}}
        copied = {"cluster": _name(rule["mirror"]), "runtime_fraction": fraction}
        action["request_mirror_policies"] = [copied]
    return {"match": _match(rule["match"][0]), "route": action}


def _share(route: Mapping[str, Any], weight: int) -> Json:
    """Add a header that names the responder, for tests. Istio has no such header."""
    header = {"key": ANSWERED_BY, "value": route["destination"]["subset"]}
    name = _name(route["destination"])
    return {"name": name, "weight": weight, "response_headers_to_add": [{"header": header}]}


def _match(match: Mapping[str, Any]) -> Json:
    if "prefix" in match["uri"]:
        return {"prefix": match["uri"]["prefix"]}
    headers = [
        {"name": name, "string_match": {"exact": one["exact"]}}
        for name, one in match.get("headers", {}).items()
    ]
    return {"safe_regex": {"regex": match["uri"]["regex"]}, "headers": headers}


def bootstrap(folder: Path, data: Address, admin: Address) -> Json:
    """What Envoy starts with; its tables are files."""
    manager = f"{TYPE}.extensions.filters.network.http_connection_manager.v3"
    router = f"{TYPE}.extensions.filters.http.router.v3.Router"
    http = {
        "@type": f"{manager}.HttpConnectionManager",
        "stat_prefix": "users",
        "generate_request_id": True,
        "rds": {"route_config_name": "users", "config_source": _file(folder, "routes")},
        "http_filters": [{"name": "router", "typed_config": {"@type": router}}],
    }
    filters = [{"name": "http", "typed_config": http}]
    listener = {"name": "users", "address": _address(data), "filter_chains": [{"filters": filters}]}
    return {
        "node": {"id": "ingress", "cluster": "ingress"},
        "admin": {"address": _address(admin)},
        "static_resources": {"listeners": [listener]},
        "dynamic_resources": {"cds_config": _file(folder, "clusters")},
    }


def _address(where: Address) -> Json:
    return {"socket_address": {"address": where[0], "port_value": where[1]}}


def _file(folder: Path, name: str) -> Json:
    path = folder / name
    watched = {"path": f"{path}/{name}.json", "watched_directory": {"path": str(path)}}
    return {"path_config_source": watched, "resource_api_version": "V3"}


def main() -> None:
    """Follow the VirtualServices, routing to Pods in the same namespace, until terminated."""
    cluster = KubernetesClient(login(), ClientOptions(user_agent="seldon-one-ingress"))
    over = threading.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: over.set())
    program = os.environ.get("ENVOY", "/usr/local/bin/envoy")
    ingress = Ingress(Path("/tmp/ingress"), program, ("0.0.0.0", 9000), ("0.0.0.0", 9003))
    while not over.wait(TURN_SECONDS) and not ingress.process.ended():
        ingress.turn(cluster, find_ready_pods(cluster, os.environ["POD_NAMESPACE"]))
    ingress.process.close(grace_seconds=5)


if __name__ == "__main__":
    main()
