"""Keeps one gateway up to date and tracks which settings all of its Pods have loaded."""

import base64
import json
import logging
import math
import re
import time
from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

import httpx
from sluice_base.network import open_client
from sluice_core.types import PreviewRoute
from sluice_kube.errors import ClusterError, ConflictError, ExternalError, NotFoundError
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import MANAGED_BY, POD, SECRET, Object, has_condition, name_of

from sluice_operator.controller.gateway.conditions import LOADED, build_unconfirmed
from sluice_operator.controller.gateway.hosts import REFRESH_SECONDS, HostReader
from sluice_operator.gateway.cluster_config import GatewayConfig, build_config
from sluice_operator.gateway.cluster_routes import HostSettings
from sluice_operator.gateway.policy import build_access_conditions
from sluice_operator.kube.rbac import GATEWAY_SECRET
from sluice_operator.rollout.conditions import Condition

GRACE_SECONDS = 30.0
"""How long a gateway may be outdated or unresponsive before deployments report a failure."""
MAX_HISTORY = 30
Hosts = Mapping[str, HostSettings]

_log = logging.getLogger(__name__)

SELECTOR = "app.kubernetes.io/part-of=sluice,app.kubernetes.io/component=gateway"
ARCHIVE_KEY, PROTECTED_KEY, SOURCES_KEY = "config.tgz", "protected", "sources"
REFRESH_ANNOTATION = "sluice.dev/refreshed-at"
TIMEOUT_SECONDS = 2.0
_DRAINING = "listener_manager.total_filter_chains_draining"
_NAMED = re.compile(r'^\w*sluice_users\{(?=.*count="named").*rollout="([^"]+)"', re.MULTILINE)


@dataclass(frozen=True, slots=True, kw_only=True)
class GatewayPod:
    """The state that one gateway Pod reports."""

    name: str
    uid: str
    is_ready: bool
    versions: frozenset[str] = frozenset()
    error: str = ""


@dataclass(frozen=True, slots=True)
class Delivery:
    """Delivers configuration to one namespace's gateway. Any method may raise `ClusterError`."""

    cluster: KubernetesApi
    namespace: str
    http: httpx.Client = field(
        default_factory=lambda: open_client(httpx.Client, timeout=TIMEOUT_SECONDS)
    )

    def read_protected(self) -> list[str]:
        """Return the deployments that were protected when the Secret was last written."""
        found = self.cluster.get(SECRET, self.namespace, GATEWAY_SECRET) or {}
        names = base64.b64decode(found.get("data", {}).get(PROTECTED_KEY, ""))
        return names.decode(errors="replace").split()

    def write(self, config: GatewayConfig, protected: Iterable[str]) -> None:
        """Create or update the Secret if its contents differ, unless it has newer routes."""
        contents = {ARCHIVE_KEY: config.archive, PROTECTED_KEY: " ".join(protected).encode()}
        if config.sources:
            contents[SOURCES_KEY] = json.dumps(config.sources, sort_keys=True).encode()
        data = {key: base64.b64encode(content).decode() for key, content in contents.items()}
        found = self.cluster.get(SECRET, self.namespace, GATEWAY_SECRET)
        if found is None:
            labels = {**MANAGED_BY, "app.kubernetes.io/part-of": "sluice"}
            metadata = {"name": GATEWAY_SECRET, "namespace": self.namespace, "labels": labels}
            self.cluster.create(SECRET, {"metadata": metadata, "data": data})
        elif found.get("data") != data:
            _reject_older_routes(config, found)
            self.cluster.replace(SECRET, {**found, "data": data})

    def list_pods(self) -> list[GatewayPod]:
        """Return the state of each running gateway Pod."""
        return [self._ask(pod) for pod in self._list_running()]

    def find_named_rollouts(self) -> frozenset[str]:
        """Read the metrics of the Pods. `list_pods` reports those that do not respond."""
        text = ""
        for pod in self._list_running():
            with suppress(ExternalError, httpx.HTTPError):
                text += self.http.get(_build_url(pod, "/metrics")).raise_for_status().text
        return parse_named_rollouts(text)

    def refresh(self, pod: GatewayPod) -> None:
        """Annotate the Pod so that the kubelet refreshes its volume now, not after 60 to 90 s."""
        metadata = {"name": pod.name, "namespace": self.namespace, "uid": pod.uid}
        annotations = {REFRESH_ANNOTATION: f"{time.time():.1f}"}
        try:
            self.cluster.apply(POD, {"metadata": {**metadata, "annotations": annotations}})
        except (ConflictError, NotFoundError):
            return  # the Pod is gone

    def _list_running(self) -> list[Object]:
        pods = self.cluster.list(POD, self.namespace, selector=SELECTOR)
        return [pod for pod in pods if pod["status"].get("phase") == "Running"]

    def _ask(self, pod: Object) -> GatewayPod:
        is_ready = has_condition(pod, "Ready")
        try:
            versions, error = self._fetch_versions(pod), ""
        except ExternalError as unknown:
            versions, error = frozenset(), str(unknown)
        name, uid = name_of(pod), pod["metadata"]["uid"]
        return GatewayPod(name=name, uid=uid, is_ready=is_ready, versions=versions, error=error)

    def _fetch_versions(self, pod: Object) -> frozenset[str]:
        url = _build_url(pod, "/versions")
        try:
            answer = self.http.get(url)
            listed = answer.raise_for_status().json()["stats"]
        except (httpx.HTTPError, ValueError, KeyError) as error:
            message = f"does not respond on port {url.port} ({error}); check the NetworkPolicies"
            raise ExternalError(message, code="GatewayUnreachable") from error
        stats = {one.get("name"): one.get("value") for one in listed}
        if stats.pop(_DRAINING, 0):
            raise ExternalError(
                "still has connections that use the previous configuration; wait a minute",
                code="GatewayDraining",
            )
        return frozenset(map(str, stats.values()))


