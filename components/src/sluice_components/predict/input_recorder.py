"""Stores the inputs of a batch under `spec.recording`. A failure does not fail the batch."""

from collections.abc import Sequence
from contextlib import suppress
from itertools import compress
from typing import Any

import pyarrow as pa
from sluice_core.text import format_count
from sluice_ledger.errors import LedgerError, StoreError
from sluice_ledger.input_table import UNFIT_ROW, InputTable, list_subjects
from sluice_ledger.recorded_inputs import InputBlock, InputStore, is_sampled
from sluice_ledger.records import Prediction
from sluice_package.package import ModelPackage
from sluice_package.recorded_columns import find_recorded_columns

from sluice_components.errors import ContractError
from sluice_components.retry import retry
from sluice_components.table.convert import convert_column


class BatchInputRecorder:
    """Samples and sends the rows of one batch."""

    def __init__(self, ledger: InputStore, deployment: str, package: ModelPackage) -> None:
        """Read the deployment's policy."""
        self._ledger, self._deployment = ledger, deployment
        self._layout = find_recorded_columns(package)
        self._keys = [key.name for key in package.views.keys] if package.views else []
        self._dropped, self._problem, self._has_failed = 0, "", False
        self._policy = ledger.read_recording(deployment).policy

    def add(self, predictions: Sequence[Prediction], parts: Sequence[pa.StructArray]) -> None:
        """Store the sampled rows, whose columns are the fields of `parts`."""
        if (policy := self._policy) is None:
            return
        mask = [is_sampled(one.request_id, 0, policy.sample_rate) for one in predictions]
        if not any(mask):
            return
        tables = (pa.Table.from_struct_array(one.filter(mask)) for one in parts)
        columns = {name: one[name] for one in tables for name in one.column_names}
        for block in self._build_table(list(compress(predictions, mask)), columns).split(policy):
            if block is None:
                self._dropped, self._problem = self._dropped + 1, UNFIT_ROW
            elif self._has_failed or not self._send(block):
                self._dropped += block.count_rows()

    def finish(self) -> list[str]:
        """Report the dropped rows to the ledger, and return a warning if there are any."""
        if not self._dropped:
            return []
        with suppress(LedgerError):
            self._ledger.report_dropped_inputs(self._deployment, self._dropped, self._problem)
        rows = format_count(self._dropped, "row")
        return [f"the inputs of {rows} were not recorded: {self._problem}"]

    def _send(self, block: InputBlock) -> bool:
        try:
            retry(lambda: self._ledger.append_inputs(block), StoreError)
        except LedgerError as error:
            self._problem, self._has_failed = str(error), True
        return not self._has_failed

    def _build_table(
        self, rows: Sequence[Prediction], columns: dict[str, pa.ChunkedArray]
    ) -> InputTable:
        # An invalid segment column is omitted, because null would mean a missing value.
        for one in (one for one in self._layout.optional if one.name in columns):
            with suppress(ContractError):
                found = convert_column(columns.pop(one.name), one.type, one.name)
                if found.unreadable.null_count == len(rows):
                    columns[one.name] = found.values
        types = {name: kind for name, kind in self._layout.types.items() if name in columns}
        keys = [_to_cells(columns[name]) for name in self._keys]
        header = InputBlock(
            deployment=self._deployment,
            revision=rows[0].revision,
            requests=[(one.request_id, one.at, [0]) for one in rows],
            types=types,
            withheld=self._layout.withheld,
            body="",
            subjects=list_subjects((), [one.row_subject for one in rows], keys),
        )
        return InputTable(header, {name: _to_cells(columns[name]) for name in types})


def _to_cells(values: pa.ChunkedArray) -> list[Any]:
    if pa.types.is_timestamp(values.type):
        values = values.cast(pa.timestamp("us"), safe=False).cast(pa.int64())
    return list(values.to_pylist())
