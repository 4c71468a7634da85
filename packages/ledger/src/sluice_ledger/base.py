"""Base classes shared by the ledger implementations."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from datetime import timedelta
from typing import Self

from sluice_ledger.audit.copies import SignedAuditLog
from sluice_ledger.batch import BatchResult, RecordBatch, add_refusals, find_subjects
from sluice_ledger.errors import Refusal, RefusedError
from sluice_ledger.monitoring import PAGE_ROWS
from sluice_ledger.namespaces import NamespacedStore, qualify
from sluice_ledger.prediction_log import PredictionPage, build_page
from sluice_ledger.queries import Query, Result, RolloutQueueQuery
from sluice_ledger.records import Conflicts, KpiEvent, Label, Prediction
from sluice_ledger.snapshot import Snapshot
from sluice_ledger.subject_index import SubjectIndex
from sluice_ledger.ticks import TickClock
from sluice_ledger.validation import validate_records


class ClosableLedger(ABC):
    """A ledger that is closed at the end of a `with` block."""

    @abstractmethod
    def close(self) -> None:
        """See `Ledger.close`."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class DatabaseLedger(NamespacedStore, SignedAuditLog, ClosableLedger):
    """A ledger that validates and stores records directly in a database."""

    _name: str
    """The ledger's location, as shown in error messages."""
    _clock: Callable[[], float]
    _ticks: TickClock

    def append_predictions(self, predictions: Iterable[Prediction]) -> int:
        """See `Ledger.append_predictions`."""
        fit, refusals = validate_records(predictions)
        batch = RecordBatch(predictions=tuple(fit), subjects=find_subjects(fit))
        return self._require_all_kept(self._append_one(batch, refusals))

    def append_labels(self, labels: Iterable[Label]) -> int:
        """See `Ledger.append_labels`."""
        return self._require_all_kept(self.take_labels(labels))

    def append_events(self, events: Iterable[KpiEvent]) -> int:
        """See `Ledger.append_events`."""
        return self._require_all_kept(self.take_events(events))

    def take_labels(
        self, labels: Iterable[Label], *, answered_only: bool = False, receipt: str = ""
    ) -> BatchResult:
        """See `Ledger.take_labels`."""
        fit, refusals = validate_records(labels)
        batch = RecordBatch(
            labels=tuple(fit),
            subjects=find_subjects(fit),
            answered_only=answered_only,
            receipt=receipt,
        )
        return self._append_one(batch, refusals)

    def take_events(self, events: Iterable[KpiEvent]) -> BatchResult:
        """See `Ledger.take_events`."""
        fit, refusals = validate_records(events)
        batch = RecordBatch(events=tuple(fit), subjects=find_subjects(fit))
        return self._append_one(batch, refusals)

    def query(self, query: Query[Result]) -> Result:
        """See `Ledger.query`."""
        if query.needs_current_tick:
            self._advance_tick()
        if isinstance(query, RolloutQueueQuery) and query.draws:
            self._draw_reviews(query.deployment)
        may_claim = not isinstance(query, RolloutQueueQuery)
        query = replace(query, deployment=self._find_key(query.deployment, may_claim=may_claim))
        with self._snapshot() as snapshot:
            return query.evaluate(snapshot)

    @abstractmethod
    def _draw_reviews(self, name: str) -> None:
        """Draw the rows that a deployment's `ReviewRequest` lacks."""

    def read_predictions(self, deployment: str, cursor: int) -> PredictionPage:
        """See `Ledger.read_predictions`."""
        values = {"deployment": self._find_key(deployment), "cursor": cursor, "most": PAGE_ROWS + 1}
        prefix = qualify(self._namespace, "") if self._namespace else ""
        with self._snapshot() as snapshot:
            return build_page(snapshot.read_log(values), max(cursor, snapshot.last), prefix)

    def present_tick(self) -> int:
        """See `Ledger.present_tick`."""
        self._advance_tick()
        with self._snapshot() as snapshot:
            return snapshot.tick

    def last_arrival(self) -> int:
        """See `Ledger.last_arrival`."""
        with self._snapshot() as snapshot:
            return snapshot.last

    def conflicts(self) -> Conflicts:
        """Return the number of records that conflicted with stored ones.

        Raises:
            StoreError: The rows cannot be read.
        """
        with self._snapshot() as snapshot:
            rows = snapshot.select("SELECT kind, COUNT(*) FROM conflict GROUP BY kind", {})
        counts = {f"{kind}s": count for kind, count in rows}
        return Conflicts(**{"predictions": 0, "labels": 0} | counts)

    @abstractmethod
    def append(self, batches: Sequence[RecordBatch]) -> tuple[BatchResult, ...]:
        """Store all batches in one atomic commit and return the outcome of each.

        The records must have passed `validation`. Each batch names its own namespace.

        Raises:
            StoreError: Nothing was stored. A retry may help.
        """

    def read_retention(self) -> timedelta | None:
        """Return how long predictions are kept, or None if that is unlimited or unknown."""
        with self._snapshot() as snapshot:
            return snapshot.read_retention()

    def read_retention_limit(self) -> timedelta | None:
        """Return the period that applies now. See `Ledger.read_retention_limit`."""
        return self.read_retention()

    @abstractmethod
    def _snapshot(self) -> AbstractContextManager[Snapshot]:
        """Open a read transaction."""

    @abstractmethod
    def _store_tick(self, tick: int) -> None:
        """Set the ledger's tick, unless it is already later."""

    def _advance_tick(self) -> None:
        """Advance the tick, so that predictions mature even if nothing is written."""
        with self._snapshot() as snapshot:
            stored = snapshot.tick
        if (now := self._ticks.advance(stored)) > stored:
            self._store_tick(now)

    def _admit(self, index: SubjectIndex, batches: Sequence[RecordBatch]) -> None:
        links = [one for batch in batches for one in batch.subjects]
        index.admit(links, {one.request_id for batch in batches for one in batch.records})

    def _report_expiry(
        self, results: tuple[BatchResult, ...], find_period: Callable[[], timedelta | None]
    ) -> tuple[BatchResult, ...]:
        """Add the retention period to the results whose unmatched records it can explain.

        `find_period` returns None unless predictions may have expired.
        """
        period = find_period() if any(one.unanswered for one in results) else None
        if period is None:
            return results
        return tuple(
            replace(one, retention_days=period.days) if one.unanswered else one for one in results
        )

    def _append_one(self, batch: RecordBatch, refusals: Sequence[Refusal]) -> BatchResult:
        (result,) = self.append([replace(batch, namespace=self._namespace)])
        return add_refusals(result, refusals)

    def _require_all_kept(self, result: BatchResult) -> int:
        """Return the number of new records, or raise `RefusedError` if any was rejected."""
        if result.refused:
            raise RefusedError(self._name, result.refused)
        return result.new
