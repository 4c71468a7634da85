"""A client for the admin interface of a running Envoy."""

from collections.abc import Iterable, Mapping
from typing import Any

import httpx
from sluice_base.network import open_client
from sluice_core.errors import ServingEngineError
from sluice_core.local.cpu_usage import scale_timeout
from sluice_core.types import Routes

from sluice_operator.backend.local.free_ports import LOOPBACK
from sluice_operator.gateway.fallback import format_cluster_name
from sluice_operator.gateway.revision_routes import PREVIEW_ROUTE
from sluice_operator.gateway.server_routes import OTHER_ROUTE

PREFIX = "/v2/models/"

Json = Mapping[str, Any]


def parse_routes(dump: Json) -> dict[str, Routes]:
    """Parse the routes of each deployment from a dump of `dynamic_route_configs`.

    A revision that is reachable only by a sticky rule still has a route, and gets weight 0.
    """
    rules: dict[str, list[Json]] = {}
    for rule in _list_routes(dump):
        if "route" in rule and rule.get("name") not in {PREVIEW_ROUTE, OTHER_ROUTE}:
            rules.setdefault(_find_deployment(rule), []).append(rule["route"])
    return {name: _merge_actions(actions) for name, actions in rules.items() if name}


def parse_previews(dump: Json) -> frozenset[str]:
    """Parse the deployments with a route for testers from a dump of `dynamic_route_configs`."""
    rules = (rule for rule in _list_routes(dump) if rule.get("name") == PREVIEW_ROUTE)
    return frozenset(map(_find_deployment, rules))


def parse_clusters(dump: Json) -> frozenset[str]:
    """Parse the cluster names from a dump of `dynamic_active_clusters`."""
    return frozenset(config["cluster"]["name"] for config in dump.get("configs", ()))


def parse_stats(answer: Json) -> dict[str, int | str]:
    """Parse `/stats?format=json` into values by name, omitting histograms."""
    return {stat["name"]: stat["value"] for stat in answer.get("stats", ()) if "value" in stat}


def parse_deployment(prefix: str) -> str:
    """Return the deployment for a path prefix, or "" if it is not a model path."""
    if not prefix.startswith(PREFIX):
        return ""
    return prefix.removeprefix(PREFIX).partition("/")[0]


def _find_deployment(rule: Json) -> str:
    """A server's own path may name any model, so only the rewritten path identifies it."""
    path = rule["route"].get("prefix_rewrite") or rule["match"].get("path_separated_prefix", "")
    return parse_deployment(path)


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
    """Return the mirrored percentage: 100 without a fraction, and 0 without a numerator."""
    fraction = policy.get("runtime_fraction", {}).get("default_value")
    return 100 if fraction is None else int(fraction.get("numerator", 0))


TIMEOUT_SECONDS = 1.0


class EnvoyAdmin:
    """A thread-safe client for one Envoy's admin interface."""

    def __init__(self, port: int) -> None:
        self.url = f"http://{LOOPBACK}:{port}"
        self._client = open_client(httpx.Client, base_url=self.url, timeout=TIMEOUT_SECONDS)

    def is_ready(self) -> bool:
        """Return whether Envoy has loaded its configuration and is listening."""
        try:
            return self._get("/ready").status_code == httpx.codes.OK
        except httpx.HTTPError:
            return False

    def routes(self) -> dict[str, Routes]:
        """Return the active routes of each deployment.

        Raises:
            ServingEngineError: Envoy does not respond.
        """
        return parse_routes(self._json("/config_dump", resource="dynamic_route_configs"))

    def previews(self) -> frozenset[str]:
        """Return the deployments whose testers reach the candidate.

        Raises:
            ServingEngineError: Envoy does not respond.
        """
        return parse_previews(self._json("/config_dump", resource="dynamic_route_configs"))

    def clusters(self) -> frozenset[str]:
        """Return the names of the clusters that Envoy can send requests to.

        Raises:
            ServingEngineError: Envoy does not respond.
        """
        resource = {"resource": "dynamic_active_clusters", "mask": "cluster.name"}
        return parse_clusters(self._json("/config_dump", **resource))

    def active_requests(self, revision: str) -> int:
        """Return the number of in-flight requests of a revision.

        Raises:
            ServingEngineError: Envoy does not respond.
        """
        wanted = rf"^cluster\.({revision}|{format_cluster_name(revision)})\.upstream_rq_active$"
        stats = parse_stats(self._json("/stats", filter=wanted, format="json"))
        return sum(map(int, stats.values()))

    def close(self) -> None:
        """Close the connection."""
        self._client.close()

    def _get(self, path: str, **query: str) -> httpx.Response:
        return self._client.get(path, params=query, timeout=scale_timeout(TIMEOUT_SECONDS))

    def _json(self, path: str, **query: str) -> Any:
        try:
            answer = self._get(path, **query)
            answer.raise_for_status()
            return answer.json()
        except (httpx.HTTPError, ValueError) as error:
            raise ServingEngineError(
                f"Envoy at {self.url} does not respond: {error!r}", code="EnvoyUnreachable"
            ) from error
