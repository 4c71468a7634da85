"""Keeps one gateway up to date and tracks which settings all of its Pods have loaded."""

import logging
import math
from collections import deque
from collections.abc import Mapping, Sequence
from dataclasses import replace

from sluice_core.types import PreviewRoute
from sluice_kube.errors import ClusterError
from sluice_kube.resources import Object

from sluice_operator.controller.gateway.conditions import LOADED, build_unconfirmed
from sluice_operator.controller.gateway.delivery import Delivery, GatewayPod
from sluice_operator.controller.gateway.hosts import REFRESH_SECONDS, HostReader
from sluice_operator.gateway.cluster_config import GatewayConfig, build_config
from sluice_operator.gateway.cluster_routes import HostSettings
from sluice_operator.gateway.policy import build_access_conditions
from sluice_operator.rollout.conditions import Condition

GRACE_SECONDS = 30.0
"""How long a gateway may be outdated or unresponsive before deployments report a failure."""
MAX_HISTORY = 30
Hosts = Mapping[str, HostSettings]

_log = logging.getLogger(__name__)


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
