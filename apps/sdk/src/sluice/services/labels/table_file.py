"""Reads labels, events and reviews as rows of text, with the table reader that training uses.

A misread row would become wrong evidence for a gate. Anything that training would guess, such as a
column of row names, is therefore an error here.
"""

import io
import os
import re
import stat
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc
from sluice_base.text import Phrase, Text, join_names
from sluice_components.errors import SourceError, StoreUnavailableError
from sluice_components.ingest.open_source import watch_files
from sluice_components.ingest.snapshot import keep_snapshots
from sluice_components.table.declared import has_text, to_text
from sluice_components.table.delimited import iter_rows
from sluice_components.table.file import (
    HEAD_BYTES,
    SPECIFY_ENCODING,
    TableFile,
    decode_text,
    find_type,
    open_content,
)
from sluice_components.table.format import FileType, TableFormat
from sluice_components.table.layout import find_layout, require_separate_fields
from sluice_components.table.outcomes import Doubt, OutcomeNumbers
from sluice_components.table.partition import find_partition
from sluice_components.table.read import open_table, read_places
from sluice_components.table.totals import LAST_ROWS, count_totals
from sluice_components.table.workbook import find_further_sheets
from sluice_ledger.errors import LedgerError
from sluice_package.portable.fields import fold_name

from sluice.services.messages.notices import warn
from sluice.services.project import parse_source

MAX_BYTES: Final = 256 << 20
"""About five million labels."""
SKIPPED_TOTAL: Final = "was skipped because it is a total or a note, not a request"
_FORMAT: Final = TableFormat(missing=())
"""`NA` can be a class or an ID."""
_MAX_SHOWN: Final = 5
_FRESH_SECONDS: Final = 2.0
"""A file modified more recently than this may still be being written."""
_JOINTS: Final = re.compile("^[\ufeff\x1a]+", re.MULTILINE)
"""Matches the byte order marks and end-of-file marks left inside concatenated files."""
_Numbered = tuple[int, list[str]]


@dataclass(frozen=True, slots=True, kw_only=True)
class Columns:
    """The columns to read. Case, spaces, hyphens and underscores in a header are ignored."""

    required: tuple[str, ...]
    """The columns that the header must have, with the ID first."""
    optional: tuple[str, ...] = ("row",)
    """The columns that may be empty. They may also be absent, unless they are required."""
    number: str = "label"
    """The column whose numbers may have a currency or thousands separators."""
    id_hint: str = ""
    """How to select another column as the ID, if that is possible."""

    @property
    def names(self) -> tuple[str, ...]:
        """The required and the optional columns."""
        return tuple(dict.fromkeys((*self.required, *self.optional)))


@dataclass(frozen=True, slots=True, kw_only=True)
class TableRow:
    """One data row of a table."""

    location: str
    """The file name and the line, or the row number in a file without lines."""
    cells: Mapping[str, str]
    """The stripped value of each column. It is empty if the column is absent."""

    def require_values(self, columns: Iterable[str]) -> None:
        """Check that these columns have values.

        Raises:
            LedgerError: A value is empty.
        """
        for name in (name for name in columns if not self.cells[name]):
            raise LedgerError(
                f"{self.location}: {name} is empty",
                hint="fill it in, or remove the line",
                code="EmptyValue",
            )


def read_rows(path: str | Path, columns: Columns, encoding: str | None = None) -> list[TableRow]:
    """Return the rows of `iter_table`."""
    return list(iter_table(path, columns, encoding))


def iter_table(path: str | Path, columns: Columns, encoding: str | None) -> Iterator[TableRow]:
    """Yield all non-blank rows of a table. Only one file is in memory at a time.

    Args:
        path: A file, a pipe, a folder, a glob pattern or a URL.
        columns: The columns to read.
        encoding: The encoding of a text file. Defaults to UTF-8.

    Raises:
        LedgerError: This is not a table with these columns, or a row is invalid.
    """
    _check_encoding(encoding)
    try:
        with _open_files(str(path)) as files:
            for file in files:
                yield from _read_file(file, columns, encoding)
    except StoreUnavailableError:
        raise
    except SourceError as error:
        raise _translate(error, path) from None


