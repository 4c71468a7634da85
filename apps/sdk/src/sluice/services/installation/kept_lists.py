"""Keeps long lists of objects between requests, so that only changes are read."""

import time
from collections.abc import Callable, Collection, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from threading import Lock
from typing import TYPE_CHECKING, Final

from sluice_kube.errors import ClusterError
from sluice_kube.interface import ObjectList
from sluice_kube.resources import Kind

if TYPE_CHECKING:
    from sluice_kube.client import KubernetesClient

MIN_OBJECTS: Final = 250
"""Fewer objects are listed again, which is cheap and does not take the second that a watch does."""
MAX_GAP_SECONDS: Final = 10.0
"""After a longer gap, there may be more changes than a watch delivers in its second."""
MAX_AGE_SECONDS: Final = 60.0
"""A watch can lag, and a CRD's new defaults change no version, so lists are repeated this often."""
_MAX_WATCHES: Final = 32


@dataclass(frozen=True, slots=True, kw_only=True)
class _Kept:
    objects: ObjectList
    listed_at: float
    updated_at: float


class KeptLists:
    """The latest long list of each kind and namespace. It is thread-safe.

    Users share the lists, but each result follows a watch or a list with the user's own
    credentials. Both rights include reading all objects of the namespace, so a list grants nothing.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._kept: dict[tuple[Kind, str], _Kept] = {}
        self._lock = Lock()

    def keep(self, kind: Kind, lists: Mapping[str, ObjectList]) -> None:
        """Keep the fresh lists of one page, by namespace, if they are long enough together."""
        if sum(map(len, lists.values())) >= MIN_OBJECTS and len(lists) <= _MAX_WATCHES:
            now = self._clock()
            with self._lock:
                for scope, objects in lists.items():
                    self._kept[kind, scope] = _Kept(objects=objects, listed_at=now, updated_at=now)

    def update(
        self, api: "KubernetesClient", kind: Kind, scopes: Collection[str], *, is_refresh: bool
    ) -> dict[str, ObjectList]:
        """Return the current objects of each namespace, or nothing if they must be listed.

        A refresh takes a second and little CPU time. Other requests, for which a user is waiting,
        compare the versions of all objects instead.

        Raises:
            ClusterError: The API server does not respond.
        """
        now = self._clock()
        with self._lock:
            self._kept = {
                key: one
                for key, one in self._kept.items()
                if now - one.updated_at < MAX_GAP_SECONDS and now - one.listed_at < MAX_AGE_SECONDS
            }
            kept = {
                scope: self._kept[kind, scope] for scope in scopes if (kind, scope) in self._kept
            }
        if len(kept) < len(scopes) or sum(len(one.objects) for one in kept.values()) < MIN_OBJECTS:
            return {}
        read = api.update_list if is_refresh else api.relist

        def read_changes(scope: str) -> ObjectList | None:
            try:
                return read(kind, scope, kept[scope].objects)
            except ClusterError as error:
                if error.code == "ConnectionFailed":  # a list would wait for the same timeout
                    raise
                return None

        with ThreadPoolExecutor(_MAX_WATCHES) as pool:
            results = dict(zip(kept, pool.map(read_changes, kept), strict=True))
        lists = {scope: objects for scope, objects in results.items() if objects is not None}
        with self._lock:
            for scope, objects in lists.items():
                if self._kept.get((kind, scope)) is kept[scope]:
                    self._kept[kind, scope] = replace(kept[scope], objects=objects, updated_at=now)
        return lists if len(lists) == len(scopes) else {}
