"""Builds the Envoy filters for `spec.access` and the route settings that enable them.

The filters read the token, verify it as an API token or JWT, identify the client, authorize it, and
apply the rate limits of the client and then of the deployment. The filter list never changes, so no
update drains the listener. Each stateful filter has its own file, and is recreated only when that
file changes.

A route requires a client, and the files define the clients. A protected route is therefore closed
whichever of them Envoy reads first. Policies are identified by a key, which is a deployment name
without `:`.
"""

import base64
from collections.abc import Callable, Mapping
from importlib.resources import files

from sluice_core.api.access import Oidc

from sluice_operator.gateway.envoy_api import Json, build_header, build_typed
from sluice_operator.gateway.issuers import has_unverified_emails, omits_audience
from sluice_operator.gateway.oidc import JWT_API, build_jwt_filter, name_requirement
from sluice_operator.gateway.policy import ADDRESS_CLAIMS, AccessPolicy
from sluice_operator.gateway.rate_limits import (
    LIMIT_HEADER,
    METADATA,
    build_client_limits,
    build_total_limits,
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


def build_inline_filters(policies: Mapping[str, AccessPolicy]) -> list[Json]:
    """Return all access filters in order. They pass requests on unprotected routes through."""
    policies = dict(sorted(policies.items()))
    configs = {
        READ_TOKEN: _build_script(READ_TOKEN),
        API_TOKENS: _build_token_filter(policies),
        JWT: build_jwt_filter(policies),
        IDENTIFY_CLIENT: _build_script(IDENTIFY_CLIENT),
        AUTHORIZE: build_typed(f"{_HTTP}.rbac.v3.RBAC"),
        CLIENT_LIMITS: build_client_limits(policies),
        TOTAL_LIMITS: build_total_limits(policies),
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
        requirement = name_requirement(key, policy.oidc)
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