def _translate(error: SourceError, path: str | Path) -> LedgerError:
    """Return a reader's error with the code that the label commands use for its cause."""
    match error.code:
        case "SizeLimitExceeded":
            return _refuse_size(path)
        case "InvalidDelimitedText":
            return LedgerError(str(error), code="InvalidCsv")
        case "EncodingMismatch":
            name = error.params["encoding"]
            option = Phrase(cli=f"--encoding {name}", python=f'`encoding="{name}"`')
            hint = Text(SPECIFY_ENCODING, option)
            return LedgerError(error.problem, hint=hint, code="InvalidEncoding")
        case "NotATable":
            return LedgerError(str(error), code="UnsupportedFileFormat")
        case _:
            return LedgerError.wrap(error)


def _check_encoding(encoding: str | None) -> None:
    try:
        "".encode(encoding or "utf-8")
    except LookupError:
        raise LedgerError(
            Text("{--encoding} {}: unknown encoding", encoding),
            hint="use a name such as cp1252",
            code="UnknownEncoding",
        ) from None


def _refuse_size(path: str | Path) -> LedgerError:
    return LedgerError(
        f"{path}: the file is larger than {MAX_BYTES >> 20} MiB",
        hint=Text("split it into several files, or stream labels with {--incremental}"),
        code="FileTooLarge",
    )


@contextmanager
def _open_files(path: str) -> Iterator[list[TableFile]]:
    is_pattern = re.search(r"[*?\[]", path) and not Path(path).exists()
    if "://" in path or is_pattern or Path(path).is_dir():
        source = parse_source({"path": path}, Path())
        with keep_snapshots(), watch_files(Path(), source) as files:
            yield [replace(file, limit=MAX_BYTES) for file in files]
        return
    with Path(path).open("rb") as opened:  # a pipe can be read only once
        content = opened.read(MAX_BYTES + 1)
        state = os.fstat(opened.fileno())
    if len(content) > MAX_BYTES:
        raise _refuse_size(path)
    if state.st_size > len(content):
        last = content.count(b"\n") + 1
        raise LedgerError(
            f"{path}:{last}: the file is still being written",
            hint="submit it once it is complete (nothing was submitted)",
            code="FileStillWritten",
        )
    modified = state.st_mtime_ns if stat.S_ISREG(state.st_mode) else 0
    yield [replace(_hold_content(path, content), modified=modified, limit=MAX_BYTES)]


def _hold_content(name: str, content: bytes) -> TableFile:
    return TableFile(name=name, open=lambda: io.BytesIO(content), size=len(content))


def _read_file(file: TableFile, columns: Columns, encoding: str | None) -> list[TableRow]:
    if (kind := find_type(file)) is not FileType.CSV:
        return _read_records(file, kind, columns, encoding)
    return _read_numbers(list(_read_text(file, columns, encoding)), columns.number, is_text=True)


