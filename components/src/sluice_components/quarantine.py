"""Formats quarantined rows as a one-line summary of reasons or as a spreadsheet."""

import re
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from sluice_core.text import format_count

if TYPE_CHECKING:  # slow to import, and not needed to format reasons
    import pandas as pd

_FORMULA: Final = re.compile(r"[=+\-@\t\r]")
"""Matches the start of a cell that a spreadsheet would run as a formula.

Source: OWASP, CSV Injection.
"""
_NUMBER: Final = re.compile(r"[+-]?[\d.,]+(?:[eE][+-]?\d+)?")


def write_spreadsheet(rows: "pd.DataFrame", file: Path) -> None:
    """Write a CSV file that Excel opens in the right encoding, with formulas escaped."""
    _escape(rows).to_csv(file, index=False, encoding="utf-8-sig")


def write_spreadsheet_of(table: Path | str, file: Path) -> None:
    """Convert a Parquet file of any size like `write_spreadsheet`."""
    from sluice_components.dataset import Dataset  # noqa: PLC0415 - imports pandas

    dataset = Dataset.open(table)
    write_spreadsheet(dataset.schema.empty_table().to_pandas(), file)
    for rows in dataset.iter_frames():
        _escape(rows).to_csv(file, mode="a", header=False, index=False, encoding="utf-8")


def _escape(rows: "pd.DataFrame") -> "pd.DataFrame":
    named = rows.rename(columns=_keep_text)
    return named.assign(**named.select_dtypes(exclude="number").map(_keep_text))


def _keep_text(cell: Any) -> Any:
    if isinstance(cell, str) and _FORMULA.match(cell) and not _NUMBER.fullmatch(cell):
        return f"'{cell}"
    return cell


def format_reasons(reasons: Mapping[str, int], examples: Mapping[str, str], most: int = 3) -> str:
    """Format the most frequent reasons with their counts and first examples.

    Args:
        reasons: Row counts by reason, most frequent first.
        examples: An example cell for each reason that has one.
        most: The maximum number of reasons to list.
    """
    named = [
        f"{reason} ({format_count(int(count), 'row')}"
        + (f", first: {examples[reason]})" if reason in examples else ")")
        for reason, count in list(reasons.items())[:most]
    ]
    more = len(reasons) - len(named)
    return ", ".join(named) + (f", and {format_count(more, 'more reason')}" if more else "")


if __name__ == "__main__":  # `python -m sluice_components.quarantine TABLE FILE`
    write_spreadsheet_of(sys.argv[1], Path(sys.argv[2]))
