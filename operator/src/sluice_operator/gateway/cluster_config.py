"""Builds the configuration files of the cluster gateway and the archive that delivers them."""

import gzip
import hashlib
import io
import json
import tarfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from sluice_operator.gateway import access, preview
from sluice_operator.gateway.access import build_jwks_clusters
from sluice_operator.gateway.cluster_routes import (
    BUFFER,
    BUFFER_API,
    MAX_RETRY_BYTES,
    ROUTE_TABLE,
    HostSettings,
    build_header_mutation,
    build_plain_routes,
    build_routes,
)
from sluice_operator.gateway.envoy_api import CLIENT_OPTIONS, Json, build_typed
from sluice_operator.gateway.upstreams import build_upstream_clusters

USERS_PORT = 9000
LISTENER = "envoy.config.listener.v3.Listener"
_FILTERS = "envoy.extensions.filters"


@dataclass(frozen=True, slots=True, kw_only=True)
class GatewayConfig:
    """One version of all configuration files."""

    archive: bytes
    """A gzipped tar archive, because the routes of 400 deployments exceed a Secret's 1 MiB."""
    versions: frozenset[str]
    """One digest for each file. Envoy reports the digests that it has accepted."""
    sources: Mapping[str, int] = field(default_factory=dict)
    """The resourceVersion of each ConfigMap whose routes it contains, by UID."""


def build_config(
    hosts: Mapping[str, HostSettings],
    *,
    require_access: bool,
    has_seldon: bool = True,
    has_ipv6: bool = False,
) -> GatewayConfig:
    """Build the gateway configuration. Equal settings produce identical bytes."""
    routes = build_routes(hosts, require_access=require_access, has_seldon=has_seldon)
    archive, versions = io.BytesIO(), set()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for name, resources in _build_resources(hosts, routes, has_ipv6=has_ipv6).items():
            text = json.dumps(resources, separators=(",", ":"))
            version = hashlib.sha256(text.encode()).hexdigest()[:16]
            versions.add(version)
            content = f'{{"version_info":"{version}","resources":{text}}}'.encode()
            member = tarfile.TarInfo(f"{name}.json")
            member.size = len(content)
            tar.addfile(member, io.BytesIO(content))
    packed = gzip.compress(archive.getvalue(), compresslevel=6, mtime=0)
    return GatewayConfig(archive=packed, versions=frozenset(versions))


def build_plain_listener() -> Json:
    """Build the listener for a gateway without an operator. It works with Envoy 1.34."""
    options = {"always_set_request_id_in_response": True, "route_config": build_plain_routes()}
    return _build_listener((), (), options)


def _build_resources(
    hosts: Mapping[str, HostSettings], routes: Json, *, has_ipv6: bool
) -> dict[str, list[Json]]:
    policies = {name: one.policy for name, one in hosts.items() if one.policy}
    upstreams = (one.upstreams for _, one in sorted(hosts.items()) if one.upstreams)
    servers = [cluster for one in upstreams for cluster in build_upstream_clusters(one)]
    filters = access.build_filter_files(policies)
    listener = _build_enforcing_listener()
    if has_ipv6:
        listener["address"]["socket_address"] |= {"address": "::", "ipv4_compat": True}
    return {
        **{f"filter-{name}": file["resources"] for name, file in filters.items()},
        "clusters": [*build_jwks_clusters(policies), *servers],
        "routes": [build_typed("envoy.config.route.v3.RouteConfiguration", **routes)],
        "listeners": [build_typed(LISTENER, **listener)],
    }


def _build_enforcing_listener() -> Json:
    """Build a listener that is independent of deployments, so updates drain no connection."""
    options = access.PATH_OPTIONS | {
        "early_header_mutation_extensions": [build_header_mutation()],
        "rds": {"route_config_name": ROUTE_TABLE, "config_source": _watch("routes")},
        "local_reply_config": {"mappers": access.build_reply_mappers()},
        "access_log": [_build_response_counter()],
    }
    guards = access.build_http_filters(lambda name: _watch(f"filter-{name}"), disabled=True)
    return _build_listener(guards, preview.build_routing_filters(), options)


def _watch(name: str) -> Json:
    """Return the config source for a file written by helm/seldon/files/gateway.sh.

    The path is relative to Envoy's working directory.
    """
    return {"path_config_source": {"path": f"live/{name}.json"}}


def _build_response_counter() -> Json:
    """Count responses by route name. Client-chosen names would have unbounded cardinality."""
    labels = {
        "deployment": "%ROUTE_NAME%",
        "code": "%RESPONSE_CODE%",
        "grpc_status": "%GRPC_STATUS_NUMBER%",
    }
    tags = [{"name": name, "value_format": value} for name, value in labels.items()]
    config = build_typed(
        "envoy.extensions.access_loggers.stats.v3.Config",
        stats_scope={"prefix": "sluice"},
        counters=[{"stat": {"name": "responses", "tags": tags}, "value_fixed": 1}],
    )
    return {"name": "responses", "typed_config": config}


def _build_listener(first: Sequence[Json], last: Sequence[Json], options: Json) -> Json:
    buffer = build_typed(f"{BUFFER_API}.Buffer", max_request_bytes=MAX_RETRY_BYTES)
    router = build_typed(f"{_FILTERS}.http.router.v3.Router", suppress_envoy_headers=True)
    manager = build_typed(
        f"{_FILTERS}.network.http_connection_manager.v3.HttpConnectionManager",
        stat_prefix="users",
        server_header_transformation="PASS_THROUGH",
        # clients reconnect to a remaining Pod before a draining Pod exits
        common_http_protocol_options={"max_connection_duration": "15s"},
        http1_safe_max_connection_duration=True,
        http_filters=[
            *first,
            {"name": BUFFER, "disabled": True, "typed_config": buffer},
            *last,
            {"name": "envoy.filters.http.router", "typed_config": router},
        ],
        **CLIENT_OPTIONS,
        **options,
    )
    inspector = build_typed(f"{_FILTERS}.listener.http_inspector.v3.HttpInspector")
    address = {"address": "0.0.0.0", "port_value": USERS_PORT}  # noqa: S104 - within its Pod
    return {
        "name": "users",
        "address": {"socket_address": address},
        # start the duration at the first byte, or a pre-opened connection could close before use
        "listener_filters": [{"name": "http_inspector", "typed_config": inspector}],
        "listener_filters_timeout": "3600s",
        "filter_chains": [{"filters": [{"name": "http", "typed_config": manager}]}],
    }
