"""Builds the Envoy filters for `spec.access` and the route settings that enable them.

The filters read the token, verify it as an API token or JWT, identify the client, authorize it, and
apply the rate limits of the client and then of the deployment. The filter list never changes, so no
update drains the listener. Each stateful filter has its own file, and is recreated only when that
file changes.

A route requires a client, and the files define the clients. A protected route is therefore closed
whichever of them Envoy reads first. Policies are identified by a key, which is a deployment name
without `:`.

The token buckets of `spec.access.limits` are defined in filters, because each route would have its
own, and they would refill at every step of any rollout. Client limits and total limits use separate
filters. Within one filter, Envoy consumes from the slower bucket first, even if the other one then
rejects the request.
"""

import base64
import hashlib
import ipaddress
import json
from collections.abc import Callable, Mapping
from importlib.resources import files
from urllib.parse import urlsplit

from sluice_core.api.serving import Oidc, RateLimit

from sluice_operator.gateway.envoy_api import Json, build_header, build_typed
from sluice_operator.gateway.policy import (
    ADDRESS_CLAIMS,
    AccessPolicy,
    has_unverified_emails,
    omits_audience,
)

READ_TOKEN, IDENTIFY_CLIENT, AUTHORIZE = "read_token", "identify_client", "authorize"
API_TOKENS, JWT = "envoy.filters.http.basic_auth", "envoy.filters.http.jwt_authn"
CLIENT_LIMITS, TOTAL_LIMITS = "client_limits", "total_limits"
FILTER_FILES = (API_TOKENS, JWT, CLIENT_LIMITS, TOTAL_LIMITS)
PATH_OPTIONS: Json = {
    "normalize_path": True,
    "merge_slashes": True,
    "path_with_escaped_slashes_action": "REJECT_REQUEST",
}
"""Connection manager options, so that Envoy and a server resolve a path to the same deployment."""
_HTTP = "envoy.extensions.filters.http"
_NO_REVISION = {
    "header": {"key": "x-sluice-route", "value": ""},
    "append_action": "OVERWRITE_IF_EXISTS",
    "keep_empty_value": True,
}
"""Blanks the route header. A route also adds it to rejections, and a mapper cannot remove it."""

METADATA = "sluice.access"
"""The metadata where `identify_client.lua` stores `deployment` and `client`. No header sets it."""
LIMIT_HEADER = "x-sluice-limit"
"""Identifies the exceeded limit in a 429 response: `client` or `deployment`."""
MAX_BUCKETS = 10_000
"""The number of clients tracked per deployment. The least recently seen client is evicted."""
_ANY_CLIENT = ""

JWT_API = "envoy.extensions.filters.http.jwt_authn.v3"
SYSTEM_CA = "/etc/ssl/certs/ca-certificates.crt"
"""The CA bundle in Envoy's image."""
CLOCK_SKEW_SECONDS = 10
FETCH_TIMEOUT, RETRY_INTERVAL = "5s", "10s"
CACHE_DURATION = "15s"
"""Envoy fetches the keys 5 seconds before this ends, and never because of an unknown key. Some
providers, such as Dex, sign with a key as soon as they publish it."""


def build_inline_filters(policies: Mapping[str, AccessPolicy]) -> list[Json]:
    """Return all access filters in order. They pass requests on unprotected routes through."""
    policies = dict(sorted(policies.items()))
    configs = {
        READ_TOKEN: _build_script(READ_TOKEN),
        API_TOKENS: _build_token_filter(policies),
        JWT: _build_jwt_filter(policies),
        IDENTIFY_CLIENT: _build_script(IDENTIFY_CLIENT),
        AUTHORIZE: build_typed(f"{_HTTP}.rbac.v3.RBAC"),
        CLIENT_LIMITS: _build_client_limits(policies),
        TOTAL_LIMITS: _build_total_limits(policies),
    }
    return [{"name": name, "typed_config": config} for name, config in configs.items()]


def build_http_filters(watch: Callable[[str], Json], *, disabled: bool = False) -> list[Json]:
    """Return the access filters, loading those in `FILTER_FILES` from the `watch` sources.

    With `disabled`, unprotected routes skip the filters. This is safe only if no filter changes the
    route, because Envoy enables filters by the first route that matches.
    """
    filters = build_inline_filters({})
    for one in filters:
        one["disabled"] = disabled
        if one["name"] in FILTER_FILES:
            types = [one.pop("typed_config")["@type"]]
            one["config_discovery"] = {"config_source": watch(one["name"]), "type_urls": types}
    return filters


