"""Manages the gateways of all namespaces for the operator and its workers."""

import logging
import math
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import timedelta

from sluice_core.api.backends import BackendType
from sluice_core.types import PreviewRoute
from sluice_kube.errors import ClusterError
from sluice_kube.interface import KubernetesApi, Plain
from sluice_kube.resources import (
    DEPLOYMENT,
    MODEL_DEPLOYMENT,
    SELDON_DEPLOYMENT,
    SELDON_MODEL,
    Object,
    name_of,
    namespace_of,
    status_of,
)

from sluice_operator.backend.kubernetes.routes import LoadedRoutes
from sluice_operator.controller.gateway.conditions import LOADED, build_unconfirmed
from sluice_operator.controller.gateway.hosts import (
    REFRESH_SECONDS,
    HostReader,
    find_split,
    passes_gateway,
    select_fields,
)
from sluice_operator.controller.gateway.sync import GRACE_SECONDS, Delivery, GatewaySync
from sluice_operator.controller.workqueue import Key
from sluice_operator.evidence.prometheus.counters import CACHED_MS
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.rollout.conditions import Condition
from sluice_operator.rollout.status import ALL_TRAFFIC
from sluice_operator.rollout.users import USERS_COUNTED, format_rollout_id

PASS_SECONDS = 1.0
SETTLE = timedelta(milliseconds=CACHED_MS, seconds=30)
"""Seldon's counters include testers. After this time, their last requests have ended and been
scraped, and no sample from before that is recent enough to start a gate or to detect an outage.
"""
Report = tuple[Plain, tuple[Condition, ...]]
"""The gateway fields of a spec, and the conditions that apply to exactly those values."""

_log = logging.getLogger(__name__)

NOT_SCRAPED = "NotScraped"
"""The reason while only the gateway's Pods, and not the gates, have seen a named user."""
_NOT_SCRAPED = Condition(
    type=USERS_COUNTED,
    status=None,
    reason=NOT_SCRAPED,
    message="gates count requests instead of users until Prometheus has the gateway's metrics; if"
    " this persists, check that Prometheus scrapes the gateway",
)


class UserWatch:
    """Reads the gateway of one namespace while a rollout splits traffic there."""

    def __init__(self, find_named: Callable[[], frozenset[str]]) -> None:
        self._find_named, self._named, self._due = find_named, frozenset[str](), -math.inf

    def step(self, bodies: Mapping[str, Object], now: float) -> dict[str, Condition]:
        """Return the condition of each deployment whose requests name users."""
        rollouts = {
            name: format_rollout_id(split.candidate, split.attempt)
            for name, body in bodies.items()
            if (split := find_split(body)) and 0 < split.weight < ALL_TRAFFIC
        }
        if rollouts and now >= self._due:
            self._due = now + REFRESH_SECONDS
            with suppress(ClusterError):  # GatewayReady reports it
                self._named = self._find_named()
        return {name: _NOT_SCRAPED for name, one in rollouts.items() if one in self._named}


