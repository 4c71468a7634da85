"""Read delimiter-separated text files such as CSV."""

import csv
from collections import deque
from collections.abc import Generator, Iterator, Sequence
from contextlib import contextmanager
from itertools import chain, islice
from typing import Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.csv as pacsv
from numpy.typing import NDArray
from sluice_core.text import format_count

from sluice_components.errors import SourceError
from sluice_components.table.file import (
    ConvertedStream,
    LimitedStream,
    TableFile,
    Utf8Stream,
    decode_stream,
    explain_encoding,
    iter_lines,
    open_content,
)
from sluice_components.table.layout import BLANKS, Layout, refuse_quoted_lines
from sluice_components.table.totals import StreamWithoutTotals

_BLOCK_BYTES: Final = 2**24
_BLOCK_ROWS: Final = 2**16
_SCAN_BYTES: Final = 2**22
_LEAST_ZEROS: Final = 64
_SHOWN: Final = 60
_NEWLINE, _QUOTE = ord("\n"), ord('"')
_END_MARK: Final = "\x1e"
"""The start of a sentinel line appended to the text. Arrow silently reads an unclosed quote to the
end of the file, in which case it never reports this line."""
_END_LINE: Final = "\udc00"
"""The sentinel for the `csv` module, which does the same. No decoded text contains a surrogate."""

Positions = Sequence[int]


def read_delimited(
    file: TableFile, layout: Layout, positions: Positions
) -> tuple[pa.Table, NDArray[np.int64]]:
    """Return the selected columns as text, named by position, and each row's line number.

    Raises:
        SourceError: A row has the wrong number of fields. The message includes its line number.
    """
    if layout.separator == BLANKS:
        table = pa.concat_tables(_iter_blank_separated(file, layout, positions))
        return table, _find_lines(file, layout, table.num_rows)
    with _arrow_errors(file, layout) as on_row, open_text(file, layout) as stream:
        table = pacsv.read_csv(
            _mark_end(stream, file, layout), **_options(layout, positions, on_row, threads=True)
        )
        lines = getattr(stream, "lines", None)
    if lines == layout.first_line + table.num_rows:  # the usual case: one line per row
        return table, np.arange(layout.first_line + 1, lines + 1)
    return table, _find_lines(file, layout, table.num_rows)


def iter_delimited(
    file: TableFile, layout: Layout, positions: Positions, block_bytes: int = _BLOCK_BYTES
) -> Iterator[pa.Table]:
    """Yield the selected columns as text in chunks, named by position."""
    if layout.separator == BLANKS:
        yield from _iter_blank_separated(file, layout, positions)
        return
    with _arrow_errors(file, layout) as on_row, open_text(file, layout) as stream:
        options = _options(layout, positions, on_row, threads=False)
        options["read_options"].block_size = block_bytes
        reader = pacsv.open_csv(_mark_end(stream, file, layout), **options)
        yield from (pa.table(batch) for batch in reader)


def iter_line_numbers(file: TableFile, layout: Layout) -> Generator[NDArray[np.int64]]:
    """Yield the line numbers that `read_delimited` returns, in chunks of any size.

    Only the number of rows shows whether they are right, so this reads the file first.
    """
    lines = None
    if layout.separator == BLANKS:
        rows = sum(1 for _ in iter_rows(file, layout))
    else:
        with _arrow_errors(file, layout) as on_row, open_text(file, layout) as stream:
            options = _options(layout, [0], on_row, threads=False)
            options["read_options"].block_size = _SCAN_BYTES
            rows = sum(map(len, pacsv.open_csv(_mark_end(stream, file, layout), **options)))
            lines = getattr(stream, "lines", None)
    is_regular = lines == layout.first_line + rows
    if not is_regular and sum(map(len, _iter_found_lines(file, layout))) == rows:
        yield from _iter_found_lines(file, layout)
        return
    for start in range(0, rows, _BLOCK_ROWS):
        numbers = layout.first_line + 1 + np.arange(start, min(rows, start + _BLOCK_ROWS))
        yield numbers if is_regular else np.zeros_like(numbers)


@contextmanager
def open_text(file: TableFile, layout: Layout) -> Iterator[Any]:
    """Open a file as UTF-8 text, without its totals and the spaces before opening quotes."""
    with explain_encoding(file, layout.encoding), open_content(file) as content:
        stream: Any = Utf8Stream(content, layout.encoding)
        if layout.has_late_quotes:
            stream = ConvertedStream(stream, _QuoteShifter(layout.separator).convert)
        is_aligned = layout.separator == BLANKS
        yield stream if is_aligned else StreamWithoutTotals(stream, layout.separator)


