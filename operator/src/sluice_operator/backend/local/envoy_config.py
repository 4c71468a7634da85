"""Builds the JSON configuration of the local Envoy, without writing it.

Envoy watches a file of clusters (per revision), a file of routes (per deployment) and the files of
the access filters. The bootstrap holds everything that never changes: the listener, the admin
address and the file paths.

Source: https://www.envoyproxy.io/docs/envoy/v1.40.0/api-v3/api for every field.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from http import HTTPStatus
from pathlib import Path

from sluice_base.version import VERSION
from sluice_core.api.serving import Fallback, Outputs
from sluice_core.types import Routes

from sluice_operator.gateway import access, fallback, preview, users
from sluice_operator.gateway.envoy_api import CLIENT_OPTIONS, Json, build_typed
from sluice_operator.gateway.paths import KSERVE_PATH
from sluice_operator.gateway.policy import AccessPolicy
from sluice_operator.gateway.preview import PreviewSettings
from sluice_operator.gateway.revision_routes import (
    REQUEST_TIMEOUT,
    ROUTE_HEADER,
    ServerPaths,
    ServerRoutes,
    build_cluster,
    build_direct_response,
    build_revision_clusters,
    build_revision_routes,
)

LOOPBACK = "127.0.0.1"
ROUTE_TABLE = "sluice"
LABEL_CLUSTER, VERDICT_CLUSTER = "sluice_labels", "sluice_verdicts"
"""No revision can have these names, because they are not DNS labels."""
STATS_FLUSH = "1s"
"""The maximum age of the histograms that latency gates read. Envoy's default is 5 seconds."""
MAX_CONNECTIONS = 100_000
ADMIN_PATHS = r"/(ready|config_dump|stats|stats/prometheus)(\?.*)?"
"""Only read-only paths, because any web page in the user's browser can post to a local port."""
LOCAL_ORIGIN = r"https?://(([a-z0-9-]+\.)?localhost|127\.0\.0\.1|\[::1\])(:\d+)?"
FIXED_HOST = r"(([a-z0-9-]+\.)?localhost|[0-9.]+|\[[0-9a-f:]+\])(:\d+)?"
"""The host names that DNS rebinding cannot use."""
FOREIGN_PAGE = "web pages of other sites can use only deployments that require a token"
UNKNOWN_MODEL = (
    "no model with this name is served here; deploy one with `sluice apply`, or wait a moment after"
    " `sluice up`"
)
UNKNOWN_PATH = (
    "unknown path; send requests to /v2/models/NAME/infer, /v2/models/NAME/invocations or"
    " /v1/models/NAME:predict, those for your own server to /v2/models/NAME/server/PATH, and labels"
    " to /v1/labels; this port accepts only HTTP requests, not gRPC"
)
_VERDICT_ROUTE: Json = {
    "match": {"path_separated_prefix": "/v1/verdicts"},
    "route": {"cluster": VERDICT_CLUSTER},
}
_OR_MISSING = {"treat_missing_header_as_empty": True}
_WATCHDOG = {"miss_timeout": "10s", "megamiss_timeout": "20s"}
"""By default, each thread wakes ten times per second, for counters that nothing reads."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GatewaySettings:
    """The gateway settings of a deployment, other than its routes."""

    access: AccessPolicy | None = None
    fallback: Fallback | None = None
    outputs: Outputs | str | None = None
    fallback_revisions: tuple[str, ...] = ()
    """Filled in by the engine, from the desired traffic."""
    split: users.UserSplit | None = None
    """Filled in by the engine while there is a candidate."""
    preview: PreviewSettings | None = None
    """Filled in by the engine while testers may reach the candidate."""
    paths: ServerPaths | None = None
    """Filled in by the engine while the requests go to the user's own servers."""

    @property
    def needs_token(self) -> bool:
        """Whether the gateway authenticates every client."""
        return bool(self.access and not self.access.anonymous)