@dataclass(slots=True, kw_only=True)
class Gateways:
    """Gateway status reports, written by one thread per namespace and read by all workers."""

    cluster: KubernetesApi
    store: ObjectCache
    namespaces: tuple[str, ...]
    require_access: bool
    notify: Callable[[Key], None]
    has_user_counts: Callable[[Key], bool] = lambda _: False
    """Whether the gates of a deployment have read the gateway's counters in this attempt."""
    has_seldon: bool = True
    has_ipv6: bool = False
    loaded: LoadedRoutes = field(default_factory=LoadedRoutes)
    _reports: dict[str, Mapping[str, Report]] = field(default_factory=dict)
    _users: dict[str, Mapping[str, Condition]] = field(default_factory=dict)

    _previews: dict[str, Mapping[str, PreviewRoute]] = field(default_factory=dict)

    def observe_preview(self, body: Object) -> PreviewRoute:
        """Return whether the gateway sends the testers of a deployment to its candidate."""
        if namespace_of(body) not in self.namespaces:
            return PreviewRoute(is_open=False, problem=self._find_obstacle(body))
        found = self._previews.get(namespace_of(body), {}).get(name_of(body), PreviewRoute())
        is_direct = status_of(body).get("backend") == BackendType.KUBERNETES
        return found if is_direct else replace(found, settle=SETTLE)

    def build_conditions(self, body: Object) -> tuple[Condition, ...]:
        """Return the gateway conditions of a deployment, or none if it needs no gateway."""
        fields = select_fields(body)
        if not fields and not self.require_access:
            return ()
        if obstacle := self._find_obstacle(body):
            is_open = fields == {"access": {"anonymous": True}}
            return () if is_open else self._build_unconfirmed(body, obstacle)
        report = self._reports.get(namespace_of(body), {}).get(name_of(body))
        return report[1] if report and report[0] == fields else self._build_unconfirmed(body, "")

    def build_user_conditions(self, body: Object) -> tuple[Condition, ...]:
        """Return a condition if the gateway's Pods have seen a named user in this attempt."""
        condition = self._users.get(namespace_of(body), {}).get(name_of(body))
        if condition is None:
            return ()
        is_scraped = self.has_user_counts((namespace_of(body), name_of(body)))
        return () if is_scraped and condition.reason == NOT_SCRAPED else (condition,)

    def is_unguarded(self, body: Object) -> bool:
        """Return whether the first model must wait for the gateway to enforce access.

        A deployment that already serves is never blocked, and neither are its rollbacks.
        """
        access = select_fields(body).get("access")
        if not (self.require_access if access is None else not access.get("anonymous")):
            return False
        key = namespace_of(body), name_of(body)
        serves = any(
            self.store.owned(kind, *key) for kind in (SELDON_MODEL, SELDON_DEPLOYMENT, DEPLOYMENT)
        )
        return not serves and LOADED not in self.build_conditions(body)

    def start(self, is_leading: Callable[[], bool], stop: threading.Event) -> None:
        """Start one sync thread per namespace. The threads run until `stop` is set."""
        for namespace in set(self.namespaces):
            arguments = namespace, is_leading, stop
            threading.Thread(target=self._run, args=arguments, name="gateway", daemon=True).start()

    def _run(self, namespace: str, is_leading: Callable[[], bool], stop: threading.Event) -> None:
        delivery, required = Delivery(self.cluster, namespace), self.require_access
        while not stop.is_set():
            reader = HostReader(
                self.cluster,
                self.store,
                namespace,
                require_access=required,
                has_seldon=self.has_seldon,
                routes=self.loaded,
            )
            sync, synced_at = (
                GatewaySync(reader, delivery, require_access=required, has_ipv6=self.has_ipv6),
                time.monotonic(),
            )
            self._reports.pop(namespace, None)
            self._users.pop(namespace, None)
            self._previews.pop(namespace, None)
            self.loaded.forget(namespace)
            watch = UserWatch(delivery.find_named_rollouts)
            while not stop.wait(PASS_SECONDS) and is_leading():
                synced_at = self._step(sync, watch, namespace, synced_at)

    def _step(self, sync: GatewaySync, watch: UserWatch, namespace: str, synced_at: float) -> float:
        """Run one sync pass, and return the time of the last success or reported failure."""
        listed, now = self.store.all(MODEL_DEPLOYMENT), time.monotonic()
        bodies = {name_of(one): one for one in listed if namespace_of(one) == namespace}
        previewing = [name for name, one in bodies.items() if "preview" in status_of(one)]
        try:
            conditions = sync.step(bodies, now)
            self._report_routes(namespace, sync.serials, sync.error)
            self._report_users(namespace, watch.step(bodies, now))
            self._previews[namespace] = {name: sync.observe_preview(name) for name in previewing}
        except Exception as failed:  # noqa: BLE001 - if this thread ended, no token could be revoked
            if now - synced_at < GRACE_SECONDS:
                return synced_at
            error = f"the gateway cannot be updated: {failed}"
            _log.warning("%s: %s", namespace, error, exc_info=not isinstance(failed, ClusterError))
            conditions = {name: self._build_unconfirmed(one, error) for name, one in bodies.items()}
            self._previews[namespace] = dict.fromkeys(previewing, PreviewRoute(problem=error))
            self._report_routes(namespace, sync.serials, error)
        reports = {name: (select_fields(bodies[name]), one) for name, one in conditions.items()}
        before, self._reports[namespace] = self._reports.get(namespace, {}), reports
        for name, report in reports.items():
            if before.get(name) != report:
                self.notify((namespace, name))
        return now

    def _report_routes(self, namespace: str, serials: Mapping[str, str], error: str) -> None:
        for name in self.loaded.report(namespace, serials, error):
            self.notify((namespace, name))

    def _report_users(self, namespace: str, found: Mapping[str, Condition]) -> None:
        before, self._users[namespace] = self._users.get(namespace, {}), found
        for name in before.keys() | found.keys():
            if before.get(name) != found.get(name):
                self.notify((namespace, name))

    def _find_obstacle(self, body: Object) -> str:
        if not passes_gateway(body):
            return (
                "requests to Seldon Core 1 do not pass through the Sluice gateway; protect them at"
                " the ingress, and set `access: {anonymous: true}`"
            )
        if namespace_of(body) not in self.namespaces:
            return (
                f"the operator manages no gateway in namespace {namespace_of(body)}; add it to"
                " `gateway.namespaces` in the operator's chart"
            )
        return ""

    def _build_unconfirmed(self, body: Object, error: str) -> tuple[Condition, ...]:
        has_access = self.require_access or "access" in select_fields(body)
        return build_unconfirmed(error, has_access=has_access)