def _read_text(file: TableFile, columns: Columns, encoding: str | None) -> Iterator[TableRow]:
    with open_content(file) as stream:
        text = _JOINTS.sub("", decode_text(file, stream.read(), encoding or "utf-8"))
    content = text.encode() or b"\n"
    # A NUL matters only in a cell that is used, and is then reported with its line.
    sample = _hold_content(file.name, content[:HEAD_BYTES].replace(b"\0", b" "))
    layout = find_layout(sample, TableFormat(), columns.required)
    require_separate_fields(sample, layout, columns.required)
    skip = max(layout.skip, int(text.lstrip('"')[:4].lower() == "sep="))
    rows = iter_rows(_hold_content(file.name, content), replace(layout, first_line=skip))
    header = next((cells for _, cells in rows if any(map(str.strip, cells))), [])
    parser = _RowParser(file, columns, header, layout.separator)
    repeated = []
    for number, cells in _skip_totals(file, rows):
        if cells == header:
            repeated.append(number)
        else:
            yield parser.parse(number, cells)
    if repeated:
        lines = join_names(repeated, _MAX_SHOWN)
        warn(f"{file.name}:{lines}: skipped a repeat of the header line")
    # Many complete files also lack a last newline.
    if not text.endswith(("\n", "\r")) and time.time() - file.modified / 1e9 < _FRESH_SECONDS:
        last = text.count("\n") + 1
        warn(
            f"{file.name}:{last}: the file may be incomplete, because it was just modified and does"
            " not end with a newline; if so, submit it again"
        )


def _skip_totals(file: TableFile, rows: Iterator[_Numbered]) -> Iterator[_Numbered]:
    """Yield the rows that are neither blank nor a total below the table."""
    last = deque[_Numbered]()
    for row in (one for one in rows if any(map(str.strip, one[1]))):
        last.append(row)
        if len(last) > LAST_ROWS:
            yield last.popleft()
    for _ in range(count_totals([cells for _, cells in last])):
        number, cells = last.pop()
        caption, value, *_ = filter(str.strip, cells)
        warn(f"{file.name}:{number}: {caption!r} with {value!r} {SKIPPED_TOTAL}")
    yield from last


def _read_records(
    file: TableFile, kind: FileType, columns: Columns, encoding: str | None
) -> list[TableRow]:
    opened = open_table(file, _FORMAT.model_copy(update={"encoding": encoding}), columns.required)
    wanted = set(map(fold_name, columns.names))
    places = [place for place, name in enumerate(opened.names) if fold_name(name) in wanted]
    names = [opened.names[place] for place in places]
    _require_columns(file, columns, opened.names, ",")
    if kind is FileType.EXCEL and (further := find_further_sheets(file, names)):
        warn(
            f"{file.name}: only the first sheet was read; to submit {', '.join(further)} too, save"
            " each sheet as a file"
        )
    table, lines = read_places(opened, _FORMAT, places)
    for name, column in zip(names, table.columns, strict=True):
        if not has_text(column.type):
            raise LedgerError(
                f"{file.name}: the column {name} contains lists, records or bytes",
                hint="use one number or string in each cell",
                code="UnsupportedColumnType",
            )
    parser = _RowParser(file, columns, names, ",")
    texts = (
        format_cells(name, column).fill_null("").to_pylist()
        for name, column in zip(names, table.columns, strict=True)
    )
    rows = [parser.parse(at, cells) for at, *cells in zip(lines.tolist(), *texts, strict=True)]
    is_text = {
        fold_name(name): pa.types.is_string(one)
        for name, one in zip(names, table.schema.types, strict=True)
    }
    if not is_text.get(fold_name(columns.number)):
        return rows
    return _read_numbers(rows, columns.number, is_text=kind is FileType.PARQUET)


