"""Measure what the controller and its dependencies consume during one phase of a benchmark."""

import time
from collections.abc import Callable
from dataclasses import dataclass

from account import Usage, by_resource, by_verb
from rig import REPLICAS, Rig


@dataclass(frozen=True, slots=True, kw_only=True)
class Phase:
    """Resource usage during one phase."""

    seconds: float
    cores: float
    """The controller's CPU seconds per second."""
    rss_mib: float
    """The highest memory usage seen at the end of the phase."""
    reads: int
    writes: int
    verbs: dict[str, int]
    resources: dict[str, int]
    """Requests by verb and resource."""
    queries_per_second: float
    """Queries per second to the fake Prometheus."""
    others: dict[str, float]
    """Cores used by each other process."""

    @property
    def requests_per_second(self) -> float:
        """The rate of API server requests, excluding watches."""
        return (self.reads + self.writes) / self.seconds

    def row(self) -> dict[str, object]:
        """Return the figures for the table and the result file."""
        return {
            "seconds": round(self.seconds, 1),
            "cores": round(self.cores, 4),
            "rss_mib": round(self.rss_mib),
            "requests_per_second": round(self.requests_per_second, 2),
            "reads_per_second": round(self.reads / self.seconds, 3),
            "writes_per_second": round(self.writes / self.seconds, 2),
            "queries_per_second": round(self.queries_per_second, 2),
            "verbs": self.verbs,
            "resources": self.resources,
            "cores_of_others": {name: round(cores, 3) for name, cores in self.others.items()},
        }


def measured(rig: Rig, during: Callable[[], None]) -> Phase:
    """Measure the newest replica, which is the leader, while an action runs."""
    number = max(rig.replicas)
    began, queries = time.time(), rig.seen()["queries"]
    before, others = rig.usage(number), rig.others()
    during()
    ended = time.time()
    after, seconds = rig.usage(number), ended - began
    asked = rig.requests.between(began, ended, REPLICAS[number])
    return Phase(
        seconds=seconds,
        cores=_cores(before, after, seconds),
        rss_mib=max(before.rss_mib, after.rss_mib),
        reads=sum(one.is_read for one in asked),
        writes=sum(one.is_write for one in asked),
        verbs=by_verb(asked),
        resources=by_resource(asked),
        queries_per_second=(rig.seen()["queries"] - queries) / seconds,
        others={name: _cores(others[name], usage, seconds) for name, usage in rig.others().items()},
    )


def quiet(rig: Rig, seconds: float) -> None:
    """Wait, and check that all required processes keep running."""
    end = time.monotonic() + seconds
    while (left := end - time.monotonic()) > 0:
        rig.check()
        time.sleep(min(left, 1.0))


def _cores(before: Usage, after: Usage, seconds: float) -> float:
    return (after.cpu_seconds - before.cpu_seconds) / seconds
