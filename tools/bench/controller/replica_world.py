"""Simulate the ReplicaSet controller, so that ReplicaSets are available soon after creation.

No Pods exist, because the compared controller reads only the status of its ReplicaSets.
"""

import threading
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from rest import client_of
from sluice_kube.client import ClientOptions, KubernetesClient
from sluice_kube.errors import ClusterError
from sluice_kube.interface import KubernetesApi
from sluice_kube.login import login
from sluice_kube.resources import Kind, name_of, namespace_of
from sluice_operator.controller.workqueue import Key, WorkQueue
from sluice_operator.kube.cache import ObjectCache
from watcher import Watcher

REPLICA_SET = Kind(group="apps", version="v1", kind="ReplicaSet", plural="replicasets")
AVAILABLE_SECONDS = 0.5
THREADS = 2


@dataclass
class Painter:
    """Writes the status that the ReplicaSet controller and the kubelet would produce."""

    cluster: KubernetesApi
    store: ObjectCache = field(default_factory=ObjectCache)
    queue: WorkQueue = field(default_factory=WorkQueue)

    def hear(self, kind: Kind, what: str, body: dict[str, Any], at: float) -> None:
        """Handle a watch event."""
        if what == "DELETED":
            self.store.remove(kind, body)
        elif self.store.put(kind, body):
            new = not (body.get("status") or {}).get("observedGeneration")
            self.queue.add((namespace_of(body), name_of(body)), AVAILABLE_SECONDS if new else 0.0)

    def work(self) -> None:
        """Update statuses until the process exits."""
        while (key := self.queue.take()) is not None:
            self._paint(key)
            self.queue.done(key)

    def _paint(self, key: Key) -> None:
        body = self.store.get(REPLICA_SET, *key)
        if body is None:
            return
        status = status_of(body)
        if {**(body.get("status") or {}), **status} == (body.get("status") or {}):
            return
        try:
            written = self.cluster.replace_status(REPLICA_SET, {**body, "status": status})
        except ClusterError:
            return  # the watch will deliver the newer version
        self.store.put(REPLICA_SET, written)


def status_of(body: Any) -> dict[str, Any]:
    """Return a status in which all desired replicas are available."""
    wanted = body["spec"].get("replicas", 1)
    counts = dict.fromkeys(("replicas", "fullyLabeledReplicas", "readyReplicas"), wanted)
    generation = body["metadata"]["generation"]
    if not wanted:
        return {"replicas": 0, "observedGeneration": generation}
    return {**counts, "availableReplicas": wanted, "observedGeneration": generation}


def serve(kubeconfig: str) -> None:
    """Serve until killed."""
    painter = Painter(
        cluster=KubernetesClient(login(Path(kubeconfig)), ClientOptions(user_agent="painter"))
    )
    for number in range(THREADS):
        threading.Thread(target=painter.work, name=f"paint-{number}", daemon=True).start()
    watcher = Watcher(client_of(Path(kubeconfig)), REPLICA_SET, painter.hear)
    while watcher.broken is None:
        time.sleep(0.5)
    raise watcher.broken
