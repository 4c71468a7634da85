"""The ledger interface, independent of the storage backend."""

from collections.abc import Iterable
from datetime import timedelta
from typing import Protocol, Self

from sluice_ledger.audit import AuditLog
from sluice_ledger.batch import BatchResult
from sluice_ledger.erasure import ErasureStore
from sluice_ledger.monitoring import MonitoringStore
from sluice_ledger.prediction_log import PredictionPage
from sluice_ledger.queries import Query, Result
from sluice_ledger.recorded_inputs import InputStore
from sluice_ledger.records import (
    KpiEvent,
    Label,
    Prediction,
    Target,
)
from sluice_ledger.served_rows import ServedRowStore


class Ledger(MonitoringStore, ServedRowStore, InputStore, AuditLog, ErasureStore, Protocol):
    """Predictions joined with labels and events. Every write is idempotent."""

    def query(self, query: Query[Result]) -> Result:
        """Run one of `sluice_ledger.queries` on a consistent snapshot.

        Raises:
            StoreError: The rows cannot be read. Retry with the same cursor.
        """
        ...

    def in_namespace(self, namespace: str) -> Self:
        """Return a view with the records of one namespace. Closing either closes both.

        Deployment names, request IDs and event IDs need to be unique only within a namespace. With
        an empty namespace, each of them refers to the namespace that used it first.

        Raises:
            LedgerError: The name is not that of a Kubernetes namespace.
        """
        ...

    def append_predictions(self, predictions: Iterable[Prediction]) -> int:
        """Store the new predictions atomically and return how many were new.

        Raises:
            StoreError: Nothing was stored. A retry may help.
            RefusedError: Some records were permanently rejected. All others were stored.
        """
        ...

    def append_labels(self, labels: Iterable[Label]) -> int:
        """Store the new labels atomically and return how many were new.

        Raises:
            StoreError: Nothing was stored. A retry may help.
            RefusedError: Some records were permanently rejected. All others were stored.
        """
        ...

    def append_events(self, events: Iterable[KpiEvent]) -> int:
        """Store the new events atomically and return how many were new.

        Raises:
            StoreError: Nothing was stored. A retry may help.
            RefusedError: Some records were permanently rejected. All others were stored.
        """
        ...

    def take_labels(
        self, labels: Iterable[Label], *, answered_only: bool = False, receipt: str = ""
    ) -> BatchResult:
        """Store labels like `append_labels`, but report rejections in the result.

        Args:
            labels: The ground truth.
            answered_only: Whether to reject labels that have no matching prediction yet.
            receipt: See `RecordBatch.receipt`.

        Raises:
            StoreError: Nothing was stored. A retry may help.
        """
        ...

    def take_events(self, events: Iterable[KpiEvent]) -> BatchResult:
        """Store events like `append_events`, but report rejections in the result.

        Raises:
            StoreError: Nothing was stored. A retry may help.
        """
        ...

    def declare_targets(self, targets: Iterable[Target]) -> None:
        """Declare the classes that revisions can predict, which determine how labels are parsed.

        Raises:
            StoreError: Nothing was stored. A retry may help.
            RefusedError: Some records were permanently rejected. All others were stored.
        """
        ...

    def read_predictions(self, deployment: str, cursor: int) -> PredictionPage:
        """Return one page of the deployment's predictions after the cursor. Start with 0.

        Each prediction is returned once, including mirrored ones, but without its subject.

        Raises:
            StoreError: The rows cannot be read.
        """
        ...

    def read_retention_limit(self) -> timedelta | None:
        """Return the retention period, or None if it is unlimited or follows the gates' maturity.

        Raises:
            StoreError: The rows cannot be read.
        """
        ...

    def present_tick(self) -> int:
        """Return the current tick, which is the initial cursor for maturity queries.

        Raises:
            StoreError: The rows cannot be read.
        """
        ...

    def last_arrival(self) -> int:
        """Return the current cursor. Only records that arrive later come after it.

        Raises:
            StoreError: The rows cannot be read.
        """
        ...

    def close(self) -> None:
        """Close the store."""
        ...
