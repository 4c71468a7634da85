"""Envoy routes and clusters that lead straight to the model servers of revisions.

Local mode and the Kubernetes backend both use them, so their clients see the same behaviour.
"""

import json
from http import HTTPStatus

from sluice_core.types import Routes

from sluice_operator.gateway import fallback, preview
from sluice_operator.gateway.envoy_api import Json, build_header, build_typed
from sluice_operator.gateway.paths import REWRITE
from sluice_operator.gateway.preview import PreviewSettings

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
