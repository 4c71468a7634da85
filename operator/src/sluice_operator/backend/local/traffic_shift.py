"""Shifts traffic to the desired routes, in an order that loses no requests.

A revision gets a route only after it has started, Envoy has its address and it is ready. It is
stopped only after Envoy reports no route to it and its in-flight requests are done. Removing
traffic waits only for the router.
"""

import contextlib
import itertools
import time
from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import datetime

from sluice_core.errors import ServingEngineError
from sluice_core.types import DesiredTraffic, Revision, Routes

from sluice_operator.backend.local.envoy import Envoy
from sluice_operator.backend.local.envoy_config import GatewaySettings
from sluice_operator.backend.local.model_servers import ModelServers, RunningServer, seconds_since
from sluice_operator.gateway.fallback import list_revisions
from sluice_operator.gateway.policy import AccessPolicy
from sluice_operator.gateway.preview import find_preview
from sluice_operator.gateway.revision_routes import find_paths
from sluice_operator.gateway.traffic import (
    interim_routes,
    is_routed,
    revisions_gaining_traffic,
    revisions_not_ready,
)
from sluice_operator.gateway.users import find_split

DRAIN_SECONDS = 0.5
MAX_DRAIN_SECONDS = 20.0
"""Longer than any request to a package may take."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DrainingRevision:
    """The drain state of a revision that is no longer desired."""

    routed: bool
    """Whether the written routes or those that Envoy reports lead to the revision."""
    active: int
    """The number of in-flight requests."""
    unrouted_seconds: float
    """The time since Envoy first reported no route to the revision, or 0 if it has not yet."""
    extra_seconds: float = 0
    """The timeout of a server, whose requests may take longer than those of a package."""


def desired_revisions(wanted: Mapping[str, DesiredTraffic]) -> dict[str, tuple[str, Revision]]:
    """Map the name of every revision that must run to its deployment and the revision."""
    return {
        revision.name: (deployment, routing.pin(revision))
        for deployment, routing in wanted.items()
        for revision in routing.revisions
    }


def can_stop(departure: DrainingRevision) -> bool:
    """Return whether a revision can be stopped without failing a request."""
    if departure.routed or departure.unrouted_seconds < DRAIN_SECONDS:
        return False
    limit = MAX_DRAIN_SECONDS + departure.extra_seconds
    return departure.active == 0 or departure.unrouted_seconds > limit


class TrafficShifter:
    """Moves Envoy towards the desired traffic. Not thread-safe: the engine holds a lock."""

    def __init__(
        self, envoy: Envoy, servers: ModelServers, default_access: AccessPolicy | None = None
    ) -> None:
        """`default_access` applies to deployments that have not been configured."""
        self._envoy = envoy
        self._model_servers = servers
        self._desired: dict[str, DesiredTraffic] = {}
        self._written: dict[str, Routes] = {}
        self._default_settings = GatewaySettings(access=default_access)
        self._settings: dict[str, GatewaySettings] = {}
        self._written_settings: dict[str, GatewaySettings] = {}
        self._written_policies: dict[str, AccessPolicy] | None = {}
        """The policies last written, or None after a write that failed part-way."""
        self._ports: dict[str, int] | None = {}
        self._instances: dict[str, str] = {}
        """See `UserSplit.instance`."""
        self._instance_numbers = itertools.count()
        self._envoy_lags = self._is_held = False
        self._tried: dict[str, datetime] = {}
        """The time of the latest attempt, by revision name."""

    def take_over(self) -> None:
        """Adopt the running servers, and keep Envoy's routes until `resume`.

        Until every deployment has been routed again, a write would remove the others.

        Raises:
            ServingEngineError: Envoy does not respond.
        """
        self._model_servers.adopt()
        self._written, self._written_policies = self._envoy.admin.routes(), None
        self._ports, self._is_held = None, True

    def resume(self) -> None:
        """Apply the desired traffic again."""
        self._is_held = False

    @property
    def is_taking_over(self) -> bool:
        """Whether the state of a server that has traffic is still unknown."""
        servers = self._model_servers
        routed = (one for one in servers.ports() if is_routed(one, self._written.values()))
        return any(map(servers.is_starting, routed))

    def configure(self, name: str, settings: GatewaySettings) -> bool:
        """Store the settings for future route writes, and return whether they changed."""
        before, self._settings[name] = self._settings.get(name), settings
        return settings != before

    def set_desired(self, name: str, routing: DesiredTraffic) -> None:
        """Store a routing, and apply as much of it as is possible now.

        Raises:
            ServingEngineError: Envoy could not be configured, or a server could not start.
        """
        self._restart_failed(routing)
        if routing.revisions:
            self._desired[name] = routing
        else:
            self._desired.pop(name, None)
        before = self._written
        self.converge()
        if self._written is before and not self._is_held:
            self._repair()

    def _restart_failed(self, routing: DesiredTraffic) -> None:
        """Stop a permanently failed server when its revision is retried, so that it restarts."""
        newest = routing.candidate or routing.stable
        if newest is None or routing.preparing_since is None:
            return
        before = self._tried.get(newest.name, routing.preparing_since)
        self._tried[newest.name] = routing.preparing_since
        if before != routing.preparing_since:
            self._model_servers.stop_failed(newest.name)

    def converge(self) -> None:
        """Apply all changes that are possible now. Safe to repeat.

        Raises:
            ServingEngineError: Envoy could not be configured, or a server could not start.
        """
        if self._is_held:
            return
        self._model_servers.remove_stopped()
        wanted = desired_revisions(self._desired)
        self._model_servers.start_missing(wanted)
        self._publish_clusters()
        settings = self._build_settings()
        try:
            self._publish_access(settings)
        finally:  # a failure to publish access must not block a rollback
            self._publish_routes(settings)
        for name, member in self._unrouted_servers(wanted).items():
            self._drain(name, member)
        self._publish_clusters()

    @property
    def needs_polling(self) -> bool:
        """Whether there is pending work that no server state change will trigger."""
        leaving = self._unrouted_servers(desired_revisions(self._desired))
        return self._envoy_lags or self._model_servers.stopping or bool(leaving)

    def _publish_clusters(self) -> None:
        ports = self._model_servers.ports()
        if ports != self._ports:
            self._envoy.publish_clusters(ports)
            self._ports = ports

    def _build_settings(self) -> dict[str, GatewaySettings]:
        settings = {
            name: self._settings.get(name, self._default_settings) for name in self._desired
        }
        return settings | {
            name: replace(one, fallback_revisions=list_revisions(self._desired[name]))
            for name, one in settings.items()
            if one.fallback
        }

    def _publish_access(self, settings: Mapping[str, GatewaySettings]) -> None:
        policies = {name: one.access for name, one in settings.items() if one.access}
        if policies != self._written_policies:
            self._written_policies = None
            self._envoy.publish_access(policies)
            self._written_policies = policies

    def _publish_routes(self, settings: dict[str, GatewaySettings]) -> None:
        self._envoy_lags = False
        routes = {
            name: self._allowed_routes(name, routing) for name, routing in self._desired.items()
        }
        self._instances = {
            name: self._instances.get(name) or str(next(self._instance_numbers))
            for name, routing in self._desired.items()
            if routing.candidate
        }
        settings = {
            name: replace(
                one,
                split=find_split(
                    name, self._desired[name], routes[name], self._instances.get(name, "")
                ),
                preview=find_preview(self._desired[name]),
                paths=find_paths(self._desired[name], routes[name], has_access=bool(one.access)),
            )
            for name, one in settings.items()
        }
        if (routes, settings) != (self._written, self._written_settings):
            self._envoy.publish_routes(routes, settings)
            self._written, self._written_settings = routes, settings

    def _allowed_routes(self, name: str, routing: DesiredTraffic) -> Routes:
        """Return the desired routes if all gaining revisions are ready, else interim routes."""
        wanted, present = routing.routes, self._written.get(name, Routes())
        ready = self._model_servers.ready()
        if revisions_not_ready(routing, present, ready):
            wanted = interim_routes(routing, present, ready)
        gaining = revisions_gaining_traffic(wanted, present)
        if gaining - self._known_to_envoy(gaining):
            self._envoy_lags = True
            return present
        return wanted

    def _known_to_envoy(self, names: frozenset[str]) -> frozenset[str]:
        """Return the names that Envoy has clusters for, or none if it does not respond."""
        if not names:
            return names
        with contextlib.suppress(ServingEngineError):
            return self._envoy.admin.clusters() & names
        return frozenset()

    def _repair(self) -> None:
        """Rewrite the routes if Envoy reports different ones. Do nothing if it is unreachable."""
        with contextlib.suppress(ServingEngineError):
            reported = self._envoy.admin.routes()
            if reported != {name: kept for name, kept in self._written.items() if kept.weights}:
                self._envoy.publish_routes(self._written, self._written_settings)

    def _unrouted_servers(
        self, wanted: Mapping[str, tuple[str, Revision]]
    ) -> dict[str, RunningServer]:
        """Return the servers that are not desired and have no written route."""
        leaving = self._model_servers.unwanted(wanted)
        tables = self._written.values()
        return {name: member for name, member in leaving.items() if not is_routed(name, tables)}

    def _drain(self, name: str, member: RunningServer) -> None:
        """Advance a drain. Do nothing while Envoy is unreachable, since a route may remain."""
        with contextlib.suppress(ServingEngineError):
            routed = is_routed(name, self._envoy.admin.routes().values())
            if not routed and member.unrouted_at is None:
                member.unrouted_at = time.monotonic()
            server = member.server.revision.server
            departure = DrainingRevision(
                routed=routed,
                active=self._envoy.admin.active_requests(name),
                unrouted_seconds=seconds_since(member.unrouted_at),
                extra_seconds=server.request.timeout_seconds if server and server.request else 0,
            )
            if can_stop(departure):
                self._model_servers.stop(name)
