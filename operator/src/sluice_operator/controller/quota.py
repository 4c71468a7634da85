"""Detects when a ResourceQuota prevents the creation of a revision's Pods.

Neither Seldon nor a StatefulSet reports this. The API server's error appears only in a
`FailedCreate` event of the Pods' controller, so these events are read while Pods are missing.
"""

import logging
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass

from sluice_core.types import DesiredTraffic, ServingStatus
from sluice_kube.errors import ClusterError
from sluice_kube.resources import SELDON_DEPLOYMENT, STATEFUL_SET, Object, name_of, status_of

from sluice_operator.backend.seldon.v1_workloads import CONTAINER, SHADOW, workload_names
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.rollout.interfaces import ServingEngine, add_quota_refusal, find_quota_refusal

FAILED_CREATE = "reason=FailedCreate"
"""Field selector of the events."""
MAX_AGE_SECONDS = 5.0
"""How long the events of a namespace are cached for all of its deployments."""

_log = logging.getLogger(__name__)


class QuotaRefusals:
    """A cache of the latest Pod quota errors, by namespace."""

    def __init__(
        self,
        list_events: Callable[[str], Iterable[Object]],
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._list_events, self._clock = list_events, clock
        self._read: dict[str, tuple[float, Mapping[str, str]]] = {}

    def read(self, namespace: str) -> Mapping[str, str]:
        """Return quota errors by StatefulSet UID or Deployment name. Empty without permission."""
        known = self._read.get(namespace)
        if known is None or self._clock() - known[0] >= MAX_AGE_SECONDS:
            refusals = known[1] if known else {}
            self._read[namespace] = self._clock(), refusals  # avoids duplicate requests
            try:
                refusals = dict(_parse_events(self._list_events(namespace)))
            except ClusterError as error:
                _log.debug("Cannot check the resource quotas of namespace %s: %s", namespace, error)
            known = self._read[namespace] = self._clock(), refusals
        return known[1]


@dataclass(frozen=True, slots=True, kw_only=True)
class QuotaAwareEngine:
    """A `ServingEngine` that adds quota errors to the status of another engine."""

    engine: ServingEngine
    store: ObjectCache
    refusals: QuotaRefusals
    namespace: str

    def observe(self, name: str) -> ServingStatus:
        """See `ServingEngine.observe`."""
        serving = self.engine.observe(name)
        for revision, creator in self._find_missing_pods(name, serving):
            if refusal := self.refusals.read(self.namespace).get(creator):
                said = f"a Pod of {revision} cannot be created: {refusal}"
                serving = add_quota_refusal(serving, revision, said)
        return serving

    def route(self, name: str, routing: DesiredTraffic) -> None:
        """See `ServingEngine.route`."""
        self.engine.route(name, routing)

    def _find_missing_pods(self, name: str, serving: ServingStatus) -> Iterator[tuple[str, str]]:
        """Yield the revision and controller of missing Pods.

        An event outlives its cause, so it is ignored once the Pods exist.
        """
        for body in self.store.owned(STATEFUL_SET, self.namespace, name):
            if status_of(body).get("replicas", 0) < body["spec"].get("replicas", 1):
                yield name_of(body), body["metadata"]["uid"]
        for body in self.store.owned(SELDON_DEPLOYMENT, self.namespace, name):
            counts = status_of(body).get("deploymentStatus") or {}
            for revision, workload in _list_workloads(name, serving.waiting):
                found = counts.get(workload) or {}
                if found.get("replicas", 0) <= found.get("availableReplicas", 0):
                    yield revision, workload


def _list_workloads(name: str, revisions: Iterable[str]) -> Iterator[tuple[str, str]]:
    """Yield each revision with every name that Seldon Core 1 may have given its Deployment."""
    for revision in revisions:
        for pods in (CONTAINER, SHADOW):
            yield from ((revision, one) for one in workload_names(name, revision, pods))


def _parse_events(events: Iterable[Object]) -> Iterator[tuple[str, str]]:
    """Yield the controller and quota error of each event, oldest first."""
    for event in sorted(events, key=lambda one: one.get("deprecatedLastTimestamp") or ""):
        refusal, creator = find_quota_refusal(event.get("note", "")), event.get("regarding") or {}
        if refusal and creator.get("kind") == STATEFUL_SET.kind:
            yield creator.get("uid", ""), refusal
        elif refusal and creator.get("kind") == "ReplicaSet":
            yield creator.get("name", "").rpartition("-")[0], refusal
