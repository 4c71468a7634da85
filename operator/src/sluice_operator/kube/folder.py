"""A folder-backed substitute for the Kubernetes API server, for machines without a cluster.

Each object is a JSON file, `<plural>/<namespace>/<name>.json`, in the form that the API server
would return. Files are written atomically, by one process at a time. The fields that Sluice's field
manager applied are in `metadata.managedFields`. One version counter covers all kinds.

Deleting an object deletes its dependents, except for a ModelDeployment's records (rollouts,
incidents and training runs). Those are kept until the name is reused, so that users can see what
happened to a deleted model.
"""

import errno
import fcntl
import json
import logging
import os
import re
import threading
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from uuid import uuid4

from pydantic_core import to_json
from sluice_base.times import format_timestamp
from sluice_core.errors import DamagedError
from sluice_core.phase import ActionVerb
from sluice_kube.errors import (
    AlreadyExistsError,
    ConflictError,
    InvalidError,
    KindNotInstalledError,
    NotFoundError,
    UnavailableError,
)
from sluice_kube.interface import (
    ObjectList,
    Plain,
    require_apply_precondition,
    require_replace_precondition,
    with_finalizers,
)
from sluice_kube.resources import (
    EVENT,
    LEASE,
    MODEL_DEPLOYMENT,
    MODEL_MONITOR,
    ROLLOUT_ACTION,
    Kind,
    Object,
    labels_of,
)
from sluice_package.atomic_write import write_atomically