def format_cells(name: str, column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Return a column as text. A request ID that is the decimal 1041.00 becomes `1041`."""
    texts = to_text(column)
    if pa.types.is_decimal(column.type) and fold_name(name) == fold_name("request_id"):
        return pc.replace_substring_regex(texts, r"\.0+$", "")
    return texts


def _require_columns(
    file: TableFile, columns: Columns, header: Sequence[str], separator: str
) -> None:
    there = set(map(fold_name, (*header, *find_partition(file))))
    missing = sorted(name for name in columns.required if fold_name(name) not in there)
    if not missing:
        return
    found, names = [cell for cell in header if cell.strip()], separator.join(columns.required)
    has_names = len(missing) < len(columns.required) or not re.search(r"\d", "".join(found))
    advice = (
        f"rename the columns so that they include: {names}"
        if has_names
        else f"add a header line with these column names: {names}"
    )
    if columns.id_hint and has_names and columns.required[0] in missing:
        advice = Text("{}, or {}", columns.id_hint, advice)
    raise LedgerError(
        f"{file.name}: the header has no column {', '.join(missing)} (found"
        f" {', '.join(found)[:80]!r})",
        hint=advice,
        code="MissingColumn",
    )


class _RowParser:
    """Selects and checks the cells of one file's rows."""

    def __init__(
        self, file: TableFile, columns: Columns, header: Sequence[str], separator: str
    ) -> None:
        _require_columns(file, columns, header, separator)
        self._name, self._width = file.name, len(header)
        self._id = columns.required[0]
        self._filled = [name for name in columns.required if name not in columns.optional]
        self._header_words = {"id", *map(fold_name, columns.required)}
        self._places = {
            name: [at for at, cell in enumerate(header) if fold_name(cell) == fold_name(name)]
            for name in columns.names
        }
        partition = {fold_name(name): text for name, text in find_partition(file).items()}
        self._defaults = {name: partition.get(fold_name(name)) or "" for name in columns.names}

    def parse(self, number: int, cells: list[str]) -> TableRow:
        """Return a row. Spreadsheets may omit empty cells at its end, or add some."""
        location = f"{self._name}:{number}"
        if any(map(str.strip, cells[self._width :])):
            raise LedgerError(
                f"{location}: the row has more values than the header has columns",
                hint="quote any value that contains a comma",
                code="TooManyValues",
            )
        values = {name: self._select(location, name, cells) for name in self._places}
        row = TableRow(location=location, cells=values)
        row.require_values(self._filled)
        if fold_name(text := values[self._id]) in self._header_words:  # its columns may differ
            raise LedgerError(
                f"{location}: {self._id} is {text!r}, which is a column name, not an ID",
                hint="remove the line, or submit concatenated files separately (nothing was"
                " submitted)",
                code="RepeatedHeader",
            )
        return row

    def _select(self, location: str, name: str, cells: list[str]) -> str:
        found = {cells[place].strip() for place in self._places[name] if place < len(cells)}
        if len(found) > 1:  # a join can repeat a column
            raise LedgerError(
                f"{location}: the column {name} appears twice with different values",
                hint="rename or remove one",
                code="DuplicateColumn",
            )
        return found.pop() if found else self._defaults[name]


def to_plain_outcomes(
    numbers: OutcomeNumbers, cells: pa.ChunkedArray, locate: Callable[[int], str]
) -> pa.ChunkedArray:
    """Return the cells as the ledger reads them. `locate` names the cell at an index.

    Raises:
        LedgerError: A number is ambiguous, or in another unit than the others.
    """

    def refuse(doubt: Doubt) -> LedgerError:
        text, fault = cells[doubt.row].as_py(), f"is not {doubt.expected}"
        if doubt.code == "AmbiguousNumber":
            whole, decimal = re.sub("[.,]", "", text), text.replace(",", ".")
            fault = f"is ambiguous, because it could mean {whole} or {decimal}"
            doubt = doubt._replace(hint=f"write {whole} or {decimal}0")
        problem = f"{locate(doubt.row)} {text!r} {fault}"
        return LedgerError(problem, hint=f"{doubt.hint} (nothing was submitted)", code=doubt.code)

    return numbers.to_plain(cells, refuse)


def _read_numbers(rows: list[TableRow], column: str, *, is_text: bool) -> list[TableRow]:
    cells = pa.chunked_array([[row.cells[column] for row in rows]], pa.string())
    numbers = OutcomeNumbers(lambda: [cells], _FORMAT, is_text=is_text)
    plain = to_plain_outcomes(numbers, cells, lambda index: f"{rows[index].location}: {column}")
    return [
        row if text == row.cells[column] else replace(row, cells={**row.cells, column: text})
        for row, text in zip(rows, plain.to_pylist(), strict=True)
    ]
