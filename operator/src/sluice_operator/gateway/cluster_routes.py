"""Builds the cluster gateway's routes, with a virtual host for each deployment that needs one.

A Seldon Core 2 request is mapped to its deployment before a route is chosen. Seldon's Envoy routes
only by `seldon-model`, and derives it from the path if it is missing. The gateway always sets the
header, so both resolve the same Model. `x-seldon-route` only selects among the revisions of that
name. On such a route, however, Seldon keeps a client's `seldon-internal-model`, with which its
agent can select any model on the server.

Source: scheduler/pkg/envoy and scheduler/pkg/agent/rproxy*.go of Seldon Core 2.6.0 and 2.10.2.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from http import HTTPStatus

from sluice_core.types import Routes

from sluice_operator.gateway.access import protect_route
from sluice_operator.gateway.envoy_api import Json, build_header, build_typed
from sluice_operator.gateway.fallback import GATEWAY_HEADERS
from sluice_operator.gateway.paths import KSERVE_PATH, REWRITE
from sluice_operator.gateway.policy import AccessPolicy
from sluice_operator.gateway.preview import PreviewSettings, build_route_config
from sluice_operator.gateway.revision_routes import (
    MIRROR_HEADER,
    ROUTE_HEADER,
    ServerPaths,
    ServerRoutes,
    build_direct_response,
)
from sluice_operator.gateway.upstreams import Upstreams, build_package_routes, build_upstream_host
from sluice_operator.gateway.users import (
    PIN_PREFIX,
    UserSplit,
    build_local_config,
    build_seldon_config,
    pin_first_try,
)

SELDON_CLUSTER = "seldon"
ROUTE_TABLE = "models"
BUFFER, BUFFER_API = "envoy.filters.http.buffer", "envoy.extensions.filters.http.buffer.v3"
MAX_RETRY_BYTES = 1 << 20
CANDIDATE_HEADER = "x-sluice-candidate"
"""`REVISION=WEIGHT`. It tells a shared model server which revision must yield under overload."""
# The cluster in helm/seldon/templates/_gateway.tpl composes these headers.
_NO_SERVER_ANSWERED = {
    "x-sluice-answer": (
        # Seldon's Envoy: 503 or UNAVAILABLE, without an upstream service time
        r"-*\|(503\|.*|200\|14\|(-?|(upstream connect error|no healthy upstream).*))",
        # Seldon's agent, in a Pod without the model
        r".*\|5\|Model .* not found \(err: .*",
    ),
    # A missing model over HTTP, or 502 because the agent's server is gone. The request itself may
    # have caused a late 502, so it is retried at most twice.
    "x-sluice-attempt": (r"-?\|502\|([12]\|.*|.*\|[0-2])|text/plain; charset=utf-8\|404\|.*",),
    # Seldon's Envoy has no route. It may reappear, unless the client pins an old one.
    "x-sluice-route": (r"/(v2/models|inference).*\|-?\|-?\|(404\|-?|200\|12)",),
}
_PIN_HAS_NO_ROUTE = {
    "name": "x-sluice-route",
    "string_match": {"safe_regex": {"regex": rf".*\|{PIN_PREFIX}:[^|]*\|-?\|(404\|-?|200\|12)"}},
}
_RETRY_POLICY = {
    "retry_on": "reset,retriable-headers",
    "retriable_headers": [
        {"name": name, "string_match": {"safe_regex": {"regex": pattern}}}
        for name, patterns in _NO_SERVER_ANSWERED.items()
        for pattern in patterns
    ],
    "num_retries": 30,  # about 3 seconds in total, and at most 7
    "retry_back_off": {"base_interval": "0.025s", "max_interval": "0.25s"},
}
_SERVER_API_REFUSAL = "this path is blocked, because it affects all models of a server"
_REPOSITORY_PATH = "/v2/repository(/.*)?|/([^/]*/)?[^/]*%.*"
"""Also matches percent-encoding in the first two segments, which the model server would decode."""
_HEALTH_CHECK = {
    "match": {"path": "/"},
    "direct_response": {"status": HTTPStatus.OK, "body": {"inline_string": "ok"}},
}
"""Cloud load balancers send no traffic to a Pod unless `/` returns 200."""
_NO_MODEL: Json = {
    "name": "~others",
    "domains": ["*"],
    "routes": [
        build_direct_response(
            {"prefix": "/"},
            HTTPStatus.NOT_FOUND,
            "no such model or path; send requests to /v2/models/NAME/infer, with the name of a"
            " ModelDeployment in this namespace, and labels to the ledger",
        )
    ],
}

DOMAIN_HEADER = "x-sluice-domain"
"""Selects the virtual host in one lookup. It is the Model name, with `~` before a revision hash."""
SERVER_API = "~server"
"""The domain of paths such as `/v2/repository`, which act on every model of a server."""
HOST_PREFIX = "~host."
"""Precedes the first label of the host name, in the domain of a request that names no model."""
_LABEL = "^([A-Za-z0-9-]+)"
_REVISION = "^(.+)-([0-9a-f]{8})$"
_MODEL = "request.headers['seldon-model']"
_FIND_MODEL = (
    f"'seldon-model' in request.headers && {_MODEL} != '' ? {_MODEL}"
    " : request.url_path.matches('^/v2/models/[^/]')"
    r" ? re.extract(request.url_path, '^/v2/models/([^/]+)', r'\1')"
    " : request.url_path.matches('^/v2/pipelines/[^/]')"
    r" ? re.extract(request.url_path, '^/v2/pipelines/([^/]+)', r'\1.pipeline')"
    f" : request.url_path.matches('{KSERVE_PATH}')"
    rf" ? re.extract(request.url_path, '{KSERVE_PATH}', r'\1')"
    " : '~none'"
)
_FIND_DOMAIN = (
    "request.url_path.startsWith('/v2/')"
    " && !request.url_path.matches('^/v2/(models|pipelines|health|docs)(/|$)')"
    f" ? '{SERVER_API}'"
    rf" : {_MODEL}.matches('{_REVISION}') ? re.extract({_MODEL}, '{_REVISION}', r'\1~\2')"
    f" : {_MODEL} == '~none' && has(request.host) && request.host.matches('{_LABEL}')"
    rf" ? re.extract(request.host, '{_LABEL}', r'{HOST_PREFIX}\1')"
    f" : {_MODEL}"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class HostSettings:
    """The gateway settings of one deployment."""

    policy: AccessPolicy | None = None
    answers: Json = field(default_factory=dict)
    """Settings of the filter for `spec.fallback` and `spec.outputs`."""
    error: str = ""
    """Why `spec.fallback` and `spec.outputs` are not applied."""
    has_entry: bool = True
    """False where its name is taken by a revision of another deployment."""
    split: UserSplit | None = field(default=None, compare=False)
    """Not compared, because a new weight does not make the other settings pending."""
    shadow: str = field(default="", compare=False)
    """The candidate or the previous model, while it gets mirrored requests."""
    preview: PreviewSettings | None = field(default=None, compare=False)
    upstreams: Upstreams | None = field(default=None, compare=False)
    """Set while the deployment has objects on the Kubernetes backend."""
    is_direct: bool = field(default=False, compare=False)
    """Whether requests go to `upstreams` instead of Seldon."""
    paths: ServerPaths | None = field(default=None, compare=False)
    """Set while the requests go to the user's own servers."""

    @property
    def traffic(self) -> tuple[object, ...]:
        """The settings that change during a rollout."""
        return self.split, self.preview, self.upstreams, self.is_direct, self.paths


