"""Finds the namespaces of a user who may not list deployments in the whole cluster."""

import time
from collections.abc import Callable, Collection
from threading import Lock
from typing import Final

from sluice_kube.client import KubernetesClient
from sluice_kube.resources import MODEL_DEPLOYMENT

RECHECK_SECONDS: Final = 10.0
MAX_RECHECKS: Final = 10
"""How many earlier results one call checks again."""
_MAX_USERS: Final = 256

_Results = dict[str, tuple[float, bool]]
"""For each namespace, when it was checked, and whether the user could list its deployments."""


class NamespaceFinder:
    """Remembers where to look for each user's objects. It is thread-safe.

    Kubernetes cannot list the namespaces in which a user has a right, so a user's first call checks
    every candidate. The result grants nothing, because objects are read with the user's rights.
    """

    def __init__(
        self,
        list_candidates: Callable[[], Collection[str]],
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._list_candidates, self._clock = list_candidates, clock
        self._candidates: tuple[float, Collection[str]] | None = None
        self._users: dict[str, _Results] = {}
        self._lock = Lock()

    def find(self, api: KubernetesClient, user: str) -> list[str]:
        """Return the sorted namespaces in which the user may list deployments.

        Raises:
            ClusterError: The candidates cannot be listed, or a right cannot be checked.
        """
        now = self._clock()
        if self._candidates is None or now - self._candidates[0] >= RECHECK_SECONDS:
            self._candidates = now, self._list_candidates()
        candidates = set(self._candidates[1])
        with self._lock:
            known = {
                name: result
                for name, result in self._users.get(user, {}).items()
                if result[1] or name in candidates
            }
        due = sorted((at, name) for name, (at, _) in known.items() if now - at >= RECHECK_SECONDS)
        for name in (*(candidates - known.keys()), *(name for _, name in due[:MAX_RECHECKS])):
            known[name] = now, api.allowed("list", MODEL_DEPLOYMENT, name)
        with self._lock:
            self._store(user, known)
        return sorted(name for name, (_, is_allowed) in known.items() if is_allowed)

    def remember(self, user: str, namespace: str) -> None:
        """Add a namespace that the user has opened by name, and that may not be a candidate."""
        with self._lock:
            self._store(user, self._users.get(user, {}) | {namespace: (self._clock(), True)})

    def _store(self, user: str, results: _Results) -> None:
        self._users.pop(user, None)
        self._users[user] = results
        if len(self._users) > _MAX_USERS:
            del self._users[next(iter(self._users))]
