"""Reads what model servers and relays publish about themselves as metrics.

Model interfaces, loaded packages and the failures of relays are read from Prometheus, which scrapes
every server. The operator may have no access to the bucket of a package, and needs no connection to
a Pod. Loaded packages are checked because a URI can be overwritten.
"""

import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from datetime import datetime
from functools import lru_cache
from math import isfinite
from typing import Any

from sluice_core.types import DesiredTraffic, ServingStatus

from sluice_operator.evidence.comparison import UnknownInterface
from sluice_operator.evidence.prometheus.client import PrometheusClient
from sluice_operator.evidence.prometheus.counters import STALE_MS, Labels
from sluice_operator.evidence.prometheus.queries import (
    LOADED_PACKAGES,
    MODEL_INTERFACE,
    MetricFamily,
)
from sluice_operator.evidence.prometheus.response import PrometheusError
from sluice_operator.rollout.interfaces import ServingEngine
from sluice_operator.rollout.model_interface import ModelInterface

PENDING_SECONDS = STALE_MS / 1000
"""How long the first scrape of a new server may take."""
PENDING_RETRY_SECONDS, RETRY_SECONDS = 2.0, 60.0
IDLE_SECONDS = 600.0
"""An entry that was not used for this long is dropped."""

PACKAGES_REFRESH_SECONDS = 5
_ROLES = ("stable", "candidate", "previous", "standby")
Digests = Mapping[str, set[str]]
"""The digests that the running servers of each revision report."""

RELAYS_REFRESH_SECONDS = 2


@dataclass(slots=True, kw_only=True)
class _Entry:
    found: ModelInterface | UnknownInterface
    first_used: float
    last_used: float
    due: float = 0.0


class InterfaceCache:
    """A thread-safe cache of the interfaces of the revisions being compared."""

    def __init__(self, api: PrometheusClient) -> None:
        self._api = api
        self._entries: dict[str, _Entry] = {}
        self._lock = threading.Lock()

    def read(self, revision: str, labels: Mapping[str, str]) -> ModelInterface | UnknownInterface:
        """Return the interface of a revision, or why it is unknown."""
        selector, now = MODEL_INTERFACE.selector((revision,), labels), self._api.monotonic()
        entry = self._find_entry(selector, now)
        if isinstance(entry.found, ModelInterface) or now < entry.due:
            return entry.found
        is_pending = now - entry.first_used < PENDING_SECONDS
        try:
            found = parse_interface(self._api.last(selector, self._api.now()))
        except PrometheusError as error:
            entry.found = UnknownInterface(str(error), is_pending, is_unreachable=True)
            return entry.found
        entry.due = now + (PENDING_RETRY_SECONDS if is_pending else RETRY_SECONDS)
        entry.found = found or UnknownInterface(
            f"Prometheus has no {MODEL_INTERFACE.metric} for {revision}; the revision needs a"
            " Sluice package and a current Sluice runtime that Prometheus scrapes",
            is_pending,
        )
        return entry.found

    def _find_entry(self, selector: str, now: float) -> _Entry:
        with self._lock:
            if selector not in self._entries:
                recent = self._entries.items()
                self._entries = {k: one for k, one in recent if now - one.last_used < IDLE_SECONDS}
                unknown = UnknownInterface("not read yet")
                self._entries[selector] = _Entry(found=unknown, first_used=now, last_used=now)
            self._entries[selector].last_used = now
            return self._entries[selector]


def parse_interface(series: Mapping[Labels, float]) -> ModelInterface | None:
    """Join the parts that were published last. Return None if they are incomplete or invalid."""
    newest = max(series.values(), default=None)
    found = [dict(labels) for labels, loaded_at in series.items() if loaded_at == newest]
    try:
        parts = {int(labels["part"]): labels["json"] for labels in found}
        return ModelInterface.model_validate_json("".join(parts[n] for n in range(len(parts))))
    except (KeyError, ValueError):
        return None


def read_digests(api: PrometheusClient, labels: Mapping[str, str]) -> Digests:
    """Return the loaded packages of all revisions, or none if Prometheus is unavailable."""
    return _query_packages(
        api, LOADED_PACKAGES.selector((), labels), api.monotonic() // PACKAGES_REFRESH_SECONDS
    )


@lru_cache(maxsize=256)
def _query_packages(api: PrometheusClient, selector: str, _period: float) -> Digests:
    found: dict[str, set[str]] = {}
    try:
        series = api.current(f"group by (revision, digest) ({selector} > 0)")
    except PrometheusError:  # the condition is then Unknown
        return found
    for labels in map(dict, series):
        found.setdefault(labels.get("revision", ""), set()).add(labels.get("digest", ""))
    return found


@dataclass(frozen=True, slots=True, kw_only=True)
class PackageAwareEngine:
    """A `ServingEngine` that adds an identity for each package without `spec.model.digest`."""

    engine: ServingEngine
    status: Mapping[str, Any]
    """The stored status of the deployment."""
    read: Callable[[], Digests]

    def observe(self, name: str) -> ServingStatus:
        """See `ServingEngine.observe`. One replica with another package changes the identity."""
        serving = self.engine.observe(name)
        known = dict(
            one.partition("#")[0].partition("=")[::2] for one in self.status.get("identities", ())
        )
        identities = dict(serving.identities)
        for revision in serving.ready.intersection(self._list_unpinned()):
            loaded = self.read().get(revision, set())
            if digest := min(loaded - {known.get(revision)} or loaded, default=""):
                identities[revision] = f"{digest}#"
        return replace(serving, identities=identities)

    def route(self, name: str, routing: DesiredTraffic) -> None:
        """See `ServingEngine.route`."""
        self.engine.route(name, routing)

    def _list_unpinned(self) -> list[str]:
        revisions = filter(None, map(self.status.get, _ROLES))
        return [one["name"] for one in revisions if not (one.get("digest") or one.get("server"))]


def read_cause(
    api: PrometheusClient, labels: Mapping[str, str], metric: str, revision: str, since: datetime
) -> str:
    """Return the latest cause that a revision's relays have reported since a time, or ""."""
    selector = MetricFamily(metric=metric, revision="revision").selector((revision,), labels)
    series = _query_relays(api, selector, api.monotonic() // RELAYS_REFRESH_SECONDS)
    at, newest = max(((at, one) for one, at in series.items()), default=(0, ()))
    return dict(newest).get("cause", "") if at >= since.timestamp() else ""


@lru_cache(maxsize=256)
def _query_relays(api: PrometheusClient, selector: str, _period: float) -> Mapping[Labels, float]:
    try:
        return api.last(selector, api.now(), isfinite)
    except PrometheusError:  # the status then has no cause
        return {}
