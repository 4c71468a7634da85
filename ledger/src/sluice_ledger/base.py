"""Base classes shared by the ledger implementations."""

from abc import ABC, abstractmethod
from collections.abc import Iterable
from typing import Self

from sluice_ledger.batch import BatchResult
from sluice_ledger.errors import RefusedError
from sluice_ledger.query_methods import QueryMethods
from sluice_ledger.records import KpiEvent, Label, Prediction


class ClosableLedger(QueryMethods, ABC):
    """A ledger that is closed at the end of a `with` block."""

    @abstractmethod
    def close(self) -> None:
        """See `Ledger.close`."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class DatabaseLedger(ClosableLedger):
    """A ledger that validates and stores records directly in a database."""

    _name: str
    """The ledger's location, as shown in error messages."""

    def append_predictions(self, predictions: Iterable[Prediction]) -> int:
        """See `Ledger.append_predictions`."""
        return self._require_all_kept(self._take_predictions(predictions))

    def append_labels(self, labels: Iterable[Label]) -> int:
        """See `Ledger.append_labels`."""
        return self._require_all_kept(self.take_labels(labels))

    def append_events(self, events: Iterable[KpiEvent]) -> int:
        """See `Ledger.append_events`."""
        return self._require_all_kept(self.take_events(events))

    @abstractmethod
    def take_labels(self, labels: Iterable[Label], *, answered_only: bool = False) -> BatchResult:
        """See `Ledger.take_labels`."""

    @abstractmethod
    def take_events(self, events: Iterable[KpiEvent]) -> BatchResult:
        """See `Ledger.take_events`."""

    @abstractmethod
    def _take_predictions(self, predictions: Iterable[Prediction]) -> BatchResult:
        """Store predictions and return the outcome. Rejected records do not raise an error."""

    def _require_all_kept(self, result: BatchResult) -> int:
        """Return the number of new records, or raise `RefusedError` if any was rejected."""
        if result.refused:
            raise RefusedError(self._name, result.refused)
        return result.new