def build_filter_files(policies: Mapping[str, AccessPolicy]) -> dict[str, Json]:
    """Return the content of each file in `FILTER_FILES`. It contains no secrets."""
    extension = "envoy.config.core.v3.TypedExtensionConfig"
    return {
        one["name"]: {"resources": [build_typed(extension, **one)]}
        for one in build_inline_filters(policies)
        if one["name"] in FILTER_FILES
    }


def protect_route(route: Json, key: str, policy: AccessPolicy | None) -> Json:
    """Restrict a route or virtual host to the clients that the policy allows."""
    if policy is None:
        return route
    is_closed = policy.allowed_clients == ()
    context: Json = {"deployment": key, "anonymous": policy.anonymous, "closed": is_closed}
    enabled = build_typed("envoy.config.route.v3.FilterConfig", config={})
    configs = {API_TOKENS: enabled, AUTHORIZE: _build_authorization(policy)}
    if policy.oidc:
        context |= _build_claim_rules(policy.oidc, has_allowlist=bool(policy.allowed_clients))
        requirement = _name_requirement(key, policy.oidc)
        configs[JWT] = build_typed(f"{JWT_API}.PerRouteConfig", requirement_name=requirement)
    if policy.limits:
        configs |= dict.fromkeys((CLIENT_LIMITS, TOTAL_LIMITS), enabled)
    for script in (READ_TOKEN, IDENTIFY_CLIENT):
        configs[script] = build_typed(
            f"{_HTTP}.lua.v3.LuaPerRoute", name=script, filter_context={"route": context}
        )
    return {**route, "typed_per_filter_config": route.get("typed_per_filter_config", {}) | configs}


def build_reply_mappers() -> list[Json]:
    """Return `local_reply_config` mappers that format rejections like model server errors.

    Source: RFC 6750, section 3, for `WWW-Authenticate`.
    """
    send = "send a valid token in the header `Authorization: Bearer TOKEN`"
    see = "see spec.access and the status of the deployment"
    limited = (
        f"Too many requests: the %RESP({LIMIT_HEADER})% has reached its rate limit; try again in"
        " %RESP(retry-after)% s"
    )
    has_api_token, is_upgrade = (
        {"header_filter": {"header": {"name": name, "present_match": True}}}
        for name in ("x-sluice-credentials", "upgrade")
    )
    unknown = "the API token is invalid, revoked or for another deployment"
    realm = 'Bearer realm="sluice"'
    return [
        _build_mapper(401, f"Unauthorized: {unknown}; {send}", realm, has_api_token),
        _build_mapper(401, f"Unauthorized: %LOCAL_REPLY_BODY%; {send}", realm),
        _build_mapper(
            403, "WebSocket and other protocol upgrades are not supported", "", is_upgrade
        ),
        _build_mapper(
            403, f"Forbidden: %LOCAL_REPLY_BODY%; {see}", f'{realm}, error="insufficient_scope"'
        ),
        _build_mapper(429, limited),
    ]


def _build_claim_rules(oidc: Oidc, *, has_allowlist: bool) -> Json:
    """Build the settings with which identify_client.lua checks the claims of a verified JWT."""
    rules: Json = {"client_claim": oidc.client_claim}
    if omits_audience(oidc.issuer):
        # An earlier script, which ignores `audiences`, then finds no client and rejects the token.
        rules = {"audiences": list(oidc.audiences), "audience_client_claim": oidc.client_claim}
    if oidc.client_claim in ADDRESS_CLAIMS:
        rules["ignore_case"] = True
    if oidc.client_claim == "email" and has_allowlist:
        rules["verify_email"] = True
        rules["distrust_email"] = has_unverified_emails(oidc.issuer)
    return rules


def _build_mapper(status: int, error: str, challenge: str = "", also: Json | None = None) -> Json:
    value = {"default_value": status, "runtime_key": f"sluice.status_{status}"}
    challenges = [build_header("www-authenticate", challenge)] if challenge else []
    has_status = {"status_code_filter": {"comparison": {"op": "EQ", "value": value}}}
    return {
        "filter": {"and_filter": {"filters": [has_status, also]}} if also else has_status,
        "headers_to_add": [_NO_REVISION, *challenges],
        "body_format_override": {"json_format": {"error": error}},
    }


