"""Envoy routes and clusters that lead straight to the model servers or relays of revisions.

Local mode and the Kubernetes backend both use them, so their clients see the same behaviour.
"""

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from http import HTTPStatus
from typing import Any

from sluice_core.api.server import BASE_PATH, ServerRequest
from sluice_core.types import DesiredTraffic, Routes

from sluice_operator.gateway import fallback, preview
from sluice_operator.gateway.envoy_api import Json, build_header, build_typed
from sluice_operator.gateway.fallback import FALLBACK_HEADER, format_cluster_name
from sluice_operator.gateway.paths import REWRITE
from sluice_operator.gateway.preview import SERVER_FILTER, PreviewSettings

ROUTE_HEADER = "x-sluice-route"
"""Names the revision that responded. A client can send it back to reach that revision again."""
MIRROR_HEADER = "x-sluice-mirror"
"""Marks mirrored requests, so that a revision can detect that no user sees its response."""
PREVIEW_ROUTE = "preview"
"""The name of the routes for testers."""
REQUEST_TIMEOUT = "15s"
CONNECT_TIMEOUT = "1s"
UPSTREAM_IDLE = "2s"
"""Shorter than the model servers' idle timeout of 5 seconds, because reusing a connection that the
server is closing loses a request."""
UPSTREAM_DURATION = "5s"
"""A Service picks a Pod per connection, so new and leaving Pods take effect within this time."""
_REMOVED = {"request_headers_to_remove": [MIRROR_HEADER, "authorization", "origin"]}
_PACKAGE_OPTIONS: Json = {"timeout": REQUEST_TIMEOUT, **REWRITE}

OTHER_ROUTE = "other"
"""The name of the routes for requests that are not predictions."""
TIMEOUT_MARGIN_SECONDS = 1
"""The relay times out first, so that it can report the cause."""
IDLE_TIMEOUT = "3600s"
"""The longest pause within a stream. Its whole duration has no limit."""
_AT_ROOT = build_header("x-sluice-root", "1")
"""Keeps the relay from adding the prefix to redirects and cookies."""
_UNRECORDED = build_header(FALLBACK_HEADER, "preview")
_ADAPTER = {
    SERVER_FILTER: build_typed(
        "envoy.extensions.filters.http.lua.v3.LuaPerRoute", name=SERVER_FILTER
    )
}
_REMOVED_FOR_RELAYS = {"request_headers_to_remove": [MIRROR_HEADER, "origin", "seldon-model"]}


def build_revision_routes(
    deployment: str,
    match: Json,
    wanted: Routes,
    testers: PreviewSettings | None,
    options: Json = _PACKAGE_OPTIONS,
) -> list[Json]:
    """Build the routes for the requests of one deployment, in the order in which they apply."""
    rules = (*_preview_routes(match, testers), *_deployment_routes(deployment, match, wanted))
    return [one | {"route": one["route"] | options} if "route" in one else one for one in rules]


def build_revision_clusters(revision: str, host: str, port: int, connections: int) -> list[Json]:
    """Build one cluster for a revision's own traffic, and one for fallbacks and testers."""
    return [
        build_typed(
            "envoy.config.cluster.v3.Cluster", **build_cluster(name, host, port, connections)
        )
        for name in (revision, fallback.format_cluster_name(revision))
    ]


def _deployment_routes(deployment: str, match: Json, wanted: Routes) -> list[Json]:
    """Return sticky routes for the revisions that have a weight, then the weighted route."""
    if not wanted.weights:
        said = f"no model server of {deployment} is ready yet; try again soon"
        return [build_direct_response(match, HTTPStatus.SERVICE_UNAVAILABLE, said)]
    sticky = [_sticky_route(match, name, wanted) for name in sorted(wanted.weights)]
    return [rule | _REMOVED for rule in (*sticky, _weighted_route(match, wanted))]


def _preview_routes(match: Json, testers: PreviewSettings | None) -> list[Json]:
    """Return the route for testers, if any. No gate reads the counters of its cluster."""
    if testers is None:
        return []
    cluster = fallback.format_cluster_name(testers.candidate)
    rule = {
        "name": PREVIEW_ROUTE,
        "match": {**match, "dynamic_metadata": [preview.IS_TESTER]},
        "route": {"cluster": cluster, **_route_options(Routes())},
        "response_headers_to_add": [_revision_header(testers.candidate)],
    }
    return [rule | _REMOVED]


