"""Watches the objects of the Kubernetes backend.

kopf watches every kind in the same namespaces. These kinds include Pods and ConfigMaps, which the
operator may read only in the namespaces that have the backend.
"""

import logging
import threading
from dataclasses import dataclass
from itertools import product

from sluice_base.backoff import compute_backoff
from sluice_kube.client import KubernetesClient
from sluice_kube.errors import ForbiddenError
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import Kind, format_selector

from sluice_operator.backend.kubernetes.routes import CACHED_KINDS
from sluice_operator.backend.objects import SERVER_LABEL
from sluice_operator.controller.event_handler import EventHandler
from sluice_operator.controller.monitor_states import WATCH_SECONDS

SELECTOR = format_selector(SERVER_LABEL)

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class ServerWatch:
    """Passes the objects to the cache and the work queue."""

    handler: EventHandler
    namespaces: tuple[str, ...]

    def list_all(self, cluster: KubernetesApi) -> None:
        """Fill the cache. Without it, a new leader would remove all routes from the gateway.

        Raises:
            ClusterError: A list request failed.
        """
        for kind, namespace in product(CACHED_KINDS, self.namespaces):
            try:
                self._list(cluster, kind, namespace)
            except ForbiddenError as error:  # the other namespaces still need a leader
                self.handler.report_problem(kind, namespace, str(error))

    def start(self, client: KubernetesClient, stop: threading.Event) -> None:
        """Start a thread for each kind and namespace. The client's timeout must outlast a watch."""
        for scope in product(CACHED_KINDS, self.namespaces):
            threading.Thread(
                target=self._run, args=(client, *scope, stop), name="servers", daemon=True
            ).start()

    def _list(self, cluster: KubernetesApi, kind: Kind, namespace: str) -> int:
        listing = cluster.list(kind, namespace, selector=SELECTOR)
        self.handler.resync(kind, namespace, listing)
        return listing.version

    def _watch(self, client: KubernetesClient, kind: Kind, namespace: str) -> None:
        since = self._list(client, kind, namespace)
        for event, body in client.watch(
            kind, namespace, since, seconds=WATCH_SECONDS, selector=SELECTOR
        ):
            if event == "ERROR":
                return
            self.handler(kind, event, body)

    def _run(
        self, client: KubernetesClient, kind: Kind, namespace: str, stop: threading.Event
    ) -> None:
        failures = 0
        while not stop.wait(compute_backoff(failures + 1, first=0.25, longest=10)):
            try:
                self._watch(client, kind, namespace)
                failures = 0
            except Exception as error:  # noqa: BLE001 - a new watch may succeed
                _log.warning("Cannot watch the %s of %s: %s", kind.plural, namespace, error)
                failures += 1
