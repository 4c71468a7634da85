"""Builds a gateway's host settings from the ModelDeployments and token Secrets of its namespace."""

import base64
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from pydantic import ValidationError
from sluice_core.api.backends import CAPABILITIES, BackendType, Capability
from sluice_core.api.serving import Fallback, Outputs, TokenSource
from sluice_core.errors import SpecError
from sluice_core.governance.settings import get_settings_status, read_serving_spec
from sluice_kube.errors import ForbiddenError
from sluice_kube.interface import KubernetesApi, Plain
from sluice_kube.resources import (
    DEPLOYMENT_LABEL,
    SECRET,
    SELDON_MODEL,
    Object,
    labels_of,
    name_of,
    resource_version,
    status_of,
)

from sluice_operator.backend.kubernetes.routes import (
    LoadedRoutes,
    read_upstreams,
    require_listed,
)
from sluice_operator.gateway.cluster_routes import SELDON_CLUSTER, HostSettings, resembles_revision
from sluice_operator.gateway.fallback import build_route_config, read_revisions
from sluice_operator.gateway.policy import AccessPolicy, resolve_policy
from sluice_operator.gateway.preview import read_preview
from sluice_operator.gateway.revision_routes import read_paths
from sluice_operator.gateway.upstreams import Upstreams
from sluice_operator.gateway.users import UserSplit, read_split
from sluice_operator.kube.cache import ObjectCache

REFRESH_SECONDS = 5.0
"""The interval between reads of a Secret. A watch would require permission to list Secrets."""
MAX_REFRESHES = 20
"""The maximum number of Secrets to re-read in one pass."""
CLOSED = HostSettings(policy=AccessPolicy(allowed_clients=()))
_DEFAULT_SECRET = TokenSource().secret_name
_UNDECLARED = AccessPolicy(
    allowed_clients=(),
    problems=(
        (
            "all requests are rejected, because this installation requires spec.access; set"
            " `access: {tokens: {}}`, or `access: {anonymous: true}` to allow all clients"
        ),
    ),
)


@dataclass(frozen=True, slots=True, kw_only=True)
class _TokenSecret:
    version: str = ""
    error: str = ""
    data: Mapping[str, str] = field(default_factory=dict, compare=False)
    code: str = ""
    """The error code of `error`."""


class HostReader:
    """Builds the host settings of one namespace, and rebuilds only those that changed."""

    def __init__(
        self,
        cluster: KubernetesApi,
        store: ObjectCache,
        namespace: str,
        *,
        require_access: bool,
        has_seldon: bool = True,
        routes: LoadedRoutes | None = None,
    ) -> None:
        self._cluster, self._store, self._namespace = cluster, store, namespace
        self._require_access, self.has_seldon = require_access, has_seldon
        self._routes = routes or LoadedRoutes()
        self.route_versions: dict[str, int] = {}
        """The resourceVersion of each ConfigMap with routes in the last `read`, by its UID."""
        self._secrets: dict[str, _TokenSecret] = {}
        self._read_at: dict[str, float] = {}
        self._built: dict[str, tuple[object, HostSettings]] = {}

    def read(
        self, bodies: Mapping[str, Object], protected: Iterable[str], now: float
    ) -> dict[str, HostSettings]:
        """Return the hosts by name. Models left by a deleted `protected` deployment stay closed.

        Raises:
            ClusterError: The API server is unavailable. This must not revoke any token.
        """
        self._refresh_secrets({_find_secret(body) for body in bodies.values()} - {""}, now)
        require_listed(self._store, self._namespace)
        maps = {
            name: self._routes.find_requested(self._store, self._namespace, name) for name in bodies
        }
        self.route_versions = {
            one["metadata"]["uid"]: resource_version(one) for one in maps.values() if one
        }
        self._built = {
            name: self._build_host(body, read_upstreams(maps[name]))
            for name, body in bodies.items()
            if self._require_access
            or select_fields(body)
            or resembles_revision(name)
            or find_split(body)
            or _find_shadow(body)
            or maps[name]
            or not self.has_seldon
        }
        gone = (name for name in protected if name not in bodies)
        left = (name for name in gone if self._store.owned(SELDON_MODEL, self._namespace, name))
        return dict.fromkeys(left, CLOSED) | {name: one for name, (_, one) in self._built.items()}

    def _build_host(self, body: Object, upstreams: Upstreams | None) -> tuple[object, HostSettings]:
        """Return the inputs that a host is built from, and its settings."""
        name, fields = name_of(body), select_fields(body)
        revisions = read_revisions(status_of(body))
        entry = self._store.get(SELDON_MODEL, self._namespace, name)
        owner = labels_of(entry).get(DEPLOYMENT_LABEL, name) if entry else name
        split, shadow = find_split(body), _find_shadow(body)
        preview = read_preview(status_of(body)) if split else None
        is_direct = bool(upstreams and upstreams.weights) or not (self.has_seldon or entry)
        secret = self._secrets.get(_find_secret(body))
        paths = read_paths(status_of(body), upstreams.routes) if upstreams else None
        traffic = split, shadow, preview
        basis = fields, revisions, traffic, owner, secret, upstreams, is_direct, paths
        if (known := self._built.get(name)) and known[0] == basis:
            return known
        policy = resolve_policy(body, None, self._read_tokens)
        if policy is None and self._require_access:
            policy = _UNDECLARED
        answers, error = _build_answers(
            name, fields, revisions, "" if is_direct else SELDON_CLUSTER
        )
        host = HostSettings(
            policy=policy,
            answers=answers,
            error=error,
            has_entry=owner == name,
            split=split,
            shadow=shadow,
            preview=preview,
            upstreams=upstreams,
            is_direct=is_direct,
            paths=paths,
        )
        return basis, host

    def _refresh_secrets(self, names: set[str], now: float) -> None:
        for unused in self._secrets.keys() - names:
            del self._secrets[unused], self._read_at[unused]
        due = sorted(
            (at, name) for name, at in self._read_at.items() if now - at >= REFRESH_SECONDS
        )
        for name in (*(names - self._secrets.keys()), *(name for _, name in due[:MAX_REFRESHES])):
            self._secrets[name], self._read_at[name] = self._fetch_secret(name), now

    def _fetch_secret(self, name: str) -> _TokenSecret:
        try:
            found = self._cluster.get(SECRET, self._namespace, name)
        except ForbiddenError:
            advice = "add it to `gateway.tokenSecrets` in the operator's chart"
            return _TokenSecret(
                error=f"the operator has no permission to read the Secret {name}; {advice}",
                code="UnreadableSecret",
            )
        if found is None:
            return _TokenSecret(
                error=f"the Secret {name} does not exist; run `sluice token create`",
                code="MissingSecret",
            )
        version = found["metadata"]["resourceVersion"]
        return _TokenSecret(version=version, data=found.get("data") or {})

    def _read_tokens(self, name: str, key: str) -> bytes:
        secret = self._secrets[name]
        if key not in secret.data:
            if secret.error:
                raise SpecError(secret.error, code=secret.code)
            missing = f"the Secret {name} has no key {key}; run `sluice token create`"
            raise SpecError(missing, code="MissingSecretKey")
        return base64.b64decode(secret.data[key])


