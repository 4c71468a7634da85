"""Kubernetes objects in a folder: what an API server does for Sluice, on a machine without one.

Every object is a file that `cat` shows: `<plural>/<namespace>/<name>.json`. It is written whole or
not at all, by one process at a time, and reads as the API server would give it; the fields that our
own manager applied stand in `metadata.managedFields`. Versions count the writes of all kinds.

An object's dependents go with it, but for the records of a ModelDeployment (rollouts, incidents,
training runs): those stay until another one takes its name, so that people can ask what happened to
a model that is gone.
"""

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
from sluice_kube.resources import EVENT, LEASE, MODEL_DEPLOYMENT, MODEL_MONITOR, Kind, Object
from sluice_package.atomic_write import write_atomically

from sluice_operator.errors import DamagedError
from sluice_operator.kube.server_side_apply import (
    WRITABLE_METADATA,
    build_object,
    copy_as_json,
    format_name,
    format_timestamp,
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
"""The newest version is written over the one before: that needs no room on a full disk."""
_NO_NAMESPACE = "_"
_CAN_BE_NAME = re.compile(r"[A-Za-z0-9][-.\w]*")
"""Other files are what editors and file managers leave: `.#churn.json`, `churn (1).json`."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredObject:
    """One object as it lies in its file."""

    system: Plain
    """Metadata that is the API server's."""
    fields: Plain
    """What writers may set."""
    owned: Plain
    """The part of it that our manager applied."""
    status: Any = None
    successor: Plain | None = None
    """Fields of the object that takes the name once this one, which is being deleted, is gone."""

    @property
    def body(self) -> Plain:
        """The whole object, as readers get it."""
        body = build_object(self.fields, self.system)
        return body if self.status is None else body | {"status": self.status}

    @property
    def is_deleted(self) -> bool:
        """Whether it only waits for its finalizers."""
        return "deletionTimestamp" in self.system

    def with_changes(self, **changes: Any) -> "StoredObject":
        """Another record with these parts."""
        parts = {name: getattr(self, name) for name in self.__slots__}
        return StoredObject(**parts | changes)


class FolderApiServer:
    """A `KubernetesApi` for several processes of one machine."""

    def __init__(
        self,
        root: Path,
        kinds: Collection[Kind],
        clock: Callable[[], datetime] = lambda: datetime.now(UTC),
    ) -> None:
        """Makes nothing yet; `kinds` are those that it keeps."""
        self.root = root
        self._kinds = frozenset(kinds)
        self._clock = clock
        self._lock = threading.Lock()
        self._logged_warnings: set[str] = set()

    # what every Cluster can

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
        """See `KubernetesApi.list`; a file that cannot be read is logged, and hides no others."""
        self._check_kind(kind)
        with self._locked_to_read():
            found = (self._read_or_warn(kind, key) for key in self.keys(kind, namespace))
            bodies = (record.body for record in found if record is not None)
            chosen = (
                b for b in bodies if matches_selector(b["metadata"].get("labels", {}), selector)
            )
            return ObjectList(chosen, version=self.version)

    def create(self, kind: Kind, body: Object) -> Object:
        """See `KubernetesApi.create`."""
        self._check_kind(kind)
        with self._locked():
            key = object_key(body)
            if self._read(kind, key) is not None:
                raise AlreadyExistsError(
                    f"{format_name(kind, key)} exists already; give another name"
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
                    raise ConflictError(f"{format_name(kind, key)} is gone: read it again")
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
        """See `KubernetesApi.allowed`; whoever can read the folder may do everything."""
        return True

    # what people do to it

    def put(self, kind: Kind, body: Object) -> Object:
        """Keep what a person asks for: the spec is that person's, and replaces the one before.

        An object that is being deleted is followed by a new one of the same name.
        """
        self._check_kind(kind)
        with self._locked():
            fields, key = writable_fields(set_type_meta(kind, copy_as_json(body))), object_key(body)
            record = self._read(kind, key)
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
        """Count what a person wrote into the file as an edit, so that its readers take notice.

        As with an API server, an edit changes no status: the file may be an old copy.

        Args:
            kind: Of the object.
            key: Of the object.
            known: The object before; None for one that was taken away and put back.
        """
        with self._locked():
            record = self._read(kind, key)
            if record is None:
                return None
            if known is None:
                return self._save(kind, record)
            before = _parse(copy_as_json(known))
            if int(record.system["resourceVersion"]) > int(before.system["resourceVersion"]):
                return record.body  # somebody else has written it since
            same = is_same_spec(record.fields, before.fields)
            system = before.system if same else _next_generation(before.system)
            return self._save(kind, record.with_changes(system=system, status=before.status))

    def remove(self, kind: Kind, namespace: str, name: str) -> None:
        """Delete the object at once, whoever is named as its finalizer."""
        with self._locked():
            record = self._read(kind, (namespace, name))
            if record is not None:
                self._remove(kind, record)

    # how

    @property
    def version(self) -> int:
        """Number of the newest write."""
        try:
            return int((self.root / "version").read_bytes() or b"0")
        except (FileNotFoundError, ValueError):
            return self._highest_version()

    def keys(self, kind: Kind, namespace: str = "") -> Iterator[Key]:
        """Namespace and name of every object, in order."""
        folder = self.root / kind.plural
        for path in sorted(folder.glob(f"{namespace or '*'}/*.json")):
            if _CAN_BE_NAME.fullmatch(path.stem):
                yield path.parent.name.replace(_NO_NAMESPACE, ""), path.stem

    def path(self, kind: Kind, key: Key) -> Path:
        """The file of an object."""
        return self.root / kind.plural / (key[0] or _NO_NAMESPACE) / f"{key[1]}.json"

    @contextmanager
    def _locked(self) -> Iterator[None]:
        """No other thread or process writes meanwhile; what the disk refuses is told.

        Raises:
            UnavailableError: The folder cannot be read or written; the message says why.
        """
        try:
            self.root.mkdir(parents=True, exist_ok=True)
            with self._lock, (self.root / "lock").open("a") as file:
                fcntl.flock(file, fcntl.LOCK_EX)
                yield
        except OSError as refused:
            raise UnavailableError(
                f"{self.root}: {refused.strerror or refused}; free space, or check its rights",
                code="StorageUnavailable",
            ) from refused

    @contextmanager
    def _locked_to_read(self) -> Iterator[None]:
        """Nobody writes meanwhile; where we may not write, as in a backup, there is no lock."""
        with ExitStack() as held:
            with suppress(OSError):
                file = held.enter_context((self.root / "lock").open("a"))
                held.enter_context(self._lock)
                fcntl.flock(file, fcntl.LOCK_EX)
            yield

    def _check_kind(self, kind: Kind) -> None:
        if kind not in self._kinds:
            raise KindNotInstalledError(
                f"{kind.plural}.{kind.group} is not installed: {self.root} keeps no CRD of it"
            )

    def _read(self, kind: Kind, key: Key) -> StoredObject | None:
        path = self.path(kind, key)
        try:
            record = _parse(json.loads(path.read_bytes()))
        except FileNotFoundError:
            return None
        except OSError as refused:
            raise UnavailableError(
                f"{path}: cannot be read: {refused.strerror or refused}; check whose it is, and its"
                " rights",
                code="UnreadableFile",
            ) from refused
        except (ValueError, KeyError, TypeError, AttributeError) as damaged:
            raise DamagedError(
                f"{path}: is damaged ({_describe_damage(damaged)}); restore it, or move it away to"
                f" start {key[1]} anew",
                code="CorruptFile",
            ) from damaged
        if record.system["name"] != key[1]:
            raise DamagedError(
                f"{path}: is a copy of {record.system['name']}, and no object of its own; move it"
                " away",
                code="CopiedObjectFile",
            )
        return record

    def _read_or_warn(self, kind: Kind, key: Key) -> StoredObject | None:
        try:
            return self._read(kind, key)
        except (DamagedError, UnavailableError) as unreadable:
            if str(unreadable) not in self._logged_warnings:
                self._logged_warnings.add(str(unreadable))
                _log.warning("%s", unreadable)
            return None

    def _read_current(self, kind: Kind, body: Object) -> StoredObject:
        """The record that a replacement is for.

        The writer's own copy stands for a file that was damaged since: who has one is the
        controller, and nothing was written in between.
        """
        key = object_key(require_replace_precondition(body))
        try:
            record = self._read(kind, key)
        except DamagedError as damaged:
            _log.error("%s; it is written anew, and kept beside as it was", damaged)
            return self._restore(kind, key, body)
        if record is None:
            gone = ConflictError if kind in WITHOUT_STATUS else NotFoundError
            raise gone(f"{format_name(kind, key)} is gone")
        _check_preconditions(kind, record, body["metadata"])
        return record

    def _restore(self, kind: Kind, key: Key, body: Object) -> StoredObject:
        """The object as a writer knows it; of its finalizers we take all for ours."""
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
        """Store what an object has become, if it has become anything."""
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
                f"{format_name(kind, object_key(record.body))}: metadata.finalizers: it is deleted",
                code="ObjectBeingDeleted",
            )
        return self._save(kind, after) if left else self._remove(kind, after)

    def _remove(self, kind: Kind, record: StoredObject) -> Object:
        """Take the file away; who was to follow takes the name."""
        key, version = object_key(record.body), self._next_version()
        self.path(kind, key).unlink(missing_ok=True)
        leaving = {MODEL_MONITOR} if kind == MODEL_DEPLOYMENT else self._kinds
        self._remove_dependents(kind, key, leaving)
        if record.successor is not None:
            self._create(kind, key, record.successor, owned={})
        return record.with_changes(system=record.system | {"resourceVersion": version}).body

    def _remove_dependents(self, kind: Kind, key: Key, among: Iterable[Kind]) -> None:
        """What was made for the object that had this name."""
        for other in among:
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
        content = json.dumps(_format(saved), indent=1, ensure_ascii=False).encode()
        write_atomically(self.path(kind, object_key(saved.body)), content)
        return saved.body

    def _next_version(self) -> str:
        """The next version; noted first, so that a crash only leaves one out."""
        number = self.version + 1
        file = os.open(self.root / "version", os.O_WRONLY | os.O_CREAT, 0o600)
        try:
            os.write(file, f"{number:0{_VERSION_DIGITS}d}".encode())
        finally:
            os.close(file)
        return str(number)

    def _highest_version(self) -> int:
        """As the objects have it, if they were not counted yet."""
        versions = [0]
        for kind in self._kinds:
            for key in self.keys(kind):
                try:
                    record = self._read(kind, key)
                except DamagedError:
                    continue
                versions.append(int(record.system["resourceVersion"]) if record else 0)
        return max(versions)


def _describe_damage(damaged: Exception) -> str:
    """Where a file is no JSON, or what kind of error it was."""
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
    """What is written: the object as `kubectl get -o json` would show it."""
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
                f"{format_name(kind, object_key(record.body))}: {name} is {found}, not {asked}"
            )