def _mark_end(stream: Any, file: TableFile, layout: Layout) -> ConvertedStream:
    """Append a sentinel line that has one field too many to the stream."""
    marks = iter([f"\n{_END_MARK}{layout.separator * len(layout.names)}\n".encode()])

    def convert(block: bytes) -> bytes:
        if block.endswith(bytes(_LEAST_ZEROS)):
            raise SourceError(
                f"{file.name}: the file is incomplete (it has NUL bytes instead of text)",
                hint="wait until it is completely written, or export it again",
                code="IncompleteFile",
            )
        return block or next(marks, b"")

    return ConvertedStream(stream, convert)


class _QuoteShifter:
    """Removes spaces before a field's opening quote, as in `1, "Ulm, Donau"`.

    Arrow would treat the quote as part of the text, and the comma after it as a separator.
    """

    def __init__(self, separator: str) -> None:
        self._before_field = (b"\n", b"\r", separator.encode())
        self._last = b"\n"
        self._blanks = b""
        self._is_quoted = False

    def convert(self, block: bytes) -> bytes:
        """Convert the next block, holding back trailing spaces until more text arrives."""
        text = self._blanks + block
        kept = text.rstrip(b" ") if block else text
        self._blanks = text[len(kept) :]
        parts = kept.split(b'"')
        for place, part in enumerate(parts[:-1]):
            bare = part.rstrip(b" ")
            before = bare[-1:] or (b'"' if place else self._last)
            if not self._is_quoted and before in self._before_field:
                parts[place] = bare
            self._is_quoted = not self._is_quoted
        self._last = kept[-1:] or self._last
        return b'"'.join(parts)


def _find_lines(file: TableFile, layout: Layout, rows: int) -> NDArray[np.int64]:
    """Return each row's first line number, or all zeros if they cannot be determined.

    A quoted row may span several lines, and blank lines are not rows.
    """
    starts = np.concatenate([*_iter_found_lines(file, layout), np.empty(0, np.int64)])
    return starts if len(starts) == rows else np.zeros(rows, np.int64)


def _iter_found_lines(file: TableFile, layout: Layout) -> Iterator[NDArray[np.int64]]:
    with open_text(file, layout) as stream:
        for starts in _iter_row_starts(stream, layout):
            yield starts[starts > layout.first_line]


def _iter_row_starts(stream: LimitedStream, layout: Layout) -> Iterator[NDArray[np.int64]]:
    blanks = [ord(sign) for sign in " \t\r\n" if sign != layout.separator]
    line, quotes, visible, start = 0, 0, 0, 1
    while block := stream.read(_SCAN_BYTES):
        signs = np.frombuffer(block, np.uint8)
        ends = np.flatnonzero(signs == _NEWLINE)
        quotes_before = quotes + np.cumsum(signs == _QUOTE)
        visible_before = visible + np.cumsum(~np.isin(signs, blanks))
        closed = quotes_before[ends] % 2 == 0
        row_ends = ends[closed]
        following = line + 2 + np.flatnonzero(closed)
        starts = np.concatenate([[start], following[:-1]]) if len(following) else following
        yield starts[np.diff(visible_before[row_ends], prepend=0) > 0].astype(np.int64)
        line += len(ends)
        quotes = int(quotes_before[-1])
        visible = int(visible_before[-1]) - (
            int(visible_before[row_ends[-1]]) if len(row_ends) else 0
        )
        start = int(following[-1]) if len(following) else start
    if visible:
        yield np.array([start], np.int64)


def _options(layout: Layout, positions: Positions, on_row: Any, *, threads: bool) -> dict[str, Any]:
    names = [str(place) for place in range(len(layout.names))]
    wanted = [names[place] for place in positions]
    return {
        "read_options": pacsv.ReadOptions(
            use_threads=threads,
            block_size=_BLOCK_BYTES,
            skip_rows=layout.first_line,
            column_names=names,
        ),
        "parse_options": pacsv.ParseOptions(
            delimiter=layout.separator, newlines_in_values=True, invalid_row_handler=on_row
        ),
        "convert_options": pacsv.ConvertOptions(
            include_columns=wanted,
            column_types=dict.fromkeys(wanted, pa.string()),
            null_values=[""],
            strings_can_be_null=True,
        ),
    }


@contextmanager
def _arrow_errors(file: TableFile, layout: Layout) -> Iterator[Any]:
    """Yield Arrow's invalid-row handler, and convert read failures to `SourceError`."""
    odd, ends = list[Any](), list[Any]()

    def on_row(row: Any) -> str:
        if row.text.rstrip(layout.separator) == _END_MARK:
            ends.append(row)
            return "skip"
        if not row.text.strip(f" \t\r\n{layout.separator}"):
            return "skip"
        odd.append(row)
        return "error"

    try:
        yield on_row
    except pa.ArrowInvalid as error:
        if odd:
            raise _build_error(file, layout, odd[0]) from error
        raise _refuse_text(file, error) from error
    if not ends:
        raise _refuse_open_quote(file, layout)


