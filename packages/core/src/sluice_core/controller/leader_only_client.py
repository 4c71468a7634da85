"""A Kubernetes client that rejects writes unless this replica is the leader."""

from collections.abc import Callable, Iterable

from sluice_kube.errors import ClusterError
from sluice_kube.interface import KubernetesApi, ObjectList
from sluice_kube.resources import Kind, Object


class NotLeaderError(ClusterError):
    """Another replica is the leader, or this replica's lease was not renewed in time."""


class LeaderOnlyClient:
    """A `KubernetesApi` whose writes require the lease.

    The lease may expire between the check and the write. The resourceVersion in each write protects
    against that race.
    """

    def __init__(self, cluster: KubernetesApi, is_leading: Callable[[], bool]) -> None:
        self._cluster = cluster
        self._is_leading = is_leading

    def get(self, kind: Kind, namespace: str, name: str) -> Object | None:
        """See `KubernetesApi.get`."""
        return self._cluster.get(kind, namespace, name)

    def list(self, kind: Kind, namespace: str = "", *, selector: str = "") -> ObjectList:
        """See `KubernetesApi.list`."""
        return self._cluster.list(kind, namespace, selector=selector)

    def create(self, kind: Kind, body: Object) -> Object:
        """See `KubernetesApi.create`."""
        self._require_leadership()
        return self._cluster.create(kind, body)

    def apply(self, kind: Kind, body: Object) -> Object:
        """See `KubernetesApi.apply`."""
        self._require_leadership()
        return self._cluster.apply(kind, body)

    def replace_status(self, kind: Kind, body: Object) -> Object:
        """See `KubernetesApi.replace_status`."""
        self._require_leadership()
        return self._cluster.replace_status(kind, body)

    def replace(self, kind: Kind, body: Object) -> Object:
        """See `KubernetesApi.replace`."""
        self._require_leadership()
        return self._cluster.replace(kind, body)

    def set_finalizers(self, kind: Kind, body: Object, finalizers: Iterable[str]) -> Object:
        """See `KubernetesApi.set_finalizers`."""
        self._require_leadership()
        return self._cluster.set_finalizers(kind, body, finalizers)

    def delete(
        self, kind: Kind, namespace: str, name: str, *, uid: str = "", resource_version: str = ""
    ) -> None:
        """See `KubernetesApi.delete`."""
        self._require_leadership()
        self._cluster.delete(kind, namespace, name, uid=uid, resource_version=resource_version)

    def allowed(self, verb: str, kind: Kind, namespace: str = "", subresource: str = "") -> bool:
        """See `KubernetesApi.allowed`."""
        return self._cluster.allowed(verb, kind, namespace, subresource)

    def _require_leadership(self) -> None:
        if not self._is_leading():
            raise NotLeaderError("this operator replica is not the leader; nothing was written")