@dataclass(frozen=True, slots=True, kw_only=True)
class EnvoyLayout:
    """Where Envoy listens and which files it watches."""

    port: int
    admin_port: int
    folder: Path
    host: str = LOOPBACK
    """The address of `port`. The admin port always uses loopback."""
    label_port: int | None = None
    """The loopback port of the server for labels and events."""
    verdict_port: int | None = None
    """The loopback port of the verdict endpoint, which runs beside that server."""

    @property
    def bootstrap(self) -> Path:
        """The bootstrap file, which Envoy reads once at startup."""
        return self.folder / "bootstrap.json"

    @property
    def clusters(self) -> Path:
        """The clusters file. It has its own directory, as a change triggers all watches there."""
        return self.folder / "clusters" / "clusters.json"

    @property
    def routes(self) -> Path:
        """The routes file, in its own directory like `clusters`."""
        return self.folder / "routes" / "routes.json"

    def locate_filter(self, name: str) -> Path:
        """Return the path of a filter's file, in its own directory like `clusters`."""
        return self.folder / "filters" / name / "filter.json"


def build_bootstrap(layout: EnvoyLayout) -> Json:
    """Build the configuration that Envoy starts with."""
    return {
        "node": {"id": "sluice", "cluster": "sluice", "metadata": {"version": VERSION}},
        "admin": {
            "address": _address(layout.admin_port),
            "allow_paths": [{"safe_regex": {"regex": ADMIN_PATHS}}],
        },
        "dynamic_resources": {"cds_config": _watch_file(layout.clusters)},
        "static_resources": {"listeners": [_listener(layout)]},
        "watchdogs": dict.fromkeys(("main_thread_watchdog", "worker_watchdog"), _WATCHDOG),
        "stats_flush_interval": STATS_FLUSH,
        "stats_config": {"stats_tags": [*fallback.STATS_TAGS, *users.STATS_TAGS]},
        "overload_manager": {"resource_monitors": [_connection_limit()]},
    }


def build_controller_clusters(layout: EnvoyLayout) -> list[Json]:
    """Build the clusters for labels and verdicts, whose ports change with each controller."""
    ports = {LABEL_CLUSTER: layout.label_port, VERDICT_CLUSTER: layout.verdict_port}
    return [
        build_typed(
            "envoy.config.cluster.v3.Cluster",
            **build_cluster(name, LOOPBACK, port, MAX_CONNECTIONS),
        )
        for name, port in ports.items()
        if port
    ]


def build_clusters(ports: Mapping[str, int], others: Sequence[Json] = ()) -> Json:
    """Build two clusters for each revision: one that gates count, and one that they do not."""
    clusters = (
        cluster
        for revision, port in sorted(ports.items())
        for cluster in build_revision_clusters(revision, LOOPBACK, port, MAX_CONNECTIONS)
    )
    return _resources([*clusters, *others])


def build_routes(
    deployments: Mapping[str, Routes],
    settings: Mapping[str, GatewaySettings] | None = None,
    *,
    has_labels: bool = False,
) -> Json:
    """Build the route table, with error responses for requests that no revision can serve."""
    protected: list[Json] = []
    transparent: list[Json] = []
    unprotected: list[Json] = []
    own_hosts: list[Json] = []
    for name in sorted(deployments):
        own = settings[name] if settings else GatewaySettings()
        by_path, by_host = (
            [access.protect_route(rule, name, own.access) for rule in rules]
            for rules in _build_deployment_routes(name, deployments[name], own)
        )
        if own.needs_token:
            group, guards = protected, []
        elif own.paths and own.paths.is_transparent:
            group, guards = transparent, _refuse_rebound_pages()
        else:
            group, guards = unprotected, _refuse_foreign_pages()
        group.extend(by_path)
        if by_host:
            domains = [f"{name}.localhost", f"{name}.localhost:*"]
            rules = [*guards, *by_host]
            own_hosts.append({"name": domains[0], "domains": domains, "routes": rules})
    any_model = {"safe_regex": {"regex": f"/v2/models/.+|{KSERVE_PATH}"}}
    unknown = (
        build_direct_response(any_model, HTTPStatus.NOT_FOUND, UNKNOWN_MODEL),
        build_direct_response({"prefix": "/"}, HTTPStatus.NOT_FOUND, UNKNOWN_PATH),
    )
    labels = [_label_route(f"/v1/{one}") for one in ("labels", "events", "logs") if has_labels]
    labels += [_VERDICT_ROUTE] if has_labels else []
    guarded = [*_refuse_rebound_pages(), *transparent] if transparent else []
    rules = [*labels, *protected, *guarded, *_refuse_foreign_pages(), *unprotected, *unknown]
    host = {"name": ROUTE_TABLE, "domains": ["*"], "routes": rules}
    table = {
        "@type": "type.googleapis.com/envoy.config.route.v3.RouteConfiguration",
        "name": ROUTE_TABLE,
        "virtual_hosts": [host, *own_hosts],
    }
    return _resources([table])