def _refuse_text(file: TableFile, wrong: pa.ArrowInvalid) -> SourceError:
    what = str(wrong).partition("\n")[0][:200]
    if "straddl" in what:
        message = f"{file.name}: a row is megabytes long; look for a quote that is never closed"
        return SourceError(f"{message}: {what}", without_data=message, code="RowTooLong")
    message = f"{file.name}: cannot be parsed as delimited text"
    return SourceError(f"{message}: {what}", without_data=message, code="InvalidDelimitedText")


def _iter_text_lines(file: TableFile, layout: Layout) -> Iterator[str]:
    with open_text(file, layout) as stream:
        yield from decode_stream(stream, "utf-8")


def _find_row(file: TableFile, layout: Layout, text: str) -> int:
    """Return the line where a row with this text starts, or the first row's if none does."""
    wanted = deque(line.decode() for line in text.encode().splitlines())
    last = deque[str](maxlen=len(wanted))
    lines = enumerate(_iter_text_lines(file, layout), 1)
    for number, line in islice(lines, layout.first_line, None):
        last.append(line.removesuffix("\n"))
        if last == wanted:
            return number - len(wanted) + 1
    return layout.first_line + 1


def _refuse_open_quote(file: TableFile, layout: Layout) -> SourceError:
    reader = csv.reader(_iter_text_lines(file, layout), delimiter=layout.separator)
    start = end = 0
    try:
        for _ in reader:
            start, end = end, reader.line_num
    except csv.Error:  # the quoted text exceeds the field size limit
        start = end
    return _build_quote_error(f"{file.name}:{start + 1}")


def _build_quote_error(location: str) -> SourceError:
    return SourceError(
        f"{location}: a quote is opened and never closed",
        hint="close it, or wait until the file is completely written",
        code="UnclosedQuote",
    )


def _build_error(file: TableFile, layout: Layout, row: Any) -> SourceError:
    if f"\n{_END_MARK}" in row.text:
        return _refuse_open_quote(file, layout)
    line = _find_row(file, layout, row.text)
    if row.actual_columns == 1 and row.text.count(layout.separator) >= row.expected_columns - 1:
        return refuse_quoted_lines(f"{file.name}:{line}", layout.separator)
    text = row.text if len(row.text) <= _SHOWN else f"{row.text[:_SHOWN]}…"
    fault = (
        f"{file.name}:{line}: this line has {format_count(row.actual_columns, 'field')}, but the "
        f"others have {row.expected_columns}"
    )
    remedy = (
        f"correct the line, quote any text that contains {layout.separator!r}, or wait until the "
        "file is completely written"
    )
    return SourceError(
        f"{fault}: {text!r}; {remedy}",
        without_data=f"{fault}; {remedy}",
        code="FieldCountMismatch",
    )


def iter_rows(file: TableFile, layout: Layout) -> Iterator[tuple[int, list[str]]]:
    """Yield each row's line number and fields. Unlike with Arrow, rows may differ in length.

    Raises:
        SourceError: A quote is never closed, or a field is too long.
    """
    lines: Iterator[str] = islice(iter_lines(file, layout.encoding), layout.first_line, None)
    is_aligned = layout.separator == BLANKS
    if is_aligned:
        lines = (line.replace("\t", BLANKS).strip() for line in lines)
    else:
        lines = chain(lines, [_END_LINE])
    reader = csv.reader(lines, delimiter=layout.separator, skipinitialspace=True, strict=is_aligned)
    number = layout.first_line + 1
    try:
        for row in reader:
            if row == [_END_LINE]:
                return
            if row and row[-1].endswith(_END_LINE):
                raise _build_quote_error(f"{file.name}:{number}")
            if row:
                yield number, row
            number = layout.first_line + reader.line_num + 1
    except csv.Error as error:
        raise _refuse_row(file, layout, number, str(error)) from error


def _iter_blank_separated(
    file: TableFile, layout: Layout, positions: Positions
) -> Iterator[pa.Table]:
    """Yield chunks of a whitespace-separated file. Arrow has no multi-character separators."""
    rows = (_fill_row(file, layout, *numbered) for numbered in iter_rows(file, layout))
    while True:
        block = list(islice(rows, _BLOCK_ROWS))
        columns = [pa.array([row[place] for row in block], pa.string()) for place in positions]
        yield pa.Table.from_arrays(columns, names=[str(place) for place in positions])
        if len(block) < _BLOCK_ROWS:
            return


def _fill_row(file: TableFile, layout: Layout, line: int, row: list[str]) -> list[str]:
    width = len(layout.names)
    if len(row) > width:
        fault = f"this line has {len(row)} fields, but the others have {width}"
        raise _refuse_row(file, layout, line, fault)
    return row + [""] * (width - len(row))


def _refuse_row(file: TableFile, layout: Layout, line: int, fault: str) -> SourceError:
    separator = "spaces" if layout.separator == BLANKS else repr(layout.separator)
    return SourceError(
        f"{file.name}:{line}: {fault}",
        hint=f"quote any text that contains {separator}, or wait until the file is completely"
        " written",
        code="InvalidDelimitedText",
    )
