"""Writing Seldon's objects, each write bound to the copy that it was decided on.

An object that exists is only ever replaced or deleted as the copy that the store holds; who decided
on an older one gets a conflict. What the API server answers goes into the store at once, so that
no thread decides on a copy older than its own write.
"""

from collections.abc import Callable
from datetime import datetime

from sluice_kube.errors import (
    AlreadyExistsError,
    ClusterError,
    ConflictError,
    InvalidError,
    KindNotInstalledError,
    NotFoundError,
)
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import DEPLOYMENT_LABEL, Kind, Object, name_of

from sluice_operator.kube.cache import ObjectCache
from sluice_operator.seldon.errors import NameTakenError
from sluice_operator.seldon.objects import (
    UNUSED_ANNOTATION,
    DesiredObject,
    is_ours,
    is_terminating,
    new_object,
    patched_object,
)
from sluice_operator.seldon.prune import Removal
from sluice_operator.seldon.target import DeploymentTarget
from sluice_operator.seldon.version import SeldonVersion

Write = Callable[[], None]
NOT_MANAGED = f"!{DEPLOYMENT_LABEL}"


class ObjectWriter:
    """Writes the objects of one deployment."""

    def __init__(
        self,
        target: DeploymentTarget,
        version: SeldonVersion,
        cluster: KubernetesApi,
        store: ObjectCache,
    ) -> None:
        self._target = target
        self._version = version
        self._cluster = cluster
        self._store = store

    def write(self, desired: DesiredObject, present: Object | None) -> bool:
        """Make one object as wanted, from the copy that was decided on; False if it was already.

        Raises:
            NameTakenError: The name belongs to somebody else.
            ClusterError: It could not be written; after a conflict the store has the newest copy.
        """
        if present is None:
            self._require_name_free(desired)
            self._write_or_refresh(desired.kind, desired.name, lambda: self._create(desired))
            return True
        if is_terminating(present):
            raise ConflictError(
                f"{self._format_name(desired.kind, desired.name)} is still being deleted;"
                " Seldon's operator and scheduler must run to finish that",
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
        """Objects of the namespace that are not ours, asked for now.

        Raises:
            ClusterError: They could not be listed.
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
        """Mark or delete one object that is not wanted.

        Raises:
            ClusterError: That could not be done; after a conflict the store has the newest copy.
        """
        kind, body = removal.kind, removal.body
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

    def _refresh(self, kind: Kind, name: str) -> None:
        """One live look, for the store was behind.

        What is not ours stays out of the store: no watch would tell when it has gone.

        Raises:
            NameTakenError: It is not.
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
        except (ConflictError, AlreadyExistsError, NotFoundError) as faster:
            self._refresh(kind, name)
            raise ConflictError(f"{self._format_name(kind, name)}: {faster}") from faster
        except KindNotInstalledError as missing:
            raise KindNotInstalledError(self._not_installed(kind)) from missing
        except InvalidError as refused:
            raise InvalidError(
                f"{self._format_name(kind, name)} is refused: {refused}", code=refused.code
            ) from refused
        except ClusterError as failed:
            failed.args = (f"{self._format_name(kind, name)}: {failed}", *failed.args[1:])
            raise

    def _require_name_free(self, desired: DesiredObject) -> None:
        """Do not even try to create what is known to exist.

        Raises:
            NameTakenError: It belongs to somebody else.
            ConflictError: It is ours, and has come since.
        """
        kind, name = desired.kind, desired.name
        held = self._store.get(kind, self._target.namespace, name)
        if held is not None and not is_ours(held, self._target.deployment):
            self._refresh(kind, name)  # lists hold what is not ours, but no watch tells of its end
            held = self._store.get(kind, self._target.namespace, name)
        if held is not None:
            raise ConflictError(f"{self._format_name(kind, name)} was created meanwhile; retrying")

    def _require_owned(self, kind: Kind, present: Object) -> None:
        """Never touch what is not ours.

        Raises:
            NameTakenError: The object is not.
        """
        if not is_ours(present, self._target.deployment):
            raise NameTakenError(
                f"name is taken: {self._format_name(kind, name_of(present))} was not made for"
                f" ModelDeployment {self._target.deployment}; delete it, or rename the"
                " ModelDeployment"
            )

    def _format_name(self, kind: Kind, name: str) -> str:
        return f"{kind.kind} {self._target.namespace}/{name}".removesuffix("/")

    def _not_installed(self, kind: Kind) -> str:
        return (
            f"{self._version.product} is not installed: no kind {kind.kind} in {kind.api_version};"
            f" install its CRDs, or set spec.backend.type to {self._version.other.value}"
        )
