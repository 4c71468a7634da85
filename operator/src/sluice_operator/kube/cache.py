"""A cache of watched objects that never reverts to an older version.

Watch events can be late, duplicated, reordered or lost, and responses to the operator's own writes
arrive before them. The newest resourceVersion wins, and a deletion leaves a tombstone that rejects
older copies. A full list acts as a tombstone for everything that it omits. Objects are shared with
their readers and must not be modified.
"""

import threading
from collections import OrderedDict, defaultdict
from collections.abc import Callable, Iterable

from sluice_kube.interface import ObjectList
from sluice_kube.resources import (
    DEPLOYMENT_LABEL,
    MODEL_APPROVAL,
    Kind,
    Object,
    labels_of,
    name_of,
    namespace_of,
    resource_version,
)

Key = tuple[str, str]
"""Namespace and name."""
Listener = Callable[[Kind, Object], None]
MAX_TOMBSTONES = 20_000
"""The maximum number of tombstones. Without one, a stale copy reappears until the next list."""


class ObjectCache:
    """A thread-safe store of objects by kind, namespace and name."""

    def __init__(self, tombstones: int = MAX_TOMBSTONES) -> None:
        self._lock = threading.Lock()
        self._objects: dict[Kind, dict[Key, Object]] = defaultdict(dict)
        self._owned: dict[tuple[Kind, Key], dict[Key, None]] = {}
        self._tombstones: OrderedDict[tuple[Kind, Key], int] = OrderedDict()
        self._max_tombstones = tombstones
        self._listed: dict[tuple[Kind, str], int] = {}
        self._listeners: tuple[Listener, ...] = ()
        self._problems: dict[tuple[Kind, str], str] = {}

    def listen(self, listener: Listener) -> None:
        """Register a listener for every object that changes or is deleted.

        Listeners run in the updating thread, after the cache is updated. Two changes to one object
        may be reported in either order, so a listener should read the cache.
        """
        with self._lock:
            self._listeners = (*self._listeners, listener)

    def put(self, kind: Kind, body: Object) -> bool:
        """Store a copy. Return False if the cached copy or tombstone is at least as new."""
        with self._lock:
            news = self._put(kind, body)
        self._notify(kind, (body,) if news else ())
        return news

    def remove(self, kind: Kind, body: Object) -> bool:
        """Record a deletion, given the object's last copy. Return False if nothing was removed.

        A newer cached copy belongs to a recreated object and is kept.
        """
        with self._lock:
            news = self._drop(kind, _key(body), resource_version(body))
        self._notify(kind, (body,) if news else ())
        return news

    def resync(self, kind: Kind, namespace: str, listing: ObjectList) -> tuple[Object, ...]:
        """Apply a full, unfiltered list of one namespace, or of all if `namespace` is empty.

        Objects that are absent from the list and not newer than it are removed. Return the changed
        and removed objects.
        """
        with self._lock:
            changed = [body for body in listing if self._put(kind, body)]
            changed += self._remove_absent(kind, namespace, listing)
            scope = kind, namespace
            self._listed[scope] = max(self._listed.get(scope, -1), listing.version)
        self._notify(kind, changed)
        return tuple(changed)

    def set_problem(self, kind: Kind, namespace: str, problem: str) -> bool:
        """Record why objects may be missing, or "" if none are. Return whether that has changed."""
        with self._lock:
            before = self._problems.get((kind, namespace), "")
            self._problems[kind, namespace] = problem
        return problem != before

    def find_problem(self, kind: Kind, namespace: str) -> str:
        """Return why objects of a kind may be missing in a namespace, or ""."""
        with self._lock:
            return self._problems.get((kind, namespace)) or self._problems.get((kind, ""), "")

    def get(self, kind: Kind, namespace: str, name: str) -> Object | None:
        """Return the newest cached copy, or None if there is none."""
        with self._lock:
            return self._objects[kind].get((namespace, name))

    def owned(self, kind: Kind, namespace: str, deployment: str) -> tuple[Object, ...]:
        """Return the objects that belong to a ModelDeployment, sorted by name."""
        with self._lock:
            keys = self._owned.get((kind, (namespace, deployment)), {})
            return tuple(self._objects[kind][key] for key in sorted(keys))

    def all(self, kind: Kind) -> tuple[Object, ...]:
        """Return every object of a kind."""
        with self._lock:
            return tuple(self._objects[kind].values())

    def _put(self, kind: Kind, body: Object) -> bool:
        key, version = _key(body), resource_version(body)
        held = self._objects[kind].get(key)
        if version <= (resource_version(held) if held else self._deleted_version(kind, key)):
            return False
        if held is not None:
            self._unindex_owner(kind, held)
        self._objects[kind][key] = body
        if owner := _owner(kind, body):
            self._owned.setdefault((kind, owner), {})[key] = None
        return True

    def _drop(self, kind: Kind, key: Key, version: int) -> bool:
        held = self._objects[kind].get(key)
        if held is not None and resource_version(held) > version:
            return False
        self._remember_deletion(kind, key, version)
        if held is None:
            return False
        self._unindex_owner(kind, held)
        del self._objects[kind][key]
        return True

    def _remove_absent(self, kind: Kind, namespace: str, listing: ObjectList) -> list[Object]:
        """Remove and return the objects that a list shows to be deleted."""
        listed = {_key(body) for body in listing}
        absent = [
            body
            for key, body in self._objects[kind].items()
            if key not in listed and namespace in {"", key[0]}
        ]
        return [body for body in absent if self._drop(kind, _key(body), listing.version)]

    def _deleted_version(self, kind: Kind, key: Key) -> int:
        """Return the version up to which copies belong to a deleted object, or -1 if unknown."""
        tombstone = self._tombstones.get((kind, key), -1)
        listed = (self._listed.get((kind, scope), -1) for scope in ("", key[0]))
        return max(tombstone, *listed)

    def _remember_deletion(self, kind: Kind, key: Key, version: int) -> None:
        """Add a tombstone for copies up to this version, and evict the oldest above the limit."""
        known = self._tombstones.pop((kind, key), -1)
        self._tombstones[kind, key] = max(known, version)
        while len(self._tombstones) > self._max_tombstones:
            self._tombstones.popitem(last=False)

    def _unindex_owner(self, kind: Kind, body: Object) -> None:
        if not (owner := _owner(kind, body)):
            return
        keys = self._owned[kind, owner]
        del keys[_key(body)]
        if not keys:
            del self._owned[kind, owner]

    def _notify(self, kind: Kind, changed: Iterable[Object]) -> None:
        for body in changed:
            for listener in self._listeners:
                listener(kind, body)


def _key(body: Object) -> Key:
    return namespace_of(body), name_of(body)


def _owner(kind: Kind, body: Object) -> Key | None:
    """Return the key of the ModelDeployment that the object was created for, or None."""
    name = labels_of(body).get(DEPLOYMENT_LABEL)
    if kind == MODEL_APPROVAL:  # labels can be edited, and a local file can contain anything
        name = spec.get("target") if isinstance(spec := body.get("spec"), dict) else None
    return (namespace_of(body), str(name)) if name else None
