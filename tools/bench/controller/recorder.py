"""Record traffic changes as the API server reports them, with their arrival times."""

import threading
from collections import defaultdict
from dataclasses import dataclass
from typing import Any

import httpx
from sluice_kube.resources import Kind, name_of, resource_version
from subject import Body, Subject
from watcher import Watcher


@dataclass(frozen=True, slots=True, kw_only=True)
class Write:
    """One version of one traffic object."""

    at: float
    """When the watch event arrived, in Unix seconds."""
    version: int
    weight: int


class Recorder:
    """Watches a subject's custom resource and its traffic resource."""

    def __init__(self, client: httpx.Client, subject: Subject) -> None:
        self.writes: dict[str, list[Write]] = defaultdict(list)
        """Versions of each traffic object, oldest first, including those that repeat a weight."""
        self._subject = subject
        self._own: dict[str, Body] = {}
        self._read: dict[tuple[str, int], float] = {}
        """When the first status for each name and generation arrived."""
        self._lock = threading.Lock()
        kinds = (subject.own, subject.traffic)
        self._watchers = [Watcher(client, kind, self._hear) for kind in kinds]

    def own(self, name: str) -> Body:
        """Return the subject's current object, or an empty one if it does not exist."""
        return self._own.get(name, {"metadata": {}})

    def read_at(self, name: str, generation: int) -> float | None:
        """Return when a status first acknowledged an edit, or None if none has."""
        return self._read.get((name, generation))

    def weight(self, name: str) -> int | None:
        """Return the candidate's current weight."""
        writes = self.writes.get(name)
        return writes[-1].weight if writes else None

    def since(self, name: str, moment: float) -> list[Write]:
        """Return the versions that arrived after a given time."""
        with self._lock:
            return [write for write in self.writes.get(name, ()) if write.at >= moment]

    def reached(self, name: str, weight: int, moment: float) -> Write | None:
        """Return the first version after a given time that has the given weight."""
        return next((w for w in self.since(name, moment) if w.weight == weight), None)

    def check(self) -> None:
        """Check that the watches have missed no events."""
        for watcher in self._watchers:
            if watcher.broken is not None:
                raise watcher.broken

    def close(self) -> None:
        """Stop watching."""
        for watcher in self._watchers:
            watcher.close()

    def _hear(self, kind: Kind, what: str, body: dict[str, Any], at: float) -> None:
        name = name_of(body)
        if kind == self._subject.own:
            self._own[name] = {"metadata": {}} if what == "DELETED" else body
            seen = (body.get("status") or {}).get("observedGeneration")
            if seen is not None:
                self._read.setdefault((name, int(seen)), at)
            return
        weight = None if what == "DELETED" else self._subject.weight(body)
        if weight is not None:
            with self._lock:
                self.writes[name].append(
                    Write(at=at, version=resource_version(body), weight=weight)
                )
