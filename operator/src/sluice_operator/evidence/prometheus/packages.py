"""Reads which packages the servers of a cluster have loaded, as a URI can be overwritten."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Any

from sluice_core.types import DesiredTraffic, ServingStatus

from sluice_operator.evidence.prometheus.client import PrometheusClient
from sluice_operator.evidence.prometheus.metric_names import LOADED_PACKAGES
from sluice_operator.evidence.prometheus.response import PrometheusError
from sluice_operator.rollout.interfaces import ServingEngine

REFRESH_SECONDS = 5
_ROLES = ("stable", "candidate", "previous", "standby")
Digests = Mapping[str, set[str]]
"""The digests that the running servers of each revision report."""


def read_digests(api: PrometheusClient, labels: Mapping[str, str]) -> Digests:
    """Return the loaded packages of all revisions, or none if Prometheus is unavailable."""
    return _query(api, LOADED_PACKAGES.selector((), labels), api.monotonic() // REFRESH_SECONDS)


@lru_cache(maxsize=256)
def _query(api: PrometheusClient, selector: str, _period: float) -> Digests:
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
