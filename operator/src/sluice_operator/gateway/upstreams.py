"""The cluster gateway's routes for a deployment on the Kubernetes backend."""

from dataclasses import replace
from http import HTTPStatus
from typing import Annotated, Self

from pydantic import BaseModel, ConfigDict, Field, IPvAnyAddress, model_validator
from sluice_core.api.backends import SERVER_PORT
from sluice_core.types import Routes

from sluice_operator.gateway.envoy_api import Json, build_header, build_typed
from sluice_operator.gateway.preview import PreviewSettings
from sluice_operator.gateway.revision_routes import (
    build_cluster,
    build_revision_clusters,
    build_revision_routes,
)
from sluice_operator.gateway.traffic import NAME

MAX_CONNECTIONS = 2048
"""Per revision, so that one that hangs cannot use up the gateway's memory."""

MAX_SMALL_BYTES = 1 << 20
MAX_LARGE_COPIES = 4
LARGE_BUFFER_BYTES = 65 << 20
"""Envoy stops reading a request while its copy cannot be sent, so a frozen shadow would block
stable. Large copies get room for a whole body instead, and those beyond the limit are dropped."""

_RETRY_POLICY = {
    "retry_on": "connect-failure,reset-before-request",
    "num_retries": 10,
    "retry_back_off": {"base_interval": "0.025s", "max_interval": "0.25s"},
}
"""Retries stay within the revision, and repeat only requests that no server has received."""
_SERVICE_TIME = build_header(
    "x-envoy-upstream-service-time", "%COMMON_DURATION(US_TX_END:US_RX_BEG:ms)%"
)
"""users.lua reads this header. The router omits it, so that it does not overwrite Seldon's."""
_NO_GRPC = {
    "match": {"prefix": "/", "grpc": {}},
    "direct_response": {
        "status": HTTPStatus.NOT_FOUND,  # Envoy converts it to UNIMPLEMENTED
        "body": {"inline_string": "the Kubernetes backend does not support gRPC; use HTTP"},
    },
}

_Percentages = dict[str, Annotated[int, Field(ge=1, le=100)]]


class Upstreams(BaseModel):
    """Where a deployment's requests go. Envoy accepts every valid value."""

    model_config = ConfigDict(frozen=True)

    serial: str = ""
    """Changes with the routes, so that a return to earlier ones needs its own confirmation."""
    weights: _Percentages = {}
    mirror: _Percentages = {}
    addresses: dict[str, IPvAnyAddress] = {}
    """The address of each revision's Service."""

    @property
    def routes(self) -> Routes:
        """The weights and the mirror."""
        return Routes(weights=self.weights, mirror=self.mirror)

    @model_validator(mode="after")
    def _check_revisions(self) -> Self:
        has_addresses = {*self.weights, *self.mirror} <= self.addresses.keys()
        if not (has_addresses and all(map(NAME.fullmatch, self.addresses))):
            raise ValueError("every revision needs a valid name and an address")
        return self


def build_upstream_clusters(upstreams: Upstreams) -> list[Json]:
    """Build the clusters of all revisions, so that Envoy has them before their first route."""
    return [
        cluster
        for revision, address in sorted(upstreams.addresses.items())
        for cluster in (
            *build_revision_clusters(revision, str(address), SERVER_PORT, MAX_CONNECTIONS),
            _build_large_cluster(revision, str(address)),
        )
    ]


def build_package_routes(
    deployment: str, routes: Routes, testers: PreviewSettings | None
) -> list[Json]:
    """Build the routes of a deployment whose revisions are packages."""
    rules = build_revision_routes(deployment, {"prefix": "/"}, routes, testers)
    if routes.mirror:
        size = {"name": "content-length", "range_match": {"start": 0, "end": MAX_SMALL_BYTES + 1}}
        large = replace(routes, mirror={_name_large(k): one for k, one in routes.mirror.items()})
        rules = [
            *build_revision_routes(deployment, {"prefix": "/", "headers": [size]}, routes, testers),
            *build_revision_routes(deployment, {"prefix": "/"}, large, testers),
        ]
    return rules


def build_upstream_host(deployment: str, domains: list[str], rules: list[Json]) -> Json:
    """Build a virtual host that splits the traffic itself."""
    return {
        "name": deployment,
        "domains": domains,
        "retry_policy": _RETRY_POLICY,
        "response_headers_to_add": [_SERVICE_TIME],
        "routes": [_keep_retries(rule) | {"name": deployment} for rule in (_NO_GRPC, *rules)],
    }


def _keep_retries(rule: Json) -> Json:
    """The retry policy of a route replaces that of its host."""
    own = rule.get("route", {}).get("retry_policy")
    return rule | {"route": rule["route"] | {"retry_policy": _RETRY_POLICY | own}} if own else rule


def _name_large(revision: str) -> str:
    return f"{revision}_large"


def _build_large_cluster(revision: str, host: str) -> Json:
    return build_typed(
        "envoy.config.cluster.v3.Cluster",
        **build_cluster(_name_large(revision), host, SERVER_PORT, MAX_CONNECTIONS)
        | {"circuit_breakers": {"thresholds": [{"max_requests": MAX_LARGE_COPIES}]}},
        per_connection_buffer_limit_bytes=LARGE_BUFFER_BYTES,
    )
