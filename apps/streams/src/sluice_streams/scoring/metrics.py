"""The scorer's metrics, from which the operator takes its evidence."""

import time
from collections.abc import Callable

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram

from sluice_streams.scoring.batch import OUTCOMES, ScoredBatch, Share
from sluice_streams.scoring.routes import Routes
from sluice_streams.scoring.users import UserCounter

EDGES_MS = (0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10_000, 30_000, 60_000)
"""The gateway's latency buckets, so that a gate's threshold is an edge of both."""
DROPPED = "dropped"


class ScoringMetrics:
    """Records are counted after their commit, so a replay never counts twice."""

    def __init__(
        self, registry: CollectorRegistry, deployment: str, find_applied: Callable[[], Routes]
    ) -> None:
        """`find_applied` returns the oldest routes under which results can still be committed."""

        def count(name: str, text: str, *labels: str) -> Counter:
            return Counter(name, text, ("deployment", *labels), registry=registry)

        def follow(name: str, text: str, read: Callable[[], float]) -> None:
            Gauge(name, text, ["deployment"], registry=registry).labels(deployment).set_function(
                read
            )

        self._deployment = deployment
        self._records = count(
            "sluice_stream_records", "Records by assigned revision", "revision", "outcome"
        )
        self._mirrored = count(
            "sluice_stream_mirrored", "Records for the shadow", "revision", "outcome"
        )
        self._delivered = count(
            "sluice_stream_delivered", "Records in the output or rejected topic", "result"
        )
        self._users = count(
            "sluice_stream_users", "The counts by user of one attempt", "rollout", "count"
        )
        self._seconds = Histogram(
            "sluice_stream_record_seconds",
            "The model server's time for one record of each micro-batch",
            ("deployment", "revision"),
            buckets=[edge / 1000 for edge in EDGES_MS],
            registry=registry,
        )
        follow("sluice_stream_epoch", "The applied traffic epoch", lambda: find_applied().epoch)
        follow(
            "sluice_stream_candidate_weight",
            "The applied weight of the candidate",
            lambda: find_applied().weight,
        )
        self._declared: set[str] = set()
        self._user_counter = "", UserCounter()

    def declare(self, routes: Routes) -> None:
        """Start the series of new revisions at zero."""
        for revision in {routes.stable, routes.candidate} - self._declared - {""}:
            self._declared.add(revision)
            self._seconds.labels(self._deployment, revision)
            for outcome in OUTCOMES:
                self._records.labels(self._deployment, revision, outcome)
                self._mirrored.labels(self._deployment, revision, outcome)

    def count_batch(self, batch: ScoredBatch, *, total: int, rejected: int) -> None:
        """Count a committed batch of `total` messages."""
        self._delivered.labels(self._deployment, "scored").inc(total - rejected)
        self._delivered.labels(self._deployment, "rejected").inc(rejected)
        if batch.routes.candidate:  # first, so that the user of every counted record is known
            self._count_users(batch)
        for share in (batch.stable, batch.candidate):
            self._count_share(self._records, share)

    def count_mirrored(self, share: Share) -> None:
        """Count the records that the shadow has received."""
        self._count_share(self._mirrored, share)

    def count_dropped(self, revision: str, records: int) -> None:
        """Count the records that the shadow was too slow for."""
        self._mirrored.labels(self._deployment, revision, DROPPED).inc(records)

    def _count_share(self, counter: Counter, share: Share) -> None:
        for outcome, records in (+share.count()).items():
            counter.labels(self._deployment, share.revision, outcome).inc(records)
        if share.seconds is not None:
            self._seconds.labels(self._deployment, share.revision).observe(share.seconds)

    def _count_users(self, batch: ScoredBatch) -> None:
        rollout = f"{batch.routes.candidate}_{batch.routes.attempt}"
        if rollout != self._user_counter[0]:
            self._user_counter = rollout, UserCounter()
        for name, gain in self._user_counter[1].count(batch, time.time()).items():
            self._users.labels(self._deployment, rollout, name).inc(gain)
