"""An in-memory API server with only the behaviour that Sluice relies on.

resourceVersions count writes of all kinds. generation counts changes outside metadata and status. A
write that changes nothing is a no-op. Deleted objects wait for their finalizers. It passes the same
contract suite as a real API server (`tests/contracts/kube`), is deterministic, and serves tens of
thousands of calls a second. `support.kube.faults` injects faults, and `support.kube.watch` watches
it.
"""

import marshal
import threading
from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from datetime import UTC, datetime

from sluice_base.times import format_timestamp
from sluice_kube.errors import (
    AlreadyExistsError,
    ConflictError,
    ForbiddenError,
    InvalidError,
    KindNotInstalledError,
    NotFoundError,
)
from sluice_kube.interface import (
    ObjectList,
    Plain,
    require_apply_precondition,
    require_replace_precondition,
    with_finalizers,
)
from sluice_kube.resources import EVENT, LEASE, Kind, Object
from sluice_operator.kube.server_side_apply import (
    build_object,
    copy_as_json,
    format_name,
    is_same_spec,
    matches_selector,
    merge_fields,
    object_key,
    remove_unapplied,
    set_type_meta,
    still_owned,
    without_empty_metadata,
    writable_fields,
)

Key = tuple[str, str]
"""Namespace and name."""
WITHOUT_STATUS = {LEASE, EVENT}
MADE_BY_REPLACE = {LEASE, EVENT}
"""Kinds that a replace without a uid would create."""
BEGINNING = datetime(2026, 1, 1, tzinfo=UTC)
FORMAT = 2
"""The marshal version. Later ones look for shared parts, which costs more than it saves."""


@dataclass(slots=True)
class Record:
    """One object as stored."""

    key: Key
    system: Plain
    """Metadata that the API server manages."""
    fields: Plain
    """What writers may set."""
    owned: Plain
    """The fields that our manager applied; the same object if it applied all of them."""
    status: Plain | None = None
    packed: bytes = b""

    def pack(self) -> None:
        """Serialize the whole object for later reads."""
        body = build_object(self.fields, self.system)
        if self.status is not None:
            body["status"] = self.status
        self.packed = marshal.dumps(body, FORMAT)

    def copy(self) -> Plain:
        """Return an independent copy of the whole object."""
        return marshal.loads(self.packed)  # type: ignore[no-any-return]


@dataclass(frozen=True, slots=True)
class Change:
    """One write that happened."""

    version: int
    what: str
    """ADDED, MODIFIED or DELETED."""
    key: Key
    packed: bytes

    @property
    def body(self) -> Plain:
        """The object after the write, or its last state for a deletion."""
        return marshal.loads(self.packed)  # type: ignore[no-any-return]


NOTE_BYTES = 1024


