"""Parses the metrics of a stream process: its workers, its routes and its record counts."""

from collections import Counter, defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from prometheus_client.parser import text_string_to_metric_families
from sluice_core.api.status import StreamWorkerStatus

SCORER = "scorer"
"""The name of the worker that scores the input topic."""
STARTING, WAITING = "Starting", "Waiting"
OK, REJECTED, FAILED = "ok", "rejected", "failed"
_PREFIX = "sluice_stream_"
_COUNTERS = {
    "records_total": ("revision", "outcome"),
    "mirrored_total": ("revision", "outcome"),
    "record_seconds_bucket": ("revision", "le"),
    "users_total": ("rollout", "count"),
}
"""The labels that identify the owner of each counter, and what it counts."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Report:
    """What one process reported at one moment."""

    process: str
    """Identifies the counters. It changes whenever they restart from zero."""
    started_at: float = 0.0
    """When the counters began, in Unix time."""
    workers: tuple[StreamWorkerStatus, ...] = ()
    epoch: int | None = None
    """The version of the traffic that the scorer uses. None without a scorer."""
    candidate_weight: int = 0
    outcomes: Mapping[str, Counter[str]] = field(default_factory=dict)
    """Records by revision and outcome, including mirrored ones."""
    buckets: Mapping[str, Counter[str]] = field(default_factory=dict)
    """Timed records by revision, cumulative for each bucket edge in seconds."""
    users: Mapping[str, Counter[str]] = field(default_factory=dict)
    """The counters of `gateway/users.lua`, by attempt."""

    @property
    def scorer(self) -> StreamWorkerStatus | None:
        """The status of the scorer, if the process runs one."""
        return next((one for one in self.workers if one.name == SCORER), None)


def parse_start_time(process: str) -> float:
    """Return when the counters of a `Report.process` began, in Unix time."""
    return float(process.rpartition("@")[2])


def parse_report(replica: str, text: str) -> Report:
    """Parse the Prometheus text format.

    Raises:
        ValueError: The text has another format.
    """
    gauges: dict[str, float] = {}
    workers: dict[str, dict[str, Any]] = defaultdict(dict)
    counters: dict[str, dict[str, Counter[str]]] = {name: {} for name in _COUNTERS}
    for family in text_string_to_metric_families(text):
        for sample in family.samples:
            name, labels = sample.name.removeprefix(_PREFIX), sample.labels
            if name in _COUNTERS:
                owner, key = (labels.get(label, "") for label in _COUNTERS[name])
                key = repr(float(key)) if name == "record_seconds_bucket" else key
                table = counters["records_total" if name == "mirrored_total" else name]
                table.setdefault(owner, Counter())[key] += int(sample.value)
            elif name == "state":
                workers[labels.get("worker", "")] |= labels
            elif name in {"lag_records", "lag_seconds"}:
                workers[labels.get("worker", "")][name] = round(sample.value, 1)
            else:
                gauges[name] = sample.value
    started_at = gauges.get("start_time_seconds", 0.0)
    return Report(
        process=f"{replica}@{started_at:.3f}",
        started_at=started_at,
        workers=tuple(
            StreamWorkerStatus.model_validate(fields | {"name": name})
            for name, fields in workers.items()
        ),
        epoch=int(gauges["epoch"]) if "epoch" in gauges else None,
        candidate_weight=int(gauges.get("candidate_weight", 0)),
        outcomes=counters["records_total"],
        buckets=counters["record_seconds_bucket"],
        users=counters["users_total"],
    )