def _sticky_route(match: Json, revision: str, wanted: Routes) -> Json:
    header = {"name": ROUTE_HEADER, "string_match": {"exact": revision}}
    return {
        "match": {**match, "headers": [*match.get("headers", ()), header]},
        "route": {"cluster": revision, **_route_options(wanted)},
        "response_headers_to_add": [_revision_header(revision)],
    }


def _weighted_route(match: Json, wanted: Routes) -> Json:
    shares = [
        {"name": name, "weight": weight, "response_headers_to_add": [_revision_header(name)]}
        for name, weight in sorted(wanted.weights.items())
    ]
    return {
        "match": match,
        "route": {"weighted_clusters": {"clusters": shares}, **_route_options(wanted)},
    }


def _route_options(wanted: Routes) -> Json:
    """Return route options without retries, which would hide the errors that gates measure."""
    copies = [_mirror_policy(name, percent) for name, percent in sorted(wanted.mirror.items())]
    return {"request_mirror_policies": copies}


def _mirror_policy(revision: str, percent: int) -> Json:
    return {
        "cluster": revision,
        "runtime_fraction": {"default_value": {"numerator": percent, "denominator": "HUNDRED"}},
        "disable_shadow_host_suffix_append": True,
        "request_headers_mutations": [{"append": build_header(MIRROR_HEADER, "1")}],
    }


def build_direct_response(match: Json, status: HTTPStatus, said: str) -> Json:
    """Build a direct response from Envoy, in the error format of the model servers."""
    headers = [build_header("content-type", "application/json")]
    if status == HTTPStatus.SERVICE_UNAVAILABLE:
        headers.append(build_header("retry-after", "1"))
    body = {"inline_string": json.dumps({"error": said})}
    return {
        "match": match,
        "direct_response": {"status": int(status), "body": body},
        "response_headers_to_add": headers,
    }


def _revision_header(revision: str) -> Json:
    return build_header(ROUTE_HEADER, revision)


def build_cluster(name: str, host: str, port: int, connections: int) -> Json:
    """Build an HTTP/1 cluster with one IP address."""
    endpoint = {"endpoint": {"address": {"socket_address": {"address": host, "port_value": port}}}}
    limits = ("max_connections", "max_pending_requests", "max_requests", "max_retries")
    http = {
        "@type": "type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions",
        "common_http_protocol_options": {
            "idle_timeout": UPSTREAM_IDLE,
            "max_connection_duration": UPSTREAM_DURATION,
        },
        "explicit_http_config": {"http_protocol_options": {}},
    }
    return {
        "name": name,
        "type": "STATIC",
        "connect_timeout": CONNECT_TIMEOUT,
        "circuit_breakers": {"thresholds": [dict.fromkeys(limits, connections)]},
        "typed_extension_protocol_options": {
            "envoy.extensions.upstreams.http.v3.HttpProtocolOptions": http
        },
        "load_assignment": {"cluster_name": name, "endpoints": [{"lb_endpoints": [endpoint]}]},
    }


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerPaths:
    """How the gateway divides the paths of a server."""

    predictions: str
    serving: str
    """The revision for all other paths: stable, unless the candidate has all traffic."""
    timeout_seconds: int
    method: str = "POST"
    is_transparent: bool = False
    """Whether all paths are open and no Secret is added, so the server alone admits callers."""


def find_paths(desired: DesiredTraffic, routes: Routes, *, has_access: bool) -> ServerPaths | None:
    """Return the paths that match the routes being written, or None for a package."""
    servers = {one.name: one.server for one in desired.revisions if one.server}
    requests = {name: one.request or ServerRequest() for name, one in servers.items()}
    paths = _choose_paths(requests, routes)
    if paths is None or any(
        one.signs_in_callers(has_access=has_access) for one in servers.values()
    ):
        return paths
    return replace(paths, is_transparent="/" in requests[paths.serving].other_paths)


def read_paths(status: Mapping[str, Any], routes: Routes) -> ServerPaths | None:
    """Return the paths that match the routes, from the stored status of a ModelDeployment."""
    revisions = (status.get(role) or {} for role in ("stable", "candidate", "previous"))
    requests = {
        one["name"]: ServerRequest.model_validate(one["server"].get("request", {}), extra="ignore")
        for one in revisions
        if "server" in one
    }
    return _choose_paths(requests, routes)


