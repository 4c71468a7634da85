"""The service's Prometheus metrics."""

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram, generate_latest

TEXT = "text/plain; version=0.0.4; charset=utf-8"


class Metrics:
    """Metrics with their own registry, so that several services can run in one process."""

    def __init__(self) -> None:
        self.registry = CollectorRegistry()
        self.records = Counter(
            "sluice_ledger_records",
            "Submitted records, by kind and outcome",
            ["kind", "fate"],
            registry=self.registry,
        )
        self.requests = Counter(
            "sluice_ledger_requests",
            "Requests, by path and status",
            ["path", "status"],
            registry=self.registry,
        )
        self.checkpoints_failing = Gauge(
            "sluice_ledger_checkpoints_failing",
            "1 if the last attempt to sign and copy a checkpoint of the audit log failed or hangs",
            registry=self.registry,
        )
        self.archive_failing = Gauge(
            "sluice_ledger_archive_failing",
            "1 if the last attempt to update the archive of predictions failed",
            registry=self.registry,
        )
        self._measure_database()
        self._measure_retention()

    def _measure_database(self) -> None:
        self.waiting_bytes = Gauge(
            "sluice_ledger_waiting_bytes",
            "Bytes of request bodies in memory; at the limit, requests get HTTP 429",
            registry=self.registry,
        )
        self.commit_seconds = Histogram(
            "sluice_ledger_commit_seconds",
            "Duration of a database commit in seconds",
            buckets=(0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30),
            registry=self.registry,
        )
        self.commit_records = Histogram(
            "sluice_ledger_commit_records",
            "Records per database commit",
            buckets=(1, 10, 100, 500, 1_000, 2_500, 5_000, 10_000, 20_000),
            registry=self.registry,
        )
        self.store_errors = Counter(
            "sluice_ledger_store_errors",
            "Failed database commits and partition maintenance runs",
            registry=self.registry,
        )

    def _measure_retention(self) -> None:
        self.retention_days = Gauge(
            "sluice_ledger_retention_days",
            "The retention period that currently applies",
            registry=self.registry,
        )
        self.possibly_expired = Counter(
            "sluice_ledger_possibly_expired_records",
            "Labels and events that matched no prediction, in a ledger that has deleted some",
            ["kind"],
            registry=self.registry,
        )
        self.dropped_days = Counter(
            "sluice_ledger_dropped_days",
            "Daily partitions dropped after the retention period",
            registry=self.registry,
        )

    def text(self) -> bytes:
        """Return the metrics in the Prometheus text format."""
        return generate_latest(self.registry)
