"""Parses numbers with thousands separators, using the style of the file's other numbers.

For example, 1.234 means 1234 in a file that also has 1000,50, but not in one that has 0.5.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import replace

from sluice_ledger.errors import LedgerError

from sluice.services.csv_table import TableRow

_GROUPED = re.compile(r"[-+]?[1-9][0-9]{0,2}(?:[.,][0-9]{3})+(?:[.,][0-9]*)?")
_OPEN_POINT = re.compile(r"[-+]?[1-9][0-9]{0,2}\.[0-9]{3}")
"""Matches a number whose point could be a decimal point or a thousands separator."""


def read_thousands(lines: Sequence[TableRow], column: str) -> Sequence[TableRow]:
    """Return the rows with the thousands separators in one column normalized for Python.

    If no number in the file establishes a style, the rows are unchanged.

    Raises:
        LedgerError: A number is ambiguous, and the file has or may have decimal commas.
    """
    texts = [line.values[column] for line in lines]
    grouped = [index for index, text in enumerate(texts) if _GROUPED.fullmatch(text)]
    if not grouped:
        return lines
    # These are slow to import, and few files need them.
    import pyarrow as pa  # noqa: PLC0415
    from sluice_components.table.cells import NumberEvidence, to_plain_numbers  # noqa: PLC0415
    from sluice_components.table.format import NumberStyle  # noqa: PLC0415

    cells = pa.chunked_array([pa.array(texts, pa.string())])
    signs = NumberEvidence.count(cells)
    if bool(signs.comma) == bool(signs.point):
        if signs.comma or signs.open_comma:
            _refuse_open_point((lines[index] for index in grouped), column)
        return lines
    plain = to_plain_numbers(cells, NumberStyle.COMMA if signs.comma else NumberStyle.POINT)
    read = list(lines)
    for index in grouped:
        values = {**lines[index].values, column: plain[index].as_py()}
        read[index] = replace(lines[index], values=values)
    return read


def _refuse_open_point(lines: Iterable[TableRow], column: str) -> None:
    for line in lines:
        if _OPEN_POINT.fullmatch(text := line.values[column]):
            raise LedgerError(
                f"{line.location}: {column} {text!r} is ambiguous, because it could mean"
                f" {text.replace('.', '')} or {text}; use one decimal separator throughout the file"
                " and no thousands separators (nothing was submitted)",
                code="AmbiguousNumber",
            )