from sluice_operator.kube.server_side_apply import (
    WRITABLE_METADATA,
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
_VERSION_DIGITS = 20
"""The width of the version counter. It is overwritten in place, which works on a full disk."""
_RESERVES, _RESERVE_BYTES = 4, 8192
"""Spare files, each of which holds one abort or undo while the disk is full."""
_NO_NAMESPACE = "_"
_CAN_BE_NAME = re.compile(r"[A-Za-z0-9][-.\w]*")
"""Matches object names, but not stray files such as `.#churn.json` or `churn (1).json`."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredObject:
    """One object as stored in its file."""

    system: Plain
    """The metadata that the API server controls."""
    fields: Plain
    """The fields that clients may set."""
    owned: Plain
    """The subset of `fields` that Sluice's field manager applied."""
    status: Any = None
    successor: Plain | None = None
    """The fields of the object to create under this name once this one is fully deleted."""

    @property
    def body(self) -> Plain:
        """The complete object, as returned to clients."""
        body = build_object(self.fields, self.system)
        return body if self.status is None else body | {"status": self.status}

    @property
    def is_deleted(self) -> bool:
        """Whether the object is deleted and waiting for its finalizers."""
        return "deletionTimestamp" in self.system

    def with_changes(self, **changes: Any) -> "StoredObject":
        """Return a copy with the given attributes replaced."""
        parts = {name: getattr(self, name) for name in self.__slots__}
        return StoredObject(**parts | changes)


class FolderApiServer:
    """A `KubernetesApi` that several processes on one machine can share."""

    def __init__(
        self,
        root: Path,
        kinds: Collection[Kind],
        clock: Callable[[], datetime] = lambda: datetime.now(UTC),
    ) -> None:
        """Create a server for the given `kinds`, without creating any files yet."""
        self.root = root
        self._kinds = frozenset(kinds)
        self._clock = clock
        self._lock = threading.Lock()
        self._logged_warnings: set[str] = set()

    # The `KubernetesApi` methods

    def get(self, kind: Kind, namespace: str, name: str) -> Object | None:
        """See `KubernetesApi.get`.

        Raises:
            DamagedError: The file is damaged.
            UnavailableError: The file cannot be read.
        """
        self._check_kind(kind)
        record = self._read(kind, (namespace, name))
        return None if record is None else record.body

    def list(self, kind: Kind, namespace: str = "", *, selector: str = "") -> ObjectList:
        """See `KubernetesApi.list`. An unreadable file is logged and skipped."""
        self._check_kind(kind)
        with self._locked_to_read():
            found = (self._read_or_warn(kind, key) for key in self.keys(kind, namespace))
            bodies = (record.body for record in found if record is not None)
            chosen = (b for b in bodies if matches_selector(labels_of(b), selector))
            return ObjectList(chosen, version=self.version)

    def create(self, kind: Kind, body: Object) -> Object:
        """See `KubernetesApi.create`."""
        self._check_kind(kind)
        with self._locked():
            key = object_key(body)
            if self._read(kind, key) is not None:
                raise AlreadyExistsError(
                    f"{format_name(kind, key)} already exists; use another name"
                )
            fields = writable_fields(set_type_meta(kind, copy_as_json(body)))
            return self._create(kind, key, fields, owned=fields)

    def apply(self, kind: Kind, body: Object) -> Object:
        """See `KubernetesApi.apply`."""
        self._check_kind(kind)
        with self._locked():
            fields, key = (
                writable_fields(
                    set_type_meta(kind, copy_as_json(require_apply_precondition(body)))
                ),
                object_key(body),
            )
            record = self._read(kind, key)
            if record is None:
                if body["metadata"].get("uid"):
                    raise ConflictError(f"{format_name(kind, key)} was deleted after it was read")
                return self._create(kind, key, fields, owned=fields)
            _check_preconditions(kind, record, body["metadata"])
            after = merge_fields(remove_unapplied(record.fields, record.owned, fields), fields)
            return self._update(kind, record, without_empty_metadata(after), fields)

    def replace(self, kind: Kind, body: Object) -> Object:
        """See `KubernetesApi.replace`."""
        self._check_kind(kind)
        with self._locked():
            record = self._read_current(kind, body)
            fields = writable_fields(set_type_meta(kind, copy_as_json(body)))
            return self._update(
                kind, record, fields, still_owned(record.owned, record.fields, fields)
            )

    def replace_status(self, kind: Kind, body: Object) -> Object:
        """See `KubernetesApi.replace_status`."""
        self._check_kind(kind)
        if kind in WITHOUT_STATUS:
            raise KindNotInstalledError(
                f"{kind.plural}.{kind.group} has no status subresource", code="NoStatusSubresource"
            )
        with self._locked():
            record = self._read_current(kind, body)
            status = copy_as_json(body.get("status"))
            if status == record.status:
                return record.body
            return self._save(kind, record.with_changes(status=status))

    def set_finalizers(self, kind: Kind, body: Object, finalizers: Iterable[str]) -> Object:
        """See `KubernetesApi.set_finalizers`."""
        return self.replace(kind, with_finalizers(body, finalizers))

    def delete(
        self, kind: Kind, namespace: str, name: str, *, uid: str = "", resource_version: str = ""
    ) -> None:
        """See `KubernetesApi.delete`."""
        self._check_kind(kind)
        with self._locked():
            record = self._read(kind, (namespace, name))
            if record is None:
                return
            _check_preconditions(kind, record, {"uid": uid, "resourceVersion": resource_version})
            if "finalizers" not in record.fields["metadata"]:
                self._remove(kind, record)
            elif not record.is_deleted:
                deletion = {"deletionTimestamp": format_timestamp(self._clock())}
                system = record.system | deletion | {"deletionGracePeriodSeconds": 0}
                self._save(kind, record.with_changes(system=_next_generation(system)))

    def allowed(self, verb: str, kind: Kind, namespace: str = "", subresource: str = "") -> bool:
        """See `KubernetesApi.allowed`. Any process with access to the folder may do anything."""
        return True

    # User operations

    def put(self, kind: Kind, body: Object) -> Object:
        """Store a user's object, replacing the previous spec.

        If the object is being deleted, the new one is created once the deletion completes.
        """
        self._check_kind(kind)
        with self._locked():
            fields, key = writable_fields(set_type_meta(kind, copy_as_json(body))), object_key(body)
            record = self._read(kind, key)
            if kind == MODEL_DEPLOYMENT:
                _create_reserves(self.path(ROLLOUT_ACTION, key).parent)
            if record is None:
                return self._create(kind, key, fields, owned={})
            if record.is_deleted:
                return self._save(kind, record.with_changes(successor=fields))
            held = record.fields["metadata"]
            kept = {name: held[name] for name in ("finalizers", "ownerReferences") if name in held}
            fields["metadata"] = fields["metadata"] | kept
            return self._update(
                kind, record, fields, still_owned(record.owned, record.fields, fields)
            )

    def accept_edit(self, kind: Kind, key: Key, known: Object | None) -> Object | None:
        """Give a manual file edit a new version, so that readers notice it.

        As with an API server, an edit does not change the status. The file may be an old copy.

        Args:
            kind: The kind of the object.
            key: The namespace and name of the object.
            known: The object before the edit, or None if the file was removed and put back.
        """
        with self._locked():
            record = self._read(kind, key)
            if record is None:
                return None
            if known is None:
                return self._save(kind, record)
            before = _parse(copy_as_json(known))
            if int(record.system["resourceVersion"]) > int(before.system["resourceVersion"]):
                return record.body  # another process has written it since
            same = is_same_spec(record.fields, before.fields)
            system = before.system if same else _next_generation(before.system)
            return self._save(kind, record.with_changes(system=system, status=before.status))

    def remove(self, kind: Kind, namespace: str, name: str) -> None:
        """Delete the object immediately, ignoring its finalizers."""
        with self._locked():
            record = self._read(kind, (namespace, name))
            if record is not None:
                self._remove(kind, record)

    # Storage

    @property
    def version(self) -> int:
        """The version of the newest write."""
        try:
            file = os.open(f"{self.root}/version", os.O_RDONLY)  # polled often, and pathlib is slow
            try:
                return int(os.read(file, 2 * _VERSION_DIGITS) or b"0")
            finally:
                os.close(file)
        except (FileNotFoundError, ValueError):
            return self._highest_version()

    def keys(self, kind: Kind, namespace: str = "") -> Iterator[Key]:
        """Yield the namespace and name of every object, in sorted order."""
        if not os.access(f"{self.root}/{kind.plural}", os.F_OK):  # most kinds have no objects
            return
        folder = self.root / kind.plural
        for path in sorted(folder.glob(f"{namespace or '*'}/*.json")):
            if _CAN_BE_NAME.fullmatch(path.stem):
                yield path.parent.name.replace(_NO_NAMESPACE, ""), path.stem

    def path(self, kind: Kind, key: Key) -> Path:
        """Return the path of an object's file."""
        return self.root / kind.plural / (key[0] or _NO_NAMESPACE) / f"{key[1]}.json"

    @contextmanager
    def _locked(self) -> Iterator[None]:
        """Hold the write lock across threads and processes, and translate file system errors.

        Raises:
            UnavailableError: The folder cannot be read or written. The message explains why.
        """
        try:
            self.root.mkdir(parents=True, exist_ok=True)
            with self._lock, (self.root / "lock").open("a") as file:
                fcntl.flock(file, fcntl.LOCK_EX)
                yield
        except OSError as error:
            raise UnavailableError(
                f"{self.root}: {error.strerror or error}; free up disk space, or check the"
                " permissions",
                code="StorageUnavailable",
            ) from error

    @contextmanager
    def _locked_to_read(self) -> Iterator[None]:
        """Hold the lock while reading, unless the folder is read-only, as a backup may be."""
        with ExitStack() as held:
            with suppress(OSError):
                file = held.enter_context((self.root / "lock").open("a"))
                held.enter_context(self._lock)
                fcntl.flock(file, fcntl.LOCK_EX)
            yield

    def _check_kind(self, kind: Kind) -> None:
        if kind not in self._kinds:
            raise KindNotInstalledError(
                f"{kind.plural}.{kind.group} is not installed: {self.root} has no CRD for this kind"
            )

    def _read(self, kind: Kind, key: Key) -> StoredObject | None:
        path = self.path(kind, key)
        try:
            record = _parse(json.loads(path.read_bytes()))
        except FileNotFoundError:
            return None
        except OSError as error:
            raise UnavailableError(
                f"{path}: cannot read the file: {error.strerror or error}; check its owner and"
                " permissions",
                code="UnreadableFile",
            ) from error
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            raise DamagedError(
                f"{path}: the file is corrupt ({_describe_damage(error)}); restore it, or move it"
                f" elsewhere to start {key[1]} from scratch",
                code="CorruptFile",
            ) from error
        if record.system["name"] != key[1]:
            raise DamagedError(
                f"{path}: the file is a copy of the object {record.system['name']}; move it out of"
                " this directory",
                code="CopiedObjectFile",
            )
        return record

    def _read_or_warn(self, kind: Kind, key: Key) -> StoredObject | None:
        try:
            return self._read(kind, key)
        except (DamagedError, UnavailableError) as error:
            if str(error) not in self._logged_warnings:
                self._logged_warnings.add(str(error))
                _log.warning("%s", error)
            return None

    def _read_current(self, kind: Kind, body: Object) -> StoredObject:
        """Return the record that `body` replaces.

        A damaged file is restored from the writer's copy. That writer is the controller, and
        nothing else was written in between.
        """
        key = object_key(require_replace_precondition(body))
        try:
            record = self._read(kind, key)
        except DamagedError as error:
            _log.error(
                "%s; Sluice is rewriting the file, and keeps the corrupt one next to it", error
            )
            return self._restore(kind, key, body)
        if record is None:
            gone = ConflictError if kind in WITHOUT_STATUS else NotFoundError
            raise gone(f"{format_name(kind, key)} no longer exists")
        _check_preconditions(kind, record, body["metadata"])
        return record

    def _restore(self, kind: Kind, key: Key, body: Object) -> StoredObject:
        """Restore a damaged file from a writer's copy, treating all its finalizers as Sluice's."""
        path = self.path(kind, key)
        aside = path.with_name(f"{path.name}.damaged")
        aside.unlink(missing_ok=True)
        aside.hardlink_to(path)
        record = _parse(copy_as_json(body))
        finalizers = record.fields["metadata"].get("finalizers", {})
        owned = {"metadata": {"finalizers": finalizers}} if finalizers else {}
        self._save(kind, record.with_changes(owned=owned))
        restored = self._read(kind, key)
        assert restored is not None
        return restored

    def _create(self, kind: Kind, key: Key, fields: Plain, owned: Plain) -> Object:
        self._remove_dependents(kind, key, self._kinds)
        system: Plain = {"name": key[1]} | ({"namespace": key[0]} if kind.namespaced else {})
        system |= {"uid": str(uuid4()), "creationTimestamp": format_timestamp(self._clock())}
        if kind not in WITHOUT_STATUS:
            system["generation"] = 1
        return self._save(kind, StoredObject(system=system, fields=fields, owned=owned))

    def _update(self, kind: Kind, record: StoredObject, fields: Plain, owned: Plain) -> Object:
        """Save the object if it changed, and remove it if it is deleted and has no finalizers."""
        if fields == record.fields and owned == record.owned:
            return record.body
        same = is_same_spec(fields, record.fields)
        system = record.system if same else _next_generation(record.system)
        after = record.with_changes(system=system, fields=fields, owned=owned)
        if not record.is_deleted:
            return self._save(kind, after)
        left, before = (one.fields["metadata"].get("finalizers", {}) for one in (after, record))
        if not left.keys() <= before.keys():
            raise InvalidError(
                f"{format_name(kind, object_key(record.body))}: metadata.finalizers: cannot add a"
                " finalizer while the object is being deleted",
                code="ObjectBeingDeleted",
            )
        return self._save(kind, after) if left else self._remove(kind, after)

    def _remove(self, kind: Kind, record: StoredObject) -> Object:
        """Delete the object's file and dependents, and create its successor if it has one."""
        key, version = object_key(record.body), self._next_version()
        self.path(kind, key).unlink(missing_ok=True)
        leaving = {MODEL_MONITOR} if kind == MODEL_DEPLOYMENT else self._kinds
        self._remove_dependents(kind, key, leaving)
        if record.successor is not None:
            self._create(kind, key, record.successor, owned={})
        return record.with_changes(system=record.system | {"resourceVersion": version}).body

    def _remove_dependents(self, kind: Kind, key: Key, among: Iterable[Kind]) -> None:
        """Delete the objects of the kinds `among` whose owner has this kind and name."""
        for other in (one for one in among if one != MODEL_DEPLOYMENT):  # which has no owner
            for dependent in tuple(self.keys(other, key[0])) if other.namespaced else ():
                try:
                    record = self._read(other, dependent)
                except DamagedError:
                    continue
                owners = record.fields["metadata"].get("ownerReferences", {}) if record else {}
                if any((o["kind"], o["name"]) == (kind.kind, key[1]) for o in owners.values()):
                    assert record is not None
                    self._remove(other, record)

    def _save(self, kind: Kind, record: StoredObject) -> Object:
        saved = record.with_changes(
            system=record.system | {"resourceVersion": self._next_version()}
        )
        content = to_json(_format(saved), indent=1)  # `json` indents in pure Python
        path = self.path(kind, object_key(saved.body))
        try:
            write_atomically(path, content)
        except OSError as error:
            is_full = error.errno in {errno.ENOSPC, errno.EDQUOT}
            if not (is_full and _is_new_rollback(kind, saved) and _use_reserve(path, content)):
                raise
        return saved.body

    def _next_version(self) -> str:
        """Allocate the next version. It is saved first, so a crash only skips a number."""
        number = self.version + 1
        file = os.open(self.root / "version", os.O_WRONLY | os.O_CREAT, 0o600)
        try:
            os.write(file, f"{number:0{_VERSION_DIGITS}d}".encode())
        finally:
            os.close(file)
        return str(number)

    def _highest_version(self) -> int:
        """Return the highest version among the objects, for use when there is no counter."""
        versions = [0]
        for kind in self._kinds:
            for key in self.keys(kind):
                try:
                    record = self._read(kind, key)
                except DamagedError:
                    continue
                versions.append(int(record.system["resourceVersion"]) if record else 0)
        return max(versions)


def _create_reserves(folder: Path) -> None:
    with suppress(OSError):
        for path in (folder / f"{number}.reserve" for number in range(_RESERVES)):
            if not path.exists():  # a file system could compress zeros
                write_atomically(path, os.urandom(_RESERVE_BYTES))


def _is_new_rollback(kind: Kind, record: StoredObject) -> bool:
    is_new = kind == ROLLOUT_ACTION and record.status is None
    return is_new and record.body["spec"]["verb"] in {ActionVerb.ABORT, ActionVerb.UNDO}


def _use_reserve(path: Path, content: bytes) -> bool:
    """Overwrite a spare file in place, because another process would take any freed space."""
    if (reserve := next(path.parent.glob("*.reserve"), None)) is None:
        return False
    with reserve.open("r+b") as file:
        file.write(content)
        file.truncate()
    reserve.replace(path)
    return True


def _describe_damage(damaged: Exception) -> str:
    """Describe a parse error: its JSON position, the missing key or the error type."""
    if isinstance(damaged, json.JSONDecodeError):
        return f"line {damaged.lineno}, column {damaged.colno}: {damaged.msg}"
    if isinstance(damaged, KeyError):
        return f"{damaged.args[0]} is missing"
    return type(damaged).__name__


def _parse(body: Plain) -> StoredObject:
    metadata = body["metadata"]
    owned = metadata.pop("managedFields", {})
    successor = body.pop("successor", None)
    system = {name: value for name, value in metadata.items() if name not in WRITABLE_METADATA}
    for name in ("name", "uid", "resourceVersion"):
        if name not in system:
            raise KeyError(f"metadata.{name}")
    int(system["resourceVersion"])
    status = body.pop("status", None)
    return StoredObject(
        system=system, fields=writable_fields(body), owned=owned, status=status, successor=successor
    )


def _format(record: StoredObject) -> Plain:
    """Return the file contents: the object as `kubectl get -o json` would show it."""
    body = record.body
    if record.owned:
        body["metadata"] = body["metadata"] | {"managedFields": record.owned}
    return body if record.successor is None else body | {"successor": record.successor}


def _next_generation(system: Plain) -> Plain:
    return system | {"generation": system["generation"] + 1} if "generation" in system else system


def _check_preconditions(kind: Kind, record: StoredObject, wanted: Object) -> None:
    for name in ("uid", "resourceVersion"):
        asked, found = wanted.get(name), record.system[name]
        if asked and asked != found:
            raise ConflictError(
                f"{format_name(kind, object_key(record.body))} changed after it was read: {name} is"
                f" {found}, not {asked}"
            )
