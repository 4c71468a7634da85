"""Envoy's JWT filter, and the clusters from which it fetches the keys of identity providers."""

import hashlib
import ipaddress
import json
from collections.abc import Mapping
from urllib.parse import urlsplit

from sluice_core.api.access import Oidc

from sluice_operator.gateway.envoy_api import Json, build_typed
from sluice_operator.gateway.issuers import omits_audience
from sluice_operator.gateway.policy import AccessPolicy

JWT_API = "envoy.extensions.filters.http.jwt_authn.v3"
SYSTEM_CA = "/etc/ssl/certs/ca-certificates.crt"
"""The CA bundle in Envoy's image."""
CLOCK_SKEW_SECONDS = 10
FETCH_TIMEOUT, RETRY_INTERVAL = "5s", "10s"
CACHE_DURATION = "15s"
"""Envoy fetches the keys 5 seconds before this ends, and never because of an unknown key. Some
providers, such as Dex, sign with a key as soon as they publish it."""


def build_jwt_filter(policies: Mapping[str, AccessPolicy]) -> Json:
    """Build the JWT filter. Deployments with the same issuer and keys share one fetch of them."""
    settings = {key: one.oidc for key, one in policies.items() if one.oidc}
    providers = {_name_provider(oidc): _build_provider(oidc) for oidc in settings.values()}
    requirements = {
        name_requirement(key, oidc): _build_requirement(oidc) for key, oidc in settings.items()
    }
    return build_typed(
        f"{JWT_API}.JwtAuthentication", providers=providers, requirement_map=requirements
    )


def name_requirement(key: str, oidc: Oidc) -> str:
    """Return the name by which a route selects its JWT requirement.

    A requirement that leaves the audience to the route has its own name. An outdated route
    therefore rejects every JWT instead of accepting every audience.
    """
    return f"{key}:any-audience" if omits_audience(oidc.issuer) else key


def build_jwks_clusters(
    policies: Mapping[str, AccessPolicy], system_ca: str = SYSTEM_CA
) -> list[Json]:
    """Build a cluster for each `jwksUri`. `system_ca` must be a file that Envoy can read."""
    remote = (one.oidc for one in policies.values() if one.oidc and one.oidc.jwks_uri)
    by_name = {_name_cluster(oidc): oidc for oidc in remote}
    return [_build_cluster(name, by_name[name], system_ca) for name in sorted(by_name)]


def _build_requirement(oidc: Oidc) -> Json:
    """Require a valid JWT if the request has one. Later filters handle a missing token."""
    valid: Json = {"provider_name": _name_provider(oidc)}
    if not omits_audience(oidc.issuer):
        valid = {"provider_and_audiences": {**valid, "audiences": list(oidc.audiences)}}
    return {"requires_any": {"requirements": [valid, {"allow_missing": {}}]}}


def _name_provider(oidc: Oidc) -> str:
    source = (oidc.issuer, oidc.jwks, oidc.jwks_uri, oidc.ca_bundle)
    return hashlib.sha256(json.dumps(source).encode()).hexdigest()[:32]


def _build_provider(oidc: Oidc) -> Json:
    provider = {
        "issuer": oidc.issuer,
        "require_expiration": True,
        "clock_skew_seconds": CLOCK_SKEW_SECONDS,
        # by default Envoy also reads the query string, which ends up in logs
        "from_headers": [{"name": "authorization", "value_prefix": "Bearer "}],
        "payload_in_metadata": "claims",
    }
    if oidc.jwks:
        return {**provider, "local_jwks": {"inline_string": oidc.jwks}}
    uri = {"uri": oidc.jwks_uri, "cluster": _name_cluster(oidc), "timeout": FETCH_TIMEOUT}
    fetch = {"fast_listener": True, "failed_refetch_duration": RETRY_INTERVAL}
    remote = {"http_uri": uri, "cache_duration": CACHE_DURATION, "async_fetch": fetch}
    return {**provider, "remote_jwks": remote}


def _name_cluster(oidc: Oidc) -> str:
    """Return a cluster name. Its underscore prevents collisions with revision names."""
    return "jwks_" + hashlib.sha256(f"{oidc.jwks_uri} {oidc.ca_bundle}".encode()).hexdigest()[:32]


def _build_cluster(name: str, oidc: Oidc, system_ca: str) -> Json:
    uri = urlsplit(oidc.jwks_uri or "")
    host = uri.hostname or ""
    address = {"socket_address": {"address": host, "port_value": uri.port or 443}}
    endpoints = [{"lb_endpoints": [{"endpoint": {"address": address}}]}]
    trusted = {"inline_string": oidc.ca_bundle} if oidc.ca_bundle else {"filename": system_ca}
    return build_typed(
        "envoy.config.cluster.v3.Cluster",
        name=name,
        type="STRICT_DNS",
        dns_lookup_family="V4_PREFERRED",
        wait_for_warm_on_init=False,  # otherwise slow DNS would delay Envoy's startup
        connect_timeout=FETCH_TIMEOUT,
        load_assignment={"cluster_name": name, "endpoints": endpoints},
        transport_socket={"name": "tls", "typed_config": _build_tls(host, trusted)},
    )


def _build_tls(host: str, trusted: Json) -> Json:
    """Build the TLS context. By default Envoy verifies neither the chain nor the hostname."""
    try:
        ipaddress.ip_address(host)
        san_type, sni = "IP_ADDRESS", ""
    except ValueError:
        san_type, sni = "DNS", host
    names = [{"san_type": san_type, "matcher": {"exact": host}}]
    return build_typed(
        "envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext",
        sni=sni,
        common_tls_context={
            "tls_params": {"tls_maximum_protocol_version": "TLSv1_3"},
            "validation_context": {"trusted_ca": trusted, "match_typed_subject_alt_names": names},
        },
    )
