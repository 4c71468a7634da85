"""Questions to the admin address of a running Envoy."""

from collections.abc import Iterable, Mapping
from typing import Any

import httpx

from sluice_operator.errors import ServingEngineError
from sluice_operator.gateway.fallback import format_cluster_name
from sluice_operator.local.cpu_usage import scale_timeout
from sluice_operator.local.free_ports import LOOPBACK
from sluice_operator.types import Routes

PREFIX = "/v2/models/"

Json = Mapping[str, Any]


def parse_routes(dump: Json) -> dict[str, Routes]:
    """Routes per deployment, of a dump of `dynamic_route_configs`.

    A revision that only a sticky rule leads to is reported with weight 0: it has a route.
    """
    rules: dict[str, list[Json]] = {}
    for rule in _list_routes(dump):
        if "route" in rule:  # others are answered by Envoy itself
            path = rule["match"].get("path_separated_prefix", "")
            rules.setdefault(parse_deployment(path), []).append(rule["route"])
    return {name: _merge_actions(actions) for name, actions in rules.items() if name}


def parse_clusters(dump: Json) -> frozenset[str]:
    """Names of the clusters, of a dump of `dynamic_active_clusters`."""
    return frozenset(config["cluster"]["name"] for config in dump.get("configs", ()))


def parse_stats(answer: Json) -> dict[str, int | str]:
    """Value per name, of `/stats?format=json`; histograms have no one value and are left out."""
    return {stat["name"]: stat["value"] for stat in answer.get("stats", ()) if "value" in stat}


def parse_deployment(prefix: str) -> str:
    """The deployment that answers below a path; empty if it is none of ours."""
    if not prefix.startswith(PREFIX):
        return ""
    return prefix.removeprefix(PREFIX).strip("/")


def _list_routes(dump: Json) -> Iterable[Json]:
    for config in dump.get("configs", ()):
        for host in config["route_config"].get("virtual_hosts", ()):
            yield from host.get("routes", ())


def _merge_actions(actions: Iterable[Json]) -> Routes:
    weights: dict[str, int] = {}
    mirror: dict[str, int] = {}
    for action in actions:
        if "cluster" in action:
            weights.setdefault(action["cluster"], 0)
        for share in action.get("weighted_clusters", {}).get("clusters", ()):
            weights[share["name"]] = share.get("weight", 0)
        for policy in action.get("request_mirror_policies", ()):
            mirror[policy["cluster"]] = _mirror_percent(policy)
    return Routes(weights=weights, mirror=mirror)


def _mirror_percent(policy: Json) -> int:
    """A policy without fraction copies everything; a fraction without numerator copies nothing."""
    fraction = policy.get("runtime_fraction", {}).get("default_value")
    return 100 if fraction is None else int(fraction.get("numerator", 0))


TIMEOUT_SECONDS = 1.0


class EnvoyAdmin:
    """Asks one Envoy; safe to use from several threads."""

    def __init__(self, port: int) -> None:
        self.url = f"http://{LOOPBACK}:{port}"
        self._client = httpx.Client(base_url=self.url, timeout=TIMEOUT_SECONDS, trust_env=False)

    def is_ready(self) -> bool:
        """Whether it has read its configuration and listens."""
        try:
            return self._get("/ready").status_code == httpx.codes.OK
        except httpx.HTTPError:
            return False

    def routes(self) -> dict[str, Routes]:
        """The routes in force, per deployment.

        Raises:
            ServingEngineError: Envoy does not answer.
        """
        return parse_routes(self._json("/config_dump", resource="dynamic_route_configs"))

    def clusters(self) -> frozenset[str]:
        """Names of the revisions that it can send requests to.

        Raises:
            ServingEngineError: Envoy does not answer.
        """
        resource = {"resource": "dynamic_active_clusters", "mask": "cluster.name"}
        return parse_clusters(self._json("/config_dump", **resource))

    def active_requests(self, revision: str) -> int:
        """How many requests a revision is working on.

        Raises:
            ServingEngineError: Envoy does not answer.
        """
        wanted = rf"^cluster\.({revision}|{format_cluster_name(revision)})\.upstream_rq_active$"
        stats = parse_stats(self._json("/stats", filter=wanted, format="json"))
        return sum(map(int, stats.values()))

    def close(self) -> None:
        """Hang up."""
        self._client.close()

    def _get(self, path: str, **query: str) -> httpx.Response:
        return self._client.get(path, params=query, timeout=scale_timeout(TIMEOUT_SECONDS))

    def _json(self, path: str, **query: str) -> Any:
        try:
            answer = self._get(path, **query)
            answer.raise_for_status()
            return answer.json()
        except (httpx.HTTPError, ValueError) as broken:
            raise ServingEngineError(
                f"Envoy at {self.url} does not answer: {broken!r}", code="EnvoyUnreachable"
            ) from broken