def build_plain_routes() -> Json:
    """Build routes that forward requests for all models, with retries."""
    host = _build_host("", ["*"])
    repository = _build_refused_route(
        {"safe_regex": {"regex": _REPOSITORY_PATH}}, _SERVER_API_REFUSAL
    )
    return {
        "name": ROUTE_TABLE,
        "request_headers_to_remove": list(GATEWAY_HEADERS),
        "virtual_hosts": [host | {"routes": [_HEALTH_CHECK, repository, *host["routes"]]}],
    }


def build_routes(
    hosts: Mapping[str, HostSettings], *, require_access: bool, has_seldon: bool = True
) -> Json:
    """Build routes by deployment. Other names pass through unless `require_access` is set."""
    built = []
    for name, one in sorted(hosts.items()):
        host = (_build_direct_host if one.is_direct else _build_seldon_host)(name, one)
        if one.upstreams:  # Envoy reports a digest of this file
            host["metadata"] = {"filter_metadata": {"sluice": {"serial": one.upstreams.serial}}}
        built.append(protect_route(host, name, one.policy))
    built.append(_build_refusal(SERVER_API, _SERVER_API_REFUSAL))
    unknown = _build_refusal(
        "*", "spec.access is required, and no deployment with this name has it"
    )
    others = unknown if require_access else _build_host("", ["*"]) if has_seldon else _NO_MODEL
    return build_plain_routes() | {
        "vhost_header": DOMAIN_HEADER,
        "request_headers_to_remove": [DOMAIN_HEADER],
        "virtual_hosts": [*built, others | {"routes": [_HEALTH_CHECK, *others["routes"]]}],
    }


