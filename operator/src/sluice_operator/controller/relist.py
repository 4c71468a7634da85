"""Lists objects again after a broken watch, which does not report what was deleted meanwhile."""

import logging
import threading
from dataclasses import dataclass, field

from sluice_base.backoff import compute_backoff
from sluice_kube.errors import ClusterError, retry_after
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import Kind

from sluice_operator.controller.event_handler import EventHandler

FIRST_RETRY_SECONDS, LONGEST_RETRY_SECONDS = 2.0, 60.0

_log = logging.getLogger(__name__)
Scope = tuple[Kind, str]
"""The kind and namespace to list. An empty namespace means all namespaces."""


@dataclass(slots=True)
class Relister:
    """Lists a kind again whenever the watch had to relist it."""

    event_handler: EventHandler
    cluster: KubernetesApi
    _due: dict[Scope, None] = field(default_factory=dict)
    _news: threading.Event = field(default_factory=threading.Event)
    _failures: int = 0
    """The number of consecutive failures."""

    def ask(self, kind: Kind, namespace: str) -> None:
        """Schedule a kind to be listed."""
        self._due[kind, namespace] = None
        self._news.set()

    def run(self, stop: threading.Event) -> None:
        """Process scheduled lists until `stop` is set. Call `close` to wake the thread."""
        while not stop.is_set():
            self._news.wait()
            self._news.clear()
            while self._due and not stop.is_set():
                if wait := self.step():
                    stop.wait(wait)

    def close(self) -> None:
        """Wake the thread that is in `run`."""
        self._news.set()

    def step(self) -> float:
        """Run one scheduled list, if any, and return the seconds to wait before the next."""
        scope = next(iter(tuple(self._due)), None)
        if scope is None:
            return 0.0
        del self._due[scope]
        try:
            self.event_handler.read(self.cluster, *scope)
        except ClusterError as error:
            self._due[scope] = None
            _log.warning("Cannot list %s, will retry: %s", scope[0].plural, error)
            self._failures += 1
            wait = compute_backoff(
                self._failures, first=FIRST_RETRY_SECONDS, longest=LONGEST_RETRY_SECONDS
            )
            return max(retry_after(error), wait)
        self._failures = 0
        return 0.0
