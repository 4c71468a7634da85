"""Caches watched objects and enqueues the deployments that they affect."""

import logging
import threading
from collections.abc import Iterable
from dataclasses import dataclass, field

from sluice_base.backoff import compute_backoff
from sluice_core.controller.metadata import is_restoring
from sluice_kube.errors import ClusterError, ForbiddenError, KindNotInstalledError, retry_after
from sluice_kube.interface import KubernetesApi, ObjectList
from sluice_kube.resources import (
    AUTOSCALER,
    CLUSTER_GATE_TEMPLATE,
    CRD,
    DEPLOYMENT_LABEL,
    GATE_TEMPLATE,
    GOVERNANCE_POLICY,
    MODEL_APPROVAL,
    MODEL_ATTESTATION,
    MODEL_DEPLOYMENT,
    ROLLOUT_ACTION,
    SELDON_SERVER,
    VIRTUAL_SERVICE,
    Kind,
    Object,
    labels_of,
    name_of,
    namespace_of,
)

from sluice_operator.backend.autoscaler import read_deployment
from sluice_operator.backend.seldon.server_capacity import read_size
from sluice_operator.controller.desired_spec import uses_template
from sluice_operator.controller.governance_objects import GOVERNANCE_KINDS, get_target
from sluice_operator.controller.pending_actions import PendingActions
from sluice_operator.controller.workqueue import Key, WorkQueue
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.kube.rbac import POD_TEMPLATE

FIRST_RETRY_SECONDS, LONGEST_RETRY_SECONDS = 2.0, 60.0

_log = logging.getLogger(__name__)
Scope = tuple[Kind, str]
"""The kind and namespace to list. An empty namespace means all namespaces."""


@dataclass(frozen=True, slots=True)
class EventHandler:
    """Passes watch events to the cache and the work queue."""

    store: ObjectCache
    pending_actions: PendingActions
    queue: WorkQueue

    def __call__(self, kind: Kind, event: str, body: Object) -> None:
        """Cache a watch event, and enqueue the affected deployments if anything changed."""
        gone = event == "DELETED" or is_restoring(body)
        if kind == ROLLOUT_ACTION:
            self.queue.add(
                self.pending_actions.drop(body) if gone else self.pending_actions.put(body)
            )
            return
        before = self.store.get(kind, namespace_of(body), name_of(body))
        news = self.store.remove(kind, body) if gone else self.store.put(kind, body)
        for key in self._affected_deployments(kind, body) if news else ():
            self.queue.add(key)
        if kind == SELDON_SERVER and (
            gone or before is None or read_size(before) != read_size(body)
        ):
            for key in self._neighbours(body):
                self.queue.add(key)

    def _affected_deployments(self, kind: Kind, body: Object) -> Iterable[Key]:
        """Return the object's owner, or all deployments that depend on it."""
        if kind in {GATE_TEMPLATE, CLUSTER_GATE_TEMPLATE}:
            return tuple(
                (namespace_of(one), name_of(one))
                for one in self.store.all(MODEL_DEPLOYMENT)
                if uses_template(one, kind, body)
            )
        if kind == GOVERNANCE_POLICY:
            return self.deployments()
        if kind in {MODEL_ATTESTATION, POD_TEMPLATE}:
            return self._neighbours(body)
        if kind == MODEL_APPROVAL:
            return ((namespace_of(body), get_target(body)),)
        owner = owner_key(kind, body)
        return () if owner is None else (owner,)

    def _neighbours(self, body: Object) -> Iterable[Key]:
        """Return the deployments in the namespace of an object."""
        return tuple(key for key in self.deployments() if key[0] == namespace_of(body))

    def initial_list(
        self, cluster: KubernetesApi, kinds: tuple[Kind, ...], namespaces: tuple[str, ...]
    ) -> None:
        """List all watched objects. A replica must do this before it can lead.

        Raises:
            ClusterError: A list request failed. A replica must not lead with partial data.
        """
        for kind in kinds:
            for namespace in (namespaces if kind.namespaced else ()) or ("",):
                self.read(cluster, kind, namespace)

    def deployments(self) -> tuple[Key, ...]:
        """Return the key of every cached deployment."""
        bodies = self.store.all(MODEL_DEPLOYMENT)
        return tuple((namespace_of(body), name_of(body)) for body in bodies)

    def read(self, cluster: KubernetesApi, kind: Kind, namespace: str) -> None:
        """List one kind and update the cache, including deletions.

        Raises:
            ClusterError: The list request failed.
        """
        try:
            listing = cluster.list(kind, namespace)
        except KindNotInstalledError:
            self.report_problem(kind, namespace, "")
            return  # an engine that is not installed has no objects, and is reported when used
        except ForbiddenError as error:
            if kind not in GOVERNANCE_KINDS:
                raise
            # The operator must still lead, or nothing could be rolled back.
            if self.store.find_problem(kind, namespace) or _is_installed(cluster, kind):
                self.report_problem(kind, namespace, str(error))
            return
        self.resync(kind, namespace, listing)

    def resync(self, kind: Kind, namespace: str, listing: ObjectList) -> None:
        """Update the cache from a list, and enqueue the affected deployments."""
        if kind == ROLLOUT_ACTION:
            concerned = self.pending_actions.replace_all(namespace, listing)
        else:
            released = (body for body in listing if not is_restoring(body))
            changed = self.store.resync(
                kind, namespace, ObjectList(released, version=listing.version)
            )
            concerned = tuple(
                key for body in changed for key in self._affected_deployments(kind, body)
            )
        self.report_problem(kind, namespace, "")
        for key in dict.fromkeys(concerned):
            self.queue.add(key)

    def report_problem(self, kind: Kind, namespace: str, problem: str) -> None:
        """Record why a kind is unreadable, or "" if it is readable."""
        if self.store.set_problem(kind, namespace, problem):
            for key in self.deployments():
                self.queue.add(key)


def _is_installed(cluster: KubernetesApi, kind: Kind) -> bool:
    """Return whether the CRD exists. The API server checks permissions before it checks that."""
    return f"{kind.plural}.{kind.group}" in map(name_of, cluster.list(CRD))


def owner_key(kind: Kind, body: Object) -> Key | None:
    """Return the deployment that an object belongs to, or None for an unmanaged object."""
    if kind == MODEL_DEPLOYMENT:
        return namespace_of(body), name_of(body)
    if kind == VIRTUAL_SERVICE:  # Seldon gives it the name of its SeldonDeployment, and no label
        return namespace_of(body), name_of(body)
    owner = labels_of(body).get(DEPLOYMENT_LABEL)
    if kind == AUTOSCALER:
        owner = read_deployment(body)
    return (namespace_of(body), owner) if owner else None


@dataclass(slots=True)
class Relister:
    """Lists a kind again whenever the watch had to relist it.

    A broken watch does not report what was deleted meanwhile.
    """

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
