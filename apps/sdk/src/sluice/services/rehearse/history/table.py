"""The rows of a history in time order, and a model's predictions for them."""

from contextlib import ExitStack
from datetime import timedelta
from functools import cached_property
from typing import Any, Final

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray
from sluice_base.text import Text
from sluice_components.backtest.labels import read_labels
from sluice_components.errors import DataError
from sluice_components.predict.answers import Answers, BatchModel
from sluice_components.predict.inputs import InputReader
from sluice_components.predict.job import BatchJob, ModelChoice
from sluice_components.predict.model_rows import ModelRows
from sluice_components.predict.pieces import LocalPieces
from sluice_components.predict.source import SourceRows, read_rows
from sluice_components.predict.training_source import TrainingSource
from sluice_components.predict.views import add_view_features
from sluice_components.project.source import Source
from sluice_components.table.convert import Converted
from sluice_components.table.spool import open_spool
from sluice_package.package import ModelPackage
from sluice_package.schema import Column, ColumnType

_MICROSECONDS: Final = 1e6


class History:
    """A table whose rows are requests. All times are seconds since the epoch."""

    def __init__(
        self, stack: ExitStack, source: Source, target: str, time: str, label_delay: timedelta
    ) -> None:
        """Read and sort the table.

        Raises:
            DataError: The table cannot be read, lacks a column, or has a row without a valid time.
        """
        self.source, self.target, self.time = source, target, time
        self.job = BatchJob(model=ModelChoice(), source=source, target="", record=False)
        pieces = LocalPieces(stack.enter_context(open_spool()))
        self.rows = read_rows(self.job, TrainingSource(), (), pieces, lambda _: None)
        self.rows.require_columns([target], "which is the target")
        self.rows.require_columns([time], "which is the time column")
        self._order: Any = np.arange(pieces.rows)
        self.table = self.sort(self.rows)
        cells = self.read_column(time, ColumnType.TIMESTAMP).values
        if cells.null_count:
            first = np.asarray(cells.is_null()).argmax()
            raise DataError(
                f"{source.title}: {cells.null_count:,} of {len(cells):,} rows have no valid,"
                f" unambiguous time in {time!r}, first in row {first + 1}",
                hint=Text("use ISO 8601 times, remove these rows, or correct {--time}"),
                code="InvalidTime",
            )
        times = np.asarray(cells.cast(pa.timestamp("us")).cast(pa.int64()))
        self._order = np.argsort(times, kind="stable")
        self.table, self.microseconds = self.sort(self.rows), times[self._order]
        self.times = self.microseconds / _MICROSECONDS
        self.label_times = self.times + label_delay.total_seconds()

    def sort(self, rows: SourceRows) -> pa.Table:
        """Return the rows of this history's source in time order."""
        return pa.concat_tables(rows.pieces, promote_options="permissive").take(self._order)

    def read_column(self, name: str, kind: ColumnType) -> Converted:
        """Return a column as a type."""
        columns = [Column(name=name, type=kind, nullable=True)]
        return InputReader(self.rows, self.source, TrainingSource(), columns, "").convert(
            self.table
        )[name]

    def read_labels(self, package: ModelPackage) -> NDArray[Any]:
        """Return each label as a model's class or as a number. A missing one is None or NaN."""
        labels = read_labels(self.target, [ModelRows("", package)], self.read_column)
        missing: Any = None if package.contract.classes else np.nan
        # A later model may learn a class that this one lacks.
        names = labels.values if labels.texts is None else labels.texts
        return np.where(labels.known, np.where(labels.unknown, names, labels.values), missing)

    def select_known(self, now: float) -> pa.Table:
        """Return the rows whose labels have arrived."""
        return self.table.filter(self.label_times < now)


class Model:
    """A model version that predicts the rows of a history as a batch would."""

    def __init__(self, package: ModelPackage, history: History) -> None:
        self.package, self._history = package, history
        self.batch, self.training = BatchModel(package), TrainingSource.from_package(package)

    def predict(self, rows: NDArray[np.intp], *, summarizes: bool = False) -> Answers:
        """Predict or reject the rows at these positions."""
        cells = {
            name: Converted(values=one.values.take(rows), unreadable=one.unreadable.take(rows))
            for name, one in self._cells.items()
        }
        return self.batch.answer(cells, summarizes=summarizes)

    @cached_property
    def _cells(self) -> dict[str, Converted]:
        history, training = self._history, self.training
        with ExitStack() as stack:
            rows = add_view_features(history.rows, history.job, training, "", stack)
            reader = InputReader(rows, history.source, training, self.batch.columns, "")
            return reader.convert(history.table if rows is history.rows else history.sort(rows))
