"""The API server interface, implemented by the client, the folder backend and test doubles.

The precondition checks for writes are here because all implementations share them.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Protocol, Self

from sluice_kube.resources import Kind, Object, name_of, namespace_of

Plain = dict[str, Any]
"""A mutable object."""
_GIVE_BOTH = "pass the resourceVersion and uid of the object that you read"

ACCEPT_TABLE = {"Accept": "application/json;as=Table;v=v1;g=meta.k8s.io"}


class ObjectList(tuple[Object, ...]):  # noqa: SLOT001 - a tuple cannot have slots
    """The result of `list`: the objects and the resourceVersion at which they were listed."""

    version: int
    """The list's resourceVersion. An older object that is not in the list has been deleted."""

    def __new__(cls, objects: Iterable[Object] = (), *, version: int) -> Self:
        """Create a tuple of objects with a list version."""
        listing = super().__new__(cls, tuple(objects))
        listing.version = version
        return listing


class KubernetesApi(Protocol):
    """Reads and writes objects. Every call is one request.

    Each method may raise a `ClusterError`, whose subclass shows who must act. A request that timed
    out may or may not have taken effect.
    """

    def get(self, kind: Kind, namespace: str, name: str) -> Object | None:
        """Return the current object, or None if it does not exist."""
        ...

    def list(self, kind: Kind, namespace: str = "", *, selector: str = "") -> ObjectList:
        """Return the objects that match a label selector, optionally in one namespace."""
        ...

    def create(self, kind: Kind, body: Object) -> Object:
        """Create an object with applied fields, so that a later apply can remove them.

        Raises:
            AlreadyExistsError: The name is taken.
        """
        ...

    def apply(self, kind: Kind, body: Object) -> Object:
        """Create or update an object with a forced server-side apply.

        If `metadata.resourceVersion` and `metadata.uid` are set, the stored object must match them.
        The uid prevents a late apply from recreating a deleted object. Omitted fields are removed
        if our field manager applied them earlier. Fields that another manager wrote are kept, even
        if we wrote them first.

        Raises:
            ConflictError: The stored object does not match.
            ValueError: There is a resourceVersion without a uid.
        """
        ...

    def replace_status(self, kind: Kind, body: Object) -> Object:
        """Replace the status subresource if `metadata.resourceVersion` is still current.

        Raises:
            ConflictError: The resourceVersion is out of date.
            NotFoundError: The object is gone.
            ValueError: There is no resourceVersion or no uid.
        """
        ...

    def replace(self, kind: Kind, body: Object) -> Object:
        """Replace the object, except its status, if `metadata.resourceVersion` is current.

        Omitted fields are removed even if another manager wrote them.

        Raises:
            ConflictError: The resourceVersion is out of date.
            NotFoundError: The object is gone. A missing Lease raises ConflictError instead.
            ValueError: There is no resourceVersion or no uid.
        """
        ...

    def set_finalizers(self, kind: Kind, body: Object, finalizers: Iterable[str]) -> Object:
        """Set the object's finalizers if `metadata.resourceVersion` is still current.

        An apply removes only what it applied, so it cannot remove the finalizers of a restored or
        copied object.

        Raises:
            ConflictError: The resourceVersion is out of date.
            NotFoundError: The object is gone.
            ValueError: There is no resourceVersion or no uid.
        """
        ...

    def delete(
        self, kind: Kind, namespace: str, name: str, *, uid: str = "", resource_version: str = ""
    ) -> None:
        """Delete the object if it meets the preconditions. Do nothing if it does not exist.

        Raises:
            ConflictError: The stored object has a different uid or resourceVersion.
        """
        ...

    def allowed(self, verb: str, kind: Kind, namespace: str = "", subresource: str = "") -> bool:
        """Return whether this identity is allowed the action (SelfSubjectAccessReview)."""
        ...


def with_finalizers(body: Object, finalizers: Iterable[str]) -> Plain:
    """Return a copy of the object with exactly these finalizers."""
    return {**body, "metadata": {**body["metadata"], "finalizers": list(finalizers)}}


def require_apply_precondition(body: Object) -> Object:
    """Check that the body's preconditions are safe for an apply, and return it.

    Apply creates missing objects, and the API server checks a resourceVersion only against an
    existing object. Without the uid, a late write from a former leader could recreate a deleted
    object.
    Source: `applyPatch` in k8s.io/apiserver pkg/endpoints/handlers/patch.go, v0.34.

    Raises:
        ValueError: There is a resourceVersion without a uid.
    """
    metadata = body["metadata"]
    if metadata.get("resourceVersion") and not metadata.get("uid"):
        raise ValueError(
            f"{name_of(body)}: metadata.resourceVersion is set without metadata.uid; {_GIVE_BOTH}"
        )
    return body


def require_replace_precondition(body: Object) -> Object:
    """Check that the body can safely replace an object or its status, and return it.

    Some kinds (Lease) can be replaced without a resourceVersion, and a replace can create them.

    Raises:
        ValueError: There is no resourceVersion, or no uid.
    """
    for field in ("resourceVersion", "uid"):
        if not body["metadata"].get(field):
            raise ValueError(f"{name_of(body)}: metadata.{field} is missing; {_GIVE_BOTH}")
    return body


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """The table row of one object."""

    key: tuple[str, str]
    """Namespace and name."""
    cells: Mapping[str, Any]
    """Values by column name, including wide columns. An absent field is None."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Table:
    """Objects of one kind, as of one resourceVersion.

    This is the format that `kubectl get` uses, in which objects have no spec or status.
    """

    columns: tuple[str, ...]
    rows: tuple[Row, ...]
    version: str


def parse_table(body: Object, columns: tuple[str, ...] = ()) -> Table:
    """Parse a `meta.k8s.io/v1` Table.

    `columns` is used if the table defines none, because a watch sends them only once.
    """
    columns = tuple(one["name"] for one in body.get("columnDefinitions") or ()) or columns
    rows = tuple(
        Row(
            key=(namespace_of(row["object"]), name_of(row["object"])),
            cells=dict(zip(columns, row["cells"], strict=True)),
        )
        for row in body.get("rows") or ()
    )
    return Table(columns=columns, rows=rows, version=body["metadata"]["resourceVersion"])