def _label_route(path: str) -> Json:
    """Build a route for labels or events. Their server checks the token and the origin."""
    return {
        "match": {"path": path},
        "route": {"cluster": LABEL_CLUSTER, "timeout": REQUEST_TIMEOUT},
    }


def _match_deployment(deployment: str) -> tuple[Json, ...]:
    """Match a deployment's metadata path with all paths below it, and its KServe V1 path."""
    return (
        {"path_separated_prefix": f"/v2/models/{deployment}"},
        {"path": f"/v1/models/{deployment}:predict"},
    )


def _refuse_foreign_pages() -> list[Json]:
    """Build routes that reject requests from web pages, whose predictions would count in gates.

    Browsers send `Origin` with every POST, also after DNS rebinding. Pages on this machine are
    allowed, and so are pages behind the same TLS proxy, because rebinding cannot forge HTTPS.
    """
    return list(map(_refuse_page, _match_foreign_pages()))


def _refuse_rebound_pages() -> list[Json]:
    """Reject only the pages that may have evaded a server's CORS policy by DNS rebinding."""
    return [_refuse_page([*_match_foreign_pages()[0], _differs(":authority", FIXED_HOST)])]


def _match_foreign_pages() -> list[list[Json]]:
    cross_site = _differs("sec-fetch-site", "same-origin") | _OR_MISSING
    foreign = _differs("origin", LOCAL_ORIGIN)
    return [[foreign, _differs("origin", "https://.*")], [foreign, cross_site]]


def _match_foreign_forms() -> tuple[list[Json], ...]:
    """Match what any page can post. For JSON, a browser first needs the server's permission."""
    is_form = _differs("content-type", r"application/([a-z.-]+\+)?json(;[ -+.-~-]*)?") | _OR_MISSING
    return tuple([*one, is_form] for one in _match_foreign_pages())


def _differs(name: str, regex: str) -> Json:
    return {"name": name, "string_match": {"safe_regex": {"regex": regex}}, "invert_match": True}


def _refuse_page(headers: list[Json]) -> Json:
    refusal = {"status": int(HTTPStatus.FORBIDDEN), "body": {"inline_string": FOREIGN_PAGE}}
    return {"match": {"prefix": "/", "headers": headers}, "direct_response": refusal}


def _build_deployment_routes(
    deployment: str, routes: Routes, settings: GatewaySettings
) -> tuple[list[Json], list[Json]]:
    """Return the routes on the shared host, and those on the host name of a server."""
    configs = fallback.build_route_config(
        deployment, settings.fallback, settings.outputs, settings.fallback_revisions
    )
    configs |= users.build_local_config(settings.split, ROUTE_HEADER)
    configs |= preview.build_route_config(settings.preview, settings.access)
    matches, testers = _match_deployment(deployment), settings.preview
    if settings.paths is None:
        return [
            rule | {"typed_per_filter_config": configs}
            for match in matches
            for rule in build_revision_routes(deployment, match, routes, testers)
        ], []
    admits_pages = settings.paths.is_transparent and not settings.needs_token
    server = ServerRoutes(
        deployment=deployment,
        paths=settings.paths,
        routes=routes,
        testers=testers,
        filters=configs,
        unjudged=_match_foreign_forms() if admits_pages else (),
    )
    by_prefix = server.build_for_prefix()
    to_relay = [rule for match in matches for rule in server.build_others(match)]
    return by_prefix + to_relay, by_prefix + server.build_for_host()