def select_fields(body: Object) -> Plain:
    """Return the fields of a spec that the gateway implements."""
    spec = read_serving_spec(body)
    fields = {key: spec[key] for key in ("access", "fallback", "outputs") if key in spec}
    by_revision = get_settings_status(body).get("outputsByRevision")
    return fields | ({"outputsByRevision": by_revision} if by_revision else {})


def passes_gateway(body: Object) -> bool:
    """Return whether the backend of a deployment gets its requests through the gateway."""
    backend = read_serving_spec(body).get("backend", {}).get("type", BackendType.SELDON_V2)
    return backend in CAPABILITIES[Capability.GATEWAY]


def find_split(body: Object) -> UserSplit | None:
    """Return how the gateway divides the users of a deployment, or None if it does not."""
    if not passes_gateway(body):
        return None
    return read_split(name_of(body), status_of(body), body["metadata"].get("uid", ""))


def _find_shadow(body: Object) -> str:
    status = status_of(body) if passes_gateway(body) else {}
    if status.get("candidate"):
        return str(status["candidate"]["name"]) if _is_mirrored(status.get("traffic")) else ""
    late = status.get("followUp") or {}
    return str(late["baseline"]) if _is_mirrored(late.get("scoring")) else ""


def _is_mirrored(traffic: Object | None) -> bool:
    return bool(traffic and traffic.get("mirrorPercent"))


def _find_secret(body: Object) -> str:
    tokens = select_fields(body).get("access", {}).get("tokens")
    return "" if tokens is None else str(tokens.get("secretName", _DEFAULT_SECRET))


def _build_answers(
    name: str, fields: Plain, revisions: tuple[str, ...], cluster: str
) -> tuple[Plain, str]:
    """Return the route configuration or an error, so that an invalid spec blocks no others."""
    try:
        fallback = Fallback.model_validate(fields["fallback"]) if "fallback" in fields else None
        outputs = Outputs.model_validate(fields["outputs"]) if "outputs" in fields else None
    except ValidationError as error:
        reason = error.errors()[0]["msg"]
        return {}, f"spec.{error.title.lower()}: {reason}; correct the ModelDeployment"
    return build_route_config(
        name, fallback, fields.get("outputsByRevision", outputs), revisions, seldon_cluster=cluster
    ), ""
