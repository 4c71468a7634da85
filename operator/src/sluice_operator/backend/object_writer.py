"""Writes a backend's objects with optimistic concurrency.

An existing object is replaced or deleted only at its cached version, so a decision based on an
older copy causes a conflict. Each response is cached immediately, so no thread decides on a copy
older than its own write.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from datetime import datetime

from sluice_kube.errors import (
    AlreadyExistsError,
    ClusterError,
    ConflictError,
    InvalidError,
    KindNotInstalledError,
    NotFoundError,
    SluiceError,
    UnavailableError,
)
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import DEPLOYMENT_LABEL, Kind, Object, name_of

from sluice_operator.backend.interface import NameTakenError
from sluice_operator.backend.objects import (
    UNUSED_ANNOTATION,
    DesiredObject,
    Removal,
    is_ours,
    is_terminating,
    new_object,
    patched_object,
)
from sluice_operator.backend.observed import Objects
from sluice_operator.backend.target import DeploymentTarget
from sluice_operator.kube.cache import ObjectCache

Write = Callable[[], None]
NOT_MANAGED = f"!{DEPLOYMENT_LABEL}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Product:
    """What error messages say about the software that acts on the objects."""

    product: str
    controllers: str
    alternative: str
    """What to do instead of installing it."""


class ObjectWriter:
    """Writes the objects of one deployment."""

    def __init__(
        self,
        target: DeploymentTarget,
        product: Product,
        cluster: KubernetesApi,
        store: ObjectCache,
    ) -> None:
        self._target = target
        self._product = product
        self._cluster = cluster
        self._store = store

    def write(self, desired: DesiredObject, present: Object | None) -> bool:
        """Create or update one object from `present`. Return False if it was already up to date.

        Raises:
            NameTakenError: An unmanaged object has the name.
            ClusterError: The write failed. After a conflict, the cache has the newest copy.
        """
        if present is None:
            self._require_name_free(desired)
            self._write_or_refresh(desired.kind, desired.name, lambda: self._create(desired))
            return True
        if is_terminating(present):
            raise ConflictError(
                f"{self._format_name(desired.kind, desired.name)} is still being deleted; if this"
                f" persists, check that {self._product.controllers} are running",
                code="ObjectBeingDeleted",
            )
        body = patched_object(present, desired, self._target)
        if body is None:
            return False
        self._write_or_refresh(
            desired.kind, desired.name, lambda: self._replace(desired.kind, body)
        )
        return True

    def unmanaged_objects(self, kind: Kind) -> tuple[Object, ...]:
        """List the namespace's unmanaged objects from the API server.

        Raises:
            ClusterError: The list request failed.
        """
        found: list[Object] = []
        namespace = self._target.namespace
        self._write_or_refresh(
            kind,
            "",
            lambda: found.extend(self._cluster.list(kind, namespace, selector=NOT_MANAGED)),
        )
        return tuple(found)

    def remove(self, removal: Removal, now: datetime) -> None:
        """Mark an object as unused, delete a marked one, or release a deleted Server.

        Raises:
            ClusterError: The write failed. After a conflict, the cache has the newest copy.
        """
        kind, body = removal.kind, removal.body
        if is_terminating(body):
            self._write_or_refresh(kind, name_of(body), lambda: self._release(removal))
            return
        if removal.marked:
            self._write_or_refresh(kind, name_of(body), lambda: self._delete(kind, body))
            return
        metadata = body["metadata"]
        marks = {**(metadata.get("annotations") or {}), UNUSED_ANNOTATION: now.isoformat()}
        marked = {**body, "metadata": {**metadata, "annotations": marks}}
        self._write_or_refresh(kind, name_of(body), lambda: self._replace(kind, marked))

    def _create(self, desired: DesiredObject) -> None:
        like, namespace = None, self._target.namespace
        if desired.template is not None:
            like = self._cluster.get(desired.kind, namespace, desired.template.name)
        created = self._cluster.create(desired.kind, new_object(desired, self._target, like))
        self._store.put(desired.kind, created)

    def _replace(self, kind: Kind, body: Object) -> None:
        self._store.put(kind, self._cluster.replace(kind, body))

    def _delete(self, kind: Kind, body: Object) -> None:
        metadata = body["metadata"]
        self._cluster.delete(
            kind,
            self._target.namespace,
            name_of(body),
            uid=metadata["uid"],
            resource_version=metadata["resourceVersion"],
        )
        self._refresh(kind, name_of(body))

    def _release(self, removal: Removal) -> None:
        kind, body = removal.kind, removal.body
        kept = [one for one in body["metadata"]["finalizers"] if one != removal.finalizer]
        self._cluster.set_finalizers(kind, body, kept)
        self._refresh(kind, name_of(body))

    def _refresh(self, kind: Kind, name: str) -> None:
        """Update an outdated cache entry from the API server.

        Unmanaged objects are not cached, because no watch would report their deletion.

        Raises:
            NameTakenError: The object is not managed for this deployment.
        """
        held = self._store.get(kind, self._target.namespace, name)
        newest = self._cluster.get(kind, self._target.namespace, name)
        if newest is None:
            if held is not None:
                self._store.remove(kind, held)
            return
        self._require_owned(kind, newest)
        self._store.put(kind, newest)

    def _write_or_refresh(self, kind: Kind, name: str, write: Write) -> None:
        try:
            write()
        except (ConflictError, AlreadyExistsError, NotFoundError) as error:
            self._refresh(kind, name)
            raise ConflictError(f"{self._format_name(kind, name)}: {error}") from error
        except KindNotInstalledError as error:
            raise KindNotInstalledError(self._not_installed(kind)) from error
        except InvalidError as error:
            raise InvalidError(
                f"the API server rejected {self._format_name(kind, name)}: {error}", code=error.code
            ) from error
        except ClusterError as error:
            error.problem = f"{self._format_name(kind, name)}: {error.problem}"
            error.args = (f"{self._format_name(kind, name)}: {error}", *error.args[1:])
            raise

    def _require_name_free(self, desired: DesiredObject) -> None:
        """Fail early if the object to create is known to exist.

        Raises:
            NameTakenError: The object is not managed for this deployment.
            ConflictError: The object is managed and was created in the meantime.
        """
        kind, name = desired.kind, desired.name
        held = self._store.get(kind, self._target.namespace, name)
        if held is not None and not is_ours(held, self._target.deployment):
            self._refresh(kind, name)  # unmanaged objects are listed, but not watched
            held = self._store.get(kind, self._target.namespace, name)
        if held is not None:
            raise ConflictError(
                f"{self._format_name(kind, name)} was created concurrently; retrying"
            )

    def _require_owned(self, kind: Kind, present: Object) -> None:
        """Require that Sluice manages the object for this deployment.

        Raises:
            NameTakenError: It does not.
        """
        if not is_ours(present, self._target.deployment):
            raise NameTakenError(
                f"name is taken: {self._format_name(kind, name_of(present))} exists but does not"
                f" belong to ModelDeployment {self._target.deployment}; delete it, or rename the"
                " ModelDeployment"
            )

    def _format_name(self, kind: Kind, name: str) -> str:
        return f"{kind.kind} {self._target.namespace}/{name}".removesuffix("/")

    def _not_installed(self, kind: Kind) -> str:
        return (
            f"{self._product.product} is not installed: the cluster has no kind {kind.kind} in"
            f" {kind.api_version}; install its CRDs, or {self._product.alternative}"
        )


def find_present(desired: DesiredObject, objects: Objects) -> Object | None:
    """Return the cached copy that the desired object was rendered from."""
    return next((body for body in objects[desired.kind] if name_of(body) == desired.name), None)


def run_all(tries: Iterable[Callable[[], object]]) -> list[SluiceError]:
    """Run every write, even if one fails, and return the errors."""
    trouble = []
    for attempt in tries:
        try:
            attempt()
        except SluiceError as error:
            trouble.append(error)
    return trouble


def raise_worst(trouble: list[SluiceError]) -> None:
    """Raise the worst error: an unconfirmed write, then other errors, then a conflict."""
    if trouble:
        raise min(trouble, key=_severity)


def _severity(error: SluiceError) -> int:
    """Rank an error. A write without a response is first, because it may still take effect."""
    if isinstance(error, UnavailableError):
        return 0
    return 2 if isinstance(error, ConflictError) else 1


def reject_stale_epoch(target: DeploymentTarget, kind: Kind, newest: int, epoch: int) -> None:
    """Prevent an operator that has unknowingly lost the lease from restoring old routing.

    Raises:
        ConflictError: The traffic object was written for a newer routing.
    """
    if newest > epoch:
        raise ConflictError(
            f"{target.deployment}: ignored an outdated traffic update (epoch {epoch}, but the"
            f" {kind.kind} has {newest}); another operator replica wrote a newer one",
            code="StaleTrafficUpdate",
        )