def _build_script(name: str) -> Json:
    source = files("sluice_operator.gateway").joinpath(f"{name}.lua").read_text()
    return build_typed(
        f"{_HTTP}.lua.v3.Lua",
        source_codes={name: {"inline_string": source}},
        clear_route_cache=False,
    )


def _build_token_filter(policies: Mapping[str, AccessPolicy]) -> Json:
    """Build the token filter on `basic_auth`, as `api_key_auth` needs plaintext tokens."""
    users = (
        f"{key}/{token.client}/{token.id}:{{SHA}}"
        + base64.b64encode(bytes.fromhex(token.digest)).decode()
        for key, policy in policies.items()
        for token in policy.tokens
    )
    return build_typed(
        f"{_HTTP}.basic_auth.v3.BasicAuth",
        users={"inline_string": "\n".join(users) + "\n"},
        authentication_header="x-sluice-credentials",
        allow_missing=True,
        emit_dynamic_metadata=True,
    )


def _build_authorization(policy: AccessPolicy) -> Json:
    """Build the RBAC rule, even without an allowlist: Envoy continues if a script fails."""
    values: list[Json] = [{"present_match": True}]
    if policy.allowed_clients is not None:
        values = [{"string_match": {"exact": client}} for client in policy.allowed_clients]
    client = {"filter": METADATA, "path": [{"key": "client"}]}
    principals = [
        {"sourced_metadata": {"metadata_matcher": {**client, "value": value}}} for value in values
    ]
    clients = {"permissions": [{"any": True}], "principals": principals}
    rules = {"action": "ALLOW", "policies": {"clients": clients} if principals else {}}
    return build_typed(f"{_HTTP}.rbac.v3.RBACPerRoute", rbac={"rules": rules})


def _build_client_limits(policies: Mapping[str, AccessPolicy]) -> Json:
    """Build the filter with a bucket for each client of each deployment."""
    buckets = []
    for key, policy in policies.items():
        if limits := policy.limits:
            named = {_ANY_CLIENT: limits.per_client, **{one.name: one for one in limits.clients}}
            buckets += [
                _build_bucket(limit, deployment=key, client=client)
                for client, limit in named.items()
                if limit
            ]
    return _build_filter(buckets, "deployment", "client")


def _build_total_limits(policies: Mapping[str, AccessPolicy]) -> Json:
    """Build the filter with a bucket for each deployment."""
    buckets = [
        _build_bucket(policy.limits.total, deployment=key)
        for key, policy in policies.items()
        if policy.limits and policy.limits.total
    ]
    return _build_filter(buckets, "deployment")


def _build_bucket(limit: RateLimit, **entries: str) -> Json:
    return {
        "entries": [{"key": key, "value": value} for key, value in entries.items()],
        "token_bucket": {
            "max_tokens": limit.burst or limit.requests,
            "tokens_per_fill": limit.requests,
            "fill_interval": f"{limit.per.total_seconds():.3f}s",
        },
    }


def _build_filter(buckets: list[Json], *keys: str) -> Json:
    always = {"default_value": {"numerator": 100, "denominator": "HUNDRED"}}
    sources = (
        {"descriptor_key": key, "metadata_key": {"key": METADATA, "path": [{"key": key}]}}
        for key in keys
    )
    return build_typed(
        "envoy.extensions.filters.http.local_ratelimit.v3.LocalRateLimit",
        stat_prefix=f"{keys[-1]}_limit",
        filter_enabled=always,
        filter_enforced=always,
        rate_limits=[{"actions": [{"metadata": source} for source in sources]}],
        descriptors=buckets,
        max_dynamic_descriptors=MAX_BUCKETS,
        enable_retry_after_header=True,
        rate_limited_as_resource_exhausted=True,
        response_headers_to_add=[build_header(LIMIT_HEADER, keys[-1])],
    )


def _build_jwt_filter(policies: Mapping[str, AccessPolicy]) -> Json:
    """Build the JWT filter. Deployments with the same issuer and keys share one fetch of them."""
    settings = {key: one.oidc for key, one in policies.items() if one.oidc}
    providers = {_name_provider(oidc): _build_provider(oidc) for oidc in settings.values()}
    requirements = {
        _name_requirement(key, oidc): _build_requirement(oidc) for key, oidc in settings.items()
    }
    return build_typed(
        f"{JWT_API}.JwtAuthentication", providers=providers, requirement_map=requirements
    )


def _name_requirement(key: str, oidc: Oidc) -> str:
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