def _reject_older_routes(config: GatewayConfig, secret: Object) -> None:
    """Keep a former leader, or a new one whose cache lags, from undoing a rollback."""
    with suppress(KeyError, TypeError, ValueError, AttributeError):  # damage is overwritten
        written = json.loads(base64.b64decode(secret["data"][SOURCES_KEY]))
        if any(version < written.get(uid, 0) for uid, version in config.sources.items()):
            raise ConflictError(
                "another operator replica has delivered newer routes", code="StaleTrafficUpdate"
            )


def parse_named_rollouts(metrics: str) -> frozenset[str]:
    """Return the attempts with named users in a page of Prometheus metrics."""
    return frozenset(_NAMED.findall(metrics))


def _build_url(pod: Object, path: str) -> httpx.URL:
    ports = (port for one in pod["spec"]["containers"] for port in one.get("ports", ()))
    port = next((one["containerPort"] for one in ports if one.get("name") == "status"), None)
    if port is None:
        raise ExternalError(
            "was installed by an older chart; upgrade its Helm release", code="OutdatedGateway"
        )
    return httpx.URL(scheme="http", host=pod["status"].get("podIP", ""), port=port, path=path)


class GatewaySync:
    """Syncs one namespace's gateway during one leadership term. Not thread-safe."""

    def __init__(
        self,
        reader: HostReader,
        delivery: Delivery,
        *,
        require_access: bool,
        has_ipv6: bool = False,
    ) -> None:
        self._has_ipv6 = has_ipv6
        self._reader, self._delivery, self._require_access = reader, delivery, require_access
        self._hosts: Hosts = {}
        self._config: GatewayConfig | None = None
        self._history: deque[tuple[frozenset[str], Hosts]] = deque(maxlen=MAX_HISTORY)
        """Recent configurations. Under constant change, Pods never have the newest one.

        An older one still has the current settings of most deployments.
        """
        self._loaded: set[str] = set()
        self._in_pods: Sequence[Hosts] = ()
        """The hosts in each ready Pod. Empty unless those of all Pods are known."""
        self._behind_since: float | None = None
        self._check_at = -math.inf
        self._error = ""
        self.serials: Mapping[str, str] = {}
        """The `Upstreams.serial` of each deployment for which all ready Pods have the same."""

    @property
    def error(self) -> str:
        """Why the gateway has been outdated for longer than the grace period, or ""."""
        return self._error

    def step(self, bodies: Mapping[str, Object], now: float) -> dict[str, tuple[Condition, ...]]:
        """Run one sync pass and return the conditions of each deployment.

        Raises:
            ClusterError: The Secrets could not be read. The gateway keeps its configuration.
        """
        protected = self._protected if self._config else self._delivery.read_protected()
        hosts = self._reader.read(bodies, protected, now)
        is_same = hosts == self._hosts and all(
            one.traffic == self._hosts[name].traffic for name, one in hosts.items()
        )
        if self._config is None or not is_same:
            self._config = build_config(
                hosts,
                require_access=self._require_access,
                has_seldon=self._reader.has_seldon,
                has_ipv6=self._has_ipv6,
            )
            self._loaded = {name for name in self._loaded if hosts.get(name) == self._hosts[name]}
            self._hosts, self._check_at = hosts, now
            self._history.appendleft((self._config.versions, hosts))
        if self._config.sources != self._reader.route_versions:
            self._config = replace(self._config, sources=self._reader.route_versions)
            self._check_at = now
        if now >= self._check_at:
            self._note(self._deliver(self._config), now)
        return {name: self._build_conditions(name) for name in hosts.keys() & bodies.keys()}

    def observe_preview(self, name: str) -> PreviewRoute:
        """Return whether all ready Pods send the testers of a deployment to its candidate."""
        found = {name in hosts and hosts[name].preview is not None for hosts in self._in_pods}
        return PreviewRoute(is_open=found.pop() if len(found) == 1 else None, problem=self._error)

    @property
    def _protected(self) -> list[str]:
        return sorted(name for name, one in self._hosts.items() if one.policy)

    def _deliver(self, config: GatewayConfig) -> str:
        """Deliver the configuration, and return why it is not yet fully in effect, or ""."""
        try:
            pods = self._delivery.list_pods()
            self._confirm([pod for pod in pods if pod.is_ready])
            self._delivery.write(config, self._protected)
            behind = [pod for pod in pods if not config.versions <= pod.versions]
            for pod in behind if self._hosts or not self._error else ():
                self._delivery.refresh(pod)
        except ClusterError as error:
            return f"the gateway cannot be updated: {error}"
        if not any(pod.is_ready for pod in pods):
            return "no gateway Pod is ready; check `gateway.install` in the seldon chart"
        unloaded = "has not loaded the settings; check its log, and `gateway.enforce` in its chart"
        return next((f"Pod {p.name} {p.error or unloaded}" for p in behind if p.is_ready), "")

    def _confirm(self, pods: Sequence[GatewayPod]) -> None:
        """Record which hosts all Pods have loaded.

        An unresponsive or transitioning Pod changes nothing until the grace period ends.
        """
        found = (next((h for v, h in self._history if v <= pod.versions), None) for pod in pods)
        states = [state for state in found if state is not None]
        self._in_pods = states if len(states) == len(pods) else ()
        if not pods or len(states) < len(pods):
            if self._error:
                self._loaded, self.serials = set(), {}
            return
        serials = (
            {(name, one.upstreams.serial) for name, one in hosts.items() if one.upstreams}
            for hosts in states
        )
        before, self.serials = self.serials, dict(set.intersection(*serials))
        wanted = self._hosts.items()
        loaded = {name for name, host in wanted if all(one.get(name) == host for one in states)}
        if loaded - self._loaded or self.serials.items() - before.items():
            self._behind_since = None
        self._loaded = loaded

    def _note(self, problem: str, now: float) -> None:
        since = now if self._behind_since is None else self._behind_since
        self._behind_since = since if problem else None
        error = problem if now - since >= GRACE_SECONDS else ""
        if error and error != self._error:
            _log.warning("Gateway in %s: %s", self._delivery.namespace, error)
        self._error = error
        self._check_at = now if problem and not error else now + REFRESH_SECONDS

    def _build_conditions(self, name: str) -> tuple[Condition, ...]:
        host = self._hosts[name]
        if name not in self._loaded:
            return build_unconfirmed(self._error, has_access=host.policy is not None)
        ready = build_unconfirmed(host.error, has_access=False) if host.error else (LOADED,)
        return *build_access_conditions(host.policy), *ready