class MemoryApiServer:
    """Stores objects of every kind. Pass `admission` to reject some with a reason."""

    def __init__(
        self,
        clock: Callable[[], datetime] = lambda: BEGINNING,
        admission: Callable[[Kind, Object], str] | None = None,
    ) -> None:
        self.requests: Counter[tuple[str, str]] = Counter()
        """How often each verb was called on each plural."""
        self.version = 1
        """resourceVersion of the newest write."""
        self._clock = clock
        self._admission = admission
        self._lock = threading.RLock()
        self._records: dict[Kind, dict[Key, Record]] = defaultdict(dict)
        self._changes: dict[Kind, list[Change]] = defaultdict(list)
        self._absent: set[Kind] = set()
        self._forbidden: set[tuple[str, Kind, str]] = set()
        self._made = 0

    # the Cluster interface

    def get(self, kind: Kind, namespace: str, name: str) -> Object | None:
        with self._lock:
            self._enter("get", kind)
            record = self._records[kind].get((namespace, name))
            return None if record is None else record.copy()

    def list(self, kind: Kind, namespace: str = "", *, selector: str = "") -> ObjectList:
        with self._lock:
            self._enter("list", kind)
            chosen = (
                record.copy()
                for key, record in sorted(self._records[kind].items(), key=lambda item: item[0])
                if namespace in {"", key[0]}
                and matches_selector(record.fields["metadata"].get("labels", {}), selector)
            )
            return ObjectList(chosen, version=self.version)

    def create(self, kind: Kind, body: Object) -> Object:
        with self._lock:
            self._enter("create", kind)
            key = object_key(body)
            if key in self._records[kind]:
                raise AlreadyExistsError(
                    f"{format_name(kind, key)} exists already; give another name"
                )
            return self._created(
                kind, key, writable_fields(set_type_meta(kind, copy_as_json(body)))
            )

    def apply(self, kind: Kind, body: Object) -> Object:
        with self._lock:
            self._enter("patch", kind)
            fields, key = (
                writable_fields(
                    set_type_meta(kind, copy_as_json(require_apply_precondition(body)))
                ),
                object_key(body),
            )
            record = self._records[kind].get(key)
            if record is None:
                if body["metadata"].get("uid"):
                    raise ConflictError(f"{format_name(kind, key)} is gone: look again")
                self._permit("create", kind)
                return self._created(kind, key, fields)
            self._same_copy(kind, record, body["metadata"])
            if record.owned is record.fields:
                return self._written(kind, record, fields, fields)
            after = merge_fields(remove_unapplied(record.fields, record.owned, fields), fields)
            return self._written(kind, record, without_empty_metadata(after), fields)

    def replace(self, kind: Kind, body: Object) -> Object:
        with self._lock:
            self._enter("update", kind)
            record = self._current(kind, body)
            return self._edited(
                kind, record, writable_fields(set_type_meta(kind, copy_as_json(body)))
            )

    def replace_status(self, kind: Kind, body: Object) -> Object:
        with self._lock:
            self._enter("update", kind, "status")
            if kind in WITHOUT_STATUS:
                raise KindNotInstalledError(f"{kind.plural}.{kind.group} has no status subresource")
            record = self._current(kind, body)
            return self._painted(kind, record, copy_as_json(body.get("status")))

    def set_finalizers(self, kind: Kind, body: Object, finalizers: Iterable[str]) -> Object:
        with self._lock:
            self._enter("patch", kind)
            record = self._current(kind, body)
            changed = with_finalizers(record.copy(), finalizers)
            return self._edited(kind, record, writable_fields(changed))

    def delete(
        self, kind: Kind, namespace: str, name: str, *, uid: str = "", resource_version: str = ""
    ) -> None:
        with self._lock:
            self._enter("delete", kind)
            record = self._records[kind].get((namespace, name))
            if record is not None:
                self._same_copy(kind, record, {"uid": uid, "resourceVersion": resource_version})
                self._deleted(kind, record)

    def allowed(self, verb: str, kind: Kind, namespace: str = "", subresource: str = "") -> bool:
        with self._lock:
            self.requests["create", "selfsubjectaccessreviews"] += 1
            return (verb, kind, subresource) not in self._forbidden

    # actions of other clients

    def edit(
        self, kind: Kind, namespace: str, name: str, change: Callable[[Plain], None]
    ) -> Object:
        """Edit the object in place as another client, which then owns the changed fields."""
        with self._lock:
            record = self._records[kind][namespace, name]
            after = record.copy()
            change(after)
            return self._edited(kind, record, writable_fields(copy_as_json(after)))

    def paint(self, kind: Kind, namespace: str, name: str, status: Plain) -> Object:
        """Another controller writes the status."""
        with self._lock:
            return self._painted(kind, self._records[kind][namespace, name], copy_as_json(status))

    def uninstall(self, kind: Kind) -> None:
        """Delete the kind with all its objects."""
        with self._lock:
            for record in tuple(self._records[kind].values()):
                self._removed(kind, record)
            self._absent.add(kind)

    def install(self, kind: Kind) -> None:
        """Register the kind again."""
        self._absent.discard(kind)

    def forbid(self, verb: str, kind: Kind, subresource: str = "") -> None:
        """Revoke a permission."""
        self._forbidden.add((verb, kind, subresource))

    def permit(self, verb: str, kind: Kind, subresource: str = "") -> None:
        """Restore a permission."""
        self._forbidden.discard((verb, kind, subresource))

    # history

    def changes(self, kind: Kind, after: int = 0) -> tuple[Change, ...]:
        """Every write of the kind since a version."""
        with self._lock:
            log = self._changes[kind]
            return tuple(log[bisect_right(log, after, key=lambda change: change.version) :])

    def listed(self, kind: Kind, namespace: str, version: int) -> ObjectList:
        """The list as it was at an earlier version."""
        alive: dict[Key, Change] = {}
        for change in self.changes(kind):
            if change.version > version:
                break
            alive[change.key] = change
        chosen = (
            change.body
            for key, change in sorted(alive.items(), key=lambda item: item[0])
            if change.what != "DELETED" and namespace in {"", key[0]}
        )
        return ObjectList(chosen, version=version)

    # internals

    def _enter(self, verb: str, kind: Kind, subresource: str = "") -> None:
        self.requests[verb, kind.plural] += 1
        if kind in self._absent:
            raise KindNotInstalledError(
                f"{kind.plural}.{kind.group} is not installed: apply its CRD"
            )
        self._permit(verb, kind, subresource)

    def _permit(self, verb: str, kind: Kind, subresource: str = "") -> None:
        if self._forbidden and (verb, kind, subresource) in self._forbidden:
            resource = "/".join(filter(None, (kind.plural, subresource)))
            raise ForbiddenError(f'cannot {verb} resource "{resource}" in API group "{kind.group}"')

    def _current(self, kind: Kind, body: Object) -> Record:
        """The record that a replacement is for."""
        key = object_key(require_replace_precondition(body))
        record = self._records[kind].get(key)
        if record is None:
            gone = ConflictError if kind in MADE_BY_REPLACE else NotFoundError
            raise gone(f"{format_name(kind, key)} is gone")
        self._same_copy(kind, record, body["metadata"])
        return record

    def _same_copy(self, kind: Kind, record: Record, wanted: Object) -> None:
        for name in ("uid", "resourceVersion"):
            asked, found = wanted.get(name), record.system[name]
            if asked and asked != found:
                raise ConflictError(
                    f"{format_name(kind, record.key)}: {name} is {found}, not {asked}"
                )

    def _created(self, kind: Kind, key: Key, fields: Plain) -> Object:
        self._made += 1
        system = {"name": key[1]} | ({"namespace": key[0]} if kind.namespaced else {})
        system["uid"] = f"00000000-0000-4000-8000-{self._made:012x}"
        system["creationTimestamp"] = format_timestamp(self._clock())
        generation = {} if kind in WITHOUT_STATUS else {"generation": 1}
        record = Record(key=key, system=system | generation, fields=fields, owned=fields)
        self._admit(kind, record)
        self._records[kind][key] = record
        return self._commit(kind, record, "ADDED")

    def _edited(self, kind: Kind, record: Record, fields: Plain) -> Object:
        """Store fields that were written without apply. Our manager loses those that changed."""
        return self._written(kind, record, fields, still_owned(record.owned, record.fields, fields))

    def _painted(self, kind: Kind, record: Record, status: Plain | None) -> Object:
        if status == record.status:
            return record.copy()
        record.status = status
        return self._commit(kind, record, "MODIFIED")

    def _written(self, kind: Kind, record: Record, fields: Plain, owned: Plain) -> Object:
        """Store the new state of an object, if it changed."""
        if fields == record.fields and owned == record.owned:
            return record.copy()
        after = Record(record.key, record.system, fields, owned, record.status)
        if "generation" in record.system and not is_same_spec(fields, record.fields):
            generation = record.system["generation"] + 1
            after.system = record.system | {"generation": generation}
        self._admit(kind, after)
        if "deletionTimestamp" in record.system:
            return self._dying(kind, record, after)
        self._records[kind][record.key] = after
        return self._commit(kind, after, "MODIFIED")

    def _dying(self, kind: Kind, record: Record, after: Record) -> Object:
        """Store a deleted object, which may lose finalizers but not gain any."""
        left, before = (one.fields["metadata"].get("finalizers", {}) for one in (after, record))
        if not left.keys() <= before.keys():
            raise InvalidError(
                f"{format_name(kind, record.key)}: metadata.finalizers: it is deleted"
            )
        self._records[kind][record.key] = after
        return self._commit(kind, after, "MODIFIED") if left else self._removed(kind, after)

    def _deleted(self, kind: Kind, record: Record) -> None:
        if "finalizers" not in record.fields["metadata"]:
            self._removed(kind, record)
        elif "deletionTimestamp" not in record.system:
            record.system["deletionTimestamp"] = format_timestamp(self._clock())
            record.system["deletionGracePeriodSeconds"] = 0
            if "generation" in record.system:
                record.system["generation"] += 1
            self._commit(kind, record, "MODIFIED")

    def _removed(self, kind: Kind, record: Record) -> Object:
        del self._records[kind][record.key]
        return self._commit(kind, record, "DELETED")

    def _commit(self, kind: Kind, record: Record, what: str) -> Object:
        self.version += 1
        record.system["resourceVersion"] = str(self.version)
        record.pack()
        self._changes[kind].append(Change(self.version, what, record.key, record.packed))
        return record.copy()

    def _admit(self, kind: Kind, record: Record) -> None:
        if kind == EVENT and len(str(record.fields.get("note", "")).encode()) > NOTE_BYTES:
            raise InvalidError(
                f"{format_name(kind, record.key)}: note: can have at most 1024 bytes"
            )
        if self._admission is None:
            return
        if reason := self._admission(kind, build_object(record.fields, record.system)):
            raise InvalidError(f"{format_name(kind, record.key)}: {reason}")