def _choose_paths(requests: Mapping[str, ServerRequest], routes: Routes) -> ServerPaths | None:
    serving = next((name for name in requests if name in routes.weights or not routes.weights), "")
    if not serving:
        return None
    seconds = max(one.timeout_seconds for one in requests.values()) + TIMEOUT_MARGIN_SECONDS
    path, method = requests[serving].path, str(requests[serving].method or "POST")
    return ServerPaths(predictions=path, serving=serving, timeout_seconds=seconds, method=method)


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerRoutes:
    """Builds the routes of one deployment. The caller adds the access checks.

    The revisions are relays to the user's own servers. Predictions use the routes of a package.
    Every other request goes to one revision, through the cluster that no gate reads. No user's path
    becomes a regular expression, because Envoy rejects the routes of all deployments if one
    expression is too long.
    """

    deployment: str
    paths: ServerPaths
    routes: Routes
    testers: PreviewSettings | None
    filters: Json
    """The settings of the scripts that run only for predictions."""
    unjudged: tuple[list[Json], ...] = ()
    """Stable serves the predictions that match one of these lists of headers, without a record."""

    def build_for_prefix(self) -> list[Json]:
        """Build the routes below `BASE_PATH`."""
        others = self.build_others({"path_separated_prefix": self._base})
        return [*self._build_predictions(self._base), *others]

    def build_for_host(self, *headers: Json) -> list[Json]:
        """Build the routes for requests that have these headers instead of the prefix."""
        match = {"prefix": "/", "headers": list(headers)}
        others = self.build_others(match, prefix_rewrite=f"{self._base}/")
        return [
            _add_header(one, _AT_ROOT) for one in (*self._build_predictions("", *headers), *others)
        ]

    def build_others(self, match: Json, **options: str) -> list[Json]:
        """Build the route for requests that are neither split, mirrored nor counted."""
        if not self.routes.weights:
            return build_revision_routes(self.deployment, match, self.routes, None)
        cluster = format_cluster_name(self.paths.serving)
        rule = {
            "name": OTHER_ROUTE,
            "match": match,
            "route": {"cluster": cluster, **self._timeouts, **options},
            "typed_per_filter_config": _ADAPTER,
        }
        return [rule | _REMOVED_FOR_RELAYS]

    @property
    def _base(self) -> str:
        return BASE_PATH.format(deployment=self.deployment)

    @property
    def _timeouts(self) -> Json:
        """Unlike the timeout of a route, that of a try ends when the response begins."""
        first_byte = {"per_try_timeout": f"{self.paths.timeout_seconds}s"}
        return {"timeout": "0s", "idle_timeout": IDLE_TIMEOUT, "retry_policy": first_byte}

    def _limit_copies(self, rule: Json) -> None:
        """A copy inherits only the route's timeout, and must not wait forever for a relay."""
        limit = build_header("x-envoy-upstream-rq-timeout-ms", f"{self.paths.timeout_seconds}000")
        for policy in rule.get("route", {}).get("request_mirror_policies", ()):
            policy["request_headers_mutations"].append({"append": limit})

    def _build_predictions(self, prefix: str, *headers: Json) -> Iterator[Json]:
        """Accept the path with and without a trailing slash, or a server would redirect one."""
        target = self._base + self.paths.predictions
        context = {"server": {"path": target, "timeout_ms": self.paths.timeout_seconds * 1000}}
        filters = _ADAPTER | {
            name: one | {"filter_context": one["filter_context"] | context}
            for name, one in self.filters.items()
        }
        options = {**self._timeouts, "prefix_rewrite": target}
        method = {"name": ":method", "string_match": {"exact": self.paths.method}}
        bare = prefix + self.paths.predictions.removesuffix("/")
        for path in filter(None, (bare, f"{bare}/")):
            for more in self.unjudged:
                match = {"path": path, "headers": [method, *headers, *more]}
                for rule in self.build_others(match, prefix_rewrite=target):
                    yield _add_header(rule, _UNRECORDED)
            match = {"path": path, "headers": [method, *headers]}
            rules = build_revision_routes(
                self.deployment, match, self.routes, self.testers, options
            )
            for rule in rules:
                self._limit_copies(rule)
                yield rule | _REMOVED_FOR_RELAYS | {"typed_per_filter_config": filters}


def _add_header(rule: Json, header: Json) -> Json:
    return rule | {"request_headers_to_add": [*rule.get("request_headers_to_add", ()), header]}
