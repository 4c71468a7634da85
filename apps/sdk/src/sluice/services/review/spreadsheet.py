"""Exports review rows as CSV for a spreadsheet, and reads the labels back."""

from collections.abc import Sequence
from pathlib import Path

import pandas as pd
from sluice_components.quarantine import write_spreadsheet
from sluice_ledger.monitoring import ReviewRow
from sluice_package.atomic_write import replace_atomically

from sluice.services.labels import table_file
from sluice.services.review.packed_row import FIELD, MAX_CELL, pack_row, unpack_row
from sluice.services.review.queue import GivenLabel, find_login, format_inputs


def write_rows(rows: Sequence[ReviewRow], file: Path) -> None:
    """Write the rows with the editable columns first. Inputs are prefixed to avoid collisions."""
    lines = [
        {
            "label": "",
            "by": "",
            "prediction": row.prediction,
            "confidence": "" if row.confidence is None else f"{row.confidence:.2f}",
            "reason": row.reason.value,
            "request": row.request_id,
            "position": row.row,
            **{f"input.{name}": text[:MAX_CELL] for name, text in format_inputs(row).items()},
        }
        for row in rows
    ]
    file.parent.mkdir(parents=True, exist_ok=True)
    with replace_atomically(file) as draft:
        write_spreadsheet(pd.DataFrame(lines).assign(**{FIELD: list(map(pack_row, rows))}), draft)


def read_rows(file: Path, by: str, encoding: str | None) -> list[GivenLabel]:
    """Read one label per row.

    Raises:
        LedgerError: A row is invalid.
    """
    columns = table_file.Columns(required=(FIELD, "label"), optional=("label", "by"))
    return [_parse_line(line, by) for line in table_file.read_rows(file, columns, encoding)]


def _parse_line(line: table_file.TableRow, by: str) -> GivenLabel:
    cells = line.cells
    row = unpack_row(cells[FIELD], line.location)
    return GivenLabel(row, cells["label"], cells["by"] or by or find_login(), line.location)