def _listener(layout: EnvoyLayout) -> Json:
    """Build the listener. Port reuse is off, or two Envoys would split the requests."""
    chain = {"filters": [{"name": "http", "typed_config": _http(layout)}]}
    return {
        "name": ROUTE_TABLE,
        "address": _address(layout.port, layout.host),
        "enable_reuse_port": False,
        "filter_chains": [chain],
    }


def _connection_limit() -> Json:
    """Build a connection limit. Without one, a warning at startup clutters Envoy's log."""
    kind = "envoy.extensions.resource_monitors.downstream_connections.v3"
    limit = {
        "@type": f"type.googleapis.com/{kind}.DownstreamConnectionsConfig",
        "max_active_downstream_connections": MAX_CONNECTIONS,
    }
    name = "envoy.resource_monitors.global_downstream_max_connections"
    return {"name": name, "typed_config": limit}


def _http(layout: EnvoyLayout) -> Json:
    """Build the connection manager."""
    router = {"@type": "type.googleapis.com/envoy.extensions.filters.http.router.v3.Router"}
    checks = access.build_http_filters(
        lambda name: _watch_file(layout.locate_filter(name)), disabled=True
    )
    manager = "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager"
    return {
        "@type": f"type.googleapis.com/{manager}",
        "stat_prefix": ROUTE_TABLE,
        "server_header_transformation": "PASS_THROUGH",
        **CLIENT_OPTIONS,
        "rds": {"route_config_name": ROUTE_TABLE, "config_source": _watch_file(layout.routes)},
        "http_filters": [
            *checks,
            # A route that configures a filter also enables it.
            *(
                one | {"disabled": True} if one["name"] == fallback.FILTER else one
                for one in preview.build_routing_filters()
            ),
            {"name": "router", "typed_config": router},
        ],
        "local_reply_config": {"mappers": access.build_reply_mappers()},
        "access_log": [_time_abandoned_requests(), _count_abandoned_failures()],
        **access.PATH_OPTIONS,
    }


def _time_abandoned_requests() -> Json:
    """Build a histogram of how long clients waited before they left without a response.

    Envoy's own statistics omit these requests. `evidence/envoy.py` reads the histogram.
    """
    no_status = {"comparison": {"op": "EQ", "value": {"default_value": 0, "runtime_key": "none"}}}
    stat = {"stat": _by_revision("wait"), "unit": "Milliseconds", "value_format": "%DURATION%"}
    return _log_abandoned({"status_code_filter": no_status}, histograms=[stat])


def _count_abandoned_failures() -> Json:
    """Build a counter of the streams that their clients left after an error event.

    `gateway/server.lua` finds the event, and `evidence/envoy.py` reads the counter.
    """
    has_failed = {
        "filter": preview.SERVER_FILTER,
        "path": [{"key": "has_failed"}],
        "value": {"bool_match": True},
    }
    condition = {"metadata_filter": {"matcher": has_failed, "match_if_key_not_found": False}}
    return _log_abandoned(condition, counters=[{"stat": _by_revision("failed"), "value_fixed": 1}])


def _by_revision(name: str) -> Json:
    return {"name": name, "tags": [{"name": "revision", "value_format": "%UPSTREAM_CLUSTER%"}]}


def _log_abandoned(condition: Json, **stats: list[Json]) -> Json:
    kind = "envoy.extensions.access_loggers.stats.v3.Config"
    filters = [{"response_flag_filter": {"flags": ["DC"]}}, condition]
    return {
        "name": "abandoned",
        "filter": {"and_filter": {"filters": filters}},
        "typed_config": build_typed(kind, stats_scope={"prefix": "abandoned"}, **stats),
    }


def _watch_file(file: Path) -> Json:
    path = {"path": str(file), "watched_directory": {"path": str(file.parent)}}
    return {"resource_api_version": "V3", "path_config_source": path}


def _address(port: int, host: str = LOOPBACK) -> Json:
    return {"socket_address": {"address": host, "port_value": port}}


def _resources(resources: list[Json]) -> Json:
    return {"resources": resources}