def _build_direct_host(name: str, one: HostSettings) -> Json:
    routes = one.upstreams.routes if one.upstreams else Routes()
    split = one.split and replace(one.split, weight=routes.weights.get(one.split.candidate, 0))
    filters = one.answers | build_local_config(split, ROUTE_HEADER)
    filters |= build_route_config(one.preview, one.policy)
    domains = list_domains(name, has_entry=one.has_entry)
    if one.paths is None:
        rules = build_package_routes(name, routes, one.preview)
        return build_upstream_host(name, domains, rules) | {"typed_per_filter_config": filters}
    server = ServerRoutes(
        deployment=name, paths=one.paths, routes=routes, testers=one.preview, filters=filters
    )
    own_host = {"safe_regex": {"regex": f"(?i){name}([.:][!-~]*)?"}}
    rules = [
        *server.build_for_prefix(),
        *server.build_for_host({"name": ":authority", "string_match": own_host}),
        *server.build_others({"prefix": "/"}),
    ]
    return build_upstream_host(name, [*domains, HOST_PREFIX + name], rules)


def _build_seldon_host(name: str, one: HostSettings) -> Json:
    host = _build_host(name, list_domains(name, has_entry=one.has_entry))
    testers = build_route_config(one.preview, one.policy, for_seldon=True)
    host["typed_per_filter_config"] = one.answers | build_seldon_config(one.split) | testers
    # Seldon's copies equal their originals, so each request names the revision that gets copies.
    added = [build_header(MIRROR_HEADER, one.shadow)] if one.shadow else []
    if one.split:
        host = _add_user_routes(host)
        added.append(build_header(CANDIDATE_HEADER, f"{one.split.candidate}={one.split.weight}"))
    elif one.shadow:  # a slow shadow must not hold up stable on a shared server
        added.append(build_header(CANDIDATE_HEADER, f"{one.shadow}=0"))
    return host | {"request_headers_to_add": added} if added else host


def _build_host(deployment: str, domains: list[str]) -> Json:
    """Build a virtual host. Envoy retries only complete requests, and Seldon sets timeouts."""
    once = {"cluster": SELDON_CLUSTER, "timeout": "0s", **REWRITE}
    is_small = {"name": "content-length", "range_match": {"start": 0, "end": MAX_RETRY_BYTES + 1}}
    has_length = {"name": "content-length", "present_match": True}
    limit = {"max_request_bytes": MAX_RETRY_BYTES}
    buffer = {BUFFER: build_typed(f"{BUFFER_API}.BufferPerRoute", buffer=limit)}
    routes: list[Json] = [
        {
            "match": {"prefix": "/", "headers": [is_small]},
            "route": once,
            "typed_per_filter_config": buffer,
        },
        {"match": {"prefix": "/", "headers": [has_length]}, "route": {**once, "retry_policy": {}}},
        {"match": {"prefix": "/"}, "route": once},  # gRPC, and requests without a body
    ]
    return {
        "name": deployment or "~others",
        "domains": domains,
        "retry_policy": _RETRY_POLICY,
        "request_headers_to_remove": [CANDIDATE_HEADER, MIRROR_HEADER],
        "response_headers_to_remove": list(_NO_SERVER_ANSWERED),
        "routes": [{"name": deployment, **route} for route in routes],
    }


def _add_user_routes(host: Json) -> Json:
    """A large request is not pinned, because Envoy could not retry it if its route is gone."""
    small, large, rest = host["routes"]
    retriable = [*host["retry_policy"]["retriable_headers"], _PIN_HAS_NO_ROUTE]
    return host | {
        "retry_policy": host["retry_policy"] | {"retriable_headers": retriable},
        "routes": [pin_first_try(small), small, large, pin_first_try(rest), rest],
    }


def _build_refusal(domain: str, reason: str) -> Json:
    route = _build_refused_route({"prefix": "/"}, reason)
    return {"name": domain, "domains": [domain], "routes": [route]}


def _build_refused_route(match: Json, reason: str) -> Json:
    response = {"status": HTTPStatus.FORBIDDEN, "body": {"inline_string": reason}}
    return {"match": match, "direct_response": response}


def build_header_mutation() -> Json:
    """Build the entry for `early_header_mutation_extensions`. If it fails, no route matches."""
    mutations = [
        {"remove": "seldon-internal-model"},
        {"remove": DOMAIN_HEADER},
        {"append": build_header("seldon-model", f"%CEL({_FIND_MODEL})%")},
        {"append": build_header(DOMAIN_HEADER, f"%CEL({_FIND_DOMAIN})%")},
    ]
    kind = "envoy.extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation"
    return {"name": "names", "typed_config": build_typed(kind, mutations=mutations)}


def list_domains(deployment: str, *, has_entry: bool = True) -> list[str]:
    """Return the domains of a deployment's Experiment, all its revisions and its entry Model."""
    entry = [re.sub(_REVISION, r"\1~\2", deployment)] if has_entry else []
    return [f"{deployment}.experiment", f"{deployment}~*", *entry]


def resembles_revision(deployment: str) -> bool:
    """Return whether a name looks like a revision, and so needs a virtual host even if open.

    For example, the deployment `churn-20240131` is not a revision of `churn`.
    """
    return re.match(_REVISION, deployment) is not None
