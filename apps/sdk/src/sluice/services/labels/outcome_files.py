"""Reads labels and events from a table, and detects what spreadsheets do to them.

The records are held on disk until all of them have been checked.
"""

import pickle
import re
import sqlite3
import time
import weakref
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager
from itertools import groupby, islice
from pathlib import Path
from typing import Any, Generic, NamedTuple, TypeVar

from sluice_base.labels import parse_number
from sluice_components.predict.batch_revision import BATCH_REQUEST_ID, rank_label
from sluice_components.table.totals import CAPTION
from sluice_ledger.batch import Contradiction, digest_user
from sluice_ledger.errors import LedgerError
from sluice_ledger.label_parser import texts_match
from sluice_ledger.records import KpiEvent, Label
from sluice_ledger.validation import MAX_ROW, validate_records

from sluice.services.labels.table_file import SKIPPED_TOTAL, Columns, TableRow, iter_table
from sluice.services.messages.notices import warn

_OPTIONAL = ("row", "subject", "deployment")
_MAX_REPEATS = 2
"""A file that corrects one of its own labels lists that request twice."""
_SURE_ROWS = 10
"""Rows 1 to this number in a request, with no row 0 in any, are taken as proof of one-based
rows."""
_WHOLE_NUMBER = re.compile(r"([0-9]{1,20})(?:\.0*)?")
_ZERO_DECIMALS = re.compile(r"(-?[0-9]+)\.0+")
_ROUNDED = re.compile(r"[0-9](?:[.,][0-9]+)?[Ee]\+[0-9]{1,3}")
"""Matches the scientific notation in which spreadsheets display and save long numbers."""
_LONG_NUMBER = re.compile(r"[1-9][0-9]{15,}")
_KEPT_DIGITS = 15
"""The number of digits that spreadsheets keep. They replace the rest with zeros."""
_PROOF = 6
"""The probability that this many trailing digits are all zero at random is one in a million."""
_NOTE = re.compile(r"(?:applied )?filters?\b.*|[0-9]+ [^\W\d].*|[^:]+: .*", re.IGNORECASE)
"""Matches footers that programs write below a table, such as `Filter: Status = open` or `2
rows`."""

Record = TypeVar("Record", Label, KpiEvent)


class LocatedRecord(NamedTuple, Generic[Record]):
    """A record and its location in the file."""

    location: str
    record: Record


class RecordSpool(Generic[Record]):
    """Records in the order of their lines. They are deleted with this object or its process.

    Raises:
        LedgerError: In any method, if the temporary directory is full or unusable.
    """

    def __init__(self, records: Iterable[LocatedRecord[Record]]) -> None:
        # Without a name, SQLite uses a temporary file that it unlinks at once.
        self._database: sqlite3.Connection = sqlite3.connect("", check_same_thread=False)
        weakref.finalize(self, self._database.close)
        rows = (_to_row(*one) for one in records)
        with _explain_failure():
            self._database.execute("CREATE TABLE record (request, row, rank, content)")
            self._database.executemany("INSERT INTO record VALUES (?, ?, ?, ?)", rows)

    def __len__(self) -> int:
        return int(next(self._query("SELECT COUNT(*) FROM record"))[0])

    def __iter__(self) -> Iterator[LocatedRecord[Record]]:
        return self._select("ORDER BY rowid")

    def __reversed__(self) -> Iterator[LocatedRecord[Record]]:
        return self._select("ORDER BY rowid DESC")

    def shuffle(self) -> Iterator[LocatedRecord[Record]]:
        """Yield the records in the order of `rank_label`."""
        return self._select("ORDER BY rank, rowid")

    def find_repeated(self) -> Iterator[LocatedRecord[Record]]:
        """Yield the records that share their row of a request. Those of one row are adjacent."""
        return self._select(
            "JOIN (SELECT request, row, MIN(rowid) AS first FROM record GROUP BY 1, 2"
            " HAVING COUNT(*) > 1) USING (request, row) ORDER BY first, record.rowid"
        )

    def find_longest_request(self) -> list[LocatedRecord[Record]]:
        """Return the records of the first request that has the most."""
        return list(
            self._select(
                "WHERE request = (SELECT request FROM record GROUP BY 1"
                " ORDER BY COUNT(*) DESC, MIN(rowid) LIMIT 1)"
            )
        )

    def is_one_based(self) -> bool:
        """Return whether every request has the rows from 1 to its last."""
        others = self._query(
            "SELECT 1 FROM record GROUP BY request"
            " HAVING MIN(row) <> 1 OR MAX(row) <> COUNT(DISTINCT row) LIMIT 1"
        )
        return len(self) > 0 and not list(others)

    def drop_last(self) -> None:
        """Delete the last record."""
        list(self._query("DELETE FROM record WHERE rowid = (SELECT MAX(rowid) FROM record)"))

    def _select(self, clauses: str) -> Iterator[LocatedRecord[Record]]:
        for (content,) in self._query(f"SELECT content FROM record {clauses}"):  # noqa: S608 - constants
            yield LocatedRecord(*pickle.loads(content))  # noqa: S301 - this object wrote it

    def _query(self, query: str) -> Iterator[tuple[Any, ...]]:
        with _explain_failure():
            yield from iter(self._database.execute(query).fetchone, None)


def _to_row(location: str, record: Label | KpiEvent) -> tuple[str, int, bytes, bytes]:
    request = repr((record.request_id, record.deployment))
    return request, record.row, rank_label(record.request_id), pickle.dumps((location, record))


@contextmanager
def _explain_failure() -> Iterator[None]:
    try:
        yield
    except sqlite3.OperationalError as error:
        raise LedgerError(
            f"cannot hold the table in a temporary file: {error}",
            hint="set TMPDIR to a folder on a disk with more free space",
            code="SpillDiskFull",
        ) from None


def read_labels(
    file: str | Path, encoding: str | None, *, correct: bool, deployment: str = ""
) -> tuple[RecordSpool[Label], Collection[str]]:
    """Return the labels, and the IDs that may be rounded and therefore need a prediction.

    `deployment` applies to the lines that name none.

    Raises:
        LedgerError: A line is invalid.
    """
    has_rows = False

    def parse() -> Iterator[LocatedRecord[Label]]:
        nonlocal has_rows
        for line in _read_label_lines(file, encoding):
            has_rows |= bool(line.cells["row"])
            yield LocatedRecord(line.location, parse_label(line, deployment, correct=correct))

    labels = RecordSpool(parse())
    doubtful = check_long_ids(_list_ids(labels, "request_id"), "request_id")
    _drop_summary(labels)
    _check_row_numbers(labels, has_rows=has_rows)
    if correct:
        _check_one_label_per_row(labels)
    _check_records(labels)
    return labels, doubtful


def read_events(
    file: str | Path, encoding: str | None, deployment: str = ""
) -> RecordSpool[KpiEvent]:
    """Return the events in a table.

    Raises:
        LedgerError: A line is invalid.
    """
    required = ("event_id", "request_id", "name", "value")
    columns = Columns(required=required, optional=_OPTIONAL, number="value")
    lines = iter_table(file, columns, encoding)
    events = RecordSpool(
        LocatedRecord(line.location, _parse_event(line, deployment)) for line in lines
    )
    for column in ("event_id", "request_id"):
        check_long_ids(_list_ids(events, column), column)
    _check_records(events)
    return events


def _list_ids(records: RecordSpool[Record], column: str) -> Iterator[TableRow]:
    return (TableRow(location=at, cells={column: getattr(one, column)}) for at, one in records)


def _read_label_lines(file: str | Path, encoding: str | None) -> Iterator[TableRow]:
    """Yield the labelled rows. Batch output may also have rows without an ID or a label."""
    names = ("request_id", "label")
    columns = Columns(required=names, optional=(*names, *_OPTIONAL))
    first, counts, is_batch = dict[str, TableRow](), Counter[str](), True
    for line in iter_table(file, columns, encoding):
        is_batch = is_batch and (not line.cells["request_id"] or _is_of_batch(line))
        empty = [name for name in names if not line.cells[name]]
        counts.update(["lines", *(empty or ["labelled"])])
        for name in empty:
            first.setdefault(name, line)
        if not empty:
            yield line
    if first and not (counts["labelled"] and is_batch):
        next(iter(first.values())).require_values(names)
    for name, cause in (("request_id", " (rejected rows have none)"), ("label", "")):
        if name in first:
            warn(
                f"{first[name].location}: skipped {counts[name]:,} of {counts['lines']:,} lines"
                f" that have no {name}{cause}"
            )


def _is_of_batch(line: TableRow) -> bool:
    return BATCH_REQUEST_ID.fullmatch(line.cells["request_id"]) is not None


def parse_label(line: TableRow, deployment: str, *, correct: bool) -> Label:
    """Return the label of a row, or raise `LedgerError` if its ID or row index is invalid."""
    return Label(
        request_id=parse_id(line, "request_id"),
        row=parse_row(line),
        label=line.cells["label"],
        at=time.time(),
        correction=correct,
        subject=_parse_subject(line),
        deployment=_parse_deployment(line) or deployment,
    )


def _parse_event(line: TableRow, deployment: str) -> KpiEvent:
    value = parse_number(text := line.cells["value"])
    if value is None:
        raise LedgerError(
            f"{line.location}: value {text!r} is not a number",
            hint="use a format such as 12.5",
            code="InvalidNumber",
        )
    return KpiEvent(
        event_id=parse_id(line, "event_id"),
        request_id=parse_id(line, "request_id"),
        row=parse_row(line),
        name=line.cells["name"],
        value=float(value),
        at=time.time(),
        subject=_parse_subject(line),
        deployment=_parse_deployment(line) or deployment,
    )


def _parse_deployment(line: TableRow) -> str:
    """In batch output, a `deployment` column comes from the source table."""
    return "" if _is_of_batch(line) else line.cells["deployment"]


def _parse_subject(line: TableRow) -> str | None:
    return digest_user(text) if (text := parse_person(line, "subject")) else None


def parse_person(line: TableRow, column: str) -> str:
    """Return a person's ID. pandas writes `7.0` for 7 in a column with missing values."""
    text = parse_id(line, column)
    whole = _ZERO_DECIMALS.fullmatch(text)
    return whole[1] if whole else text


def parse_id(line: TableRow, column: str) -> str:
    """Return an ID, or raise `LedgerError` if a spreadsheet has rounded it."""
    text = line.cells[column]
    if _ROUNDED.fullmatch(text):
        raise LedgerError(
            f"{line.location}: {column} is {text!r}, a long number that a spreadsheet has rounded",
            hint="import that column as text, or use the original file (nothing was submitted)",
            code="RoundedId",
        )
    return text


def check_long_ids(lines: Iterable[TableRow], column: str) -> Collection[str]:
    """Detect IDs that a spreadsheet has rounded, which often collide with other requests' IDs.

    If the 15th digit is also always 0, the IDs naturally end in zeros, as some timestamps do.

    Returns:
        The IDs that may be rounded, if there are too few to be sure.

    Raises:
        LedgerError: The IDs are rounded.
    """
    first, has_last_digit = dict[str, str](), False
    for line in (one for one in lines if _LONG_NUMBER.fullmatch(one.cells[column])):
        if (text := line.cells[column])[_KEPT_DIGITS:].strip("0"):
            return ()
        has_last_digit |= text[_KEPT_DIGITS - 1] != "0"
        if len(first) < _PROOF:
            first.setdefault(text, line.location)
    if not has_last_digit:
        return ()
    text, location = next(iter(first.items()))
    message = (
        f"{location}: {column} {text!r} looks rounded by a spreadsheet, because all long IDs in the"
        " file have only zeros after the 15th digit; import that column as text, or use the"
        " original file"
    )
    if sum(len(one) - _KEPT_DIGITS for one in first) >= _PROOF:
        raise LedgerError(f"{message} (nothing was submitted)", code="RoundedId")
    warn(message)
    return first.keys()


def parse_row(line: TableRow) -> int:
    """Parse the row index. Accept `2.0`, which pandas writes in a column with missing values."""
    if _is_of_batch(line):
        return 0  # in batch output, a `row` column comes from the source table
    text = line.cells["row"] or "0"
    whole = _WHOLE_NUMBER.fullmatch(text)
    if whole is None or int(whole[1]) > MAX_ROW:
        raise LedgerError(
            f"{line.location}: row {text!r} is not a valid index",
            hint="use the row's zero-based position in its request, or leave it empty",
            code="InvalidRowIndex",
        )
    return int(whole[1])


def _drop_summary(labels: RecordSpool[Label]) -> None:
    """Remove a trailing total or footer note.

    A total in another language is recognized as the only ID without digits, with a numeric label
    that no other row has. It could also be a request, so it is kept with a warning. A label without
    a matching prediction is harmless.
    """
    if len(labels) < 2:  # noqa: PLR2004 - nothing to add up
        return
    location, last = next(reversed(labels))
    others = (one.record for one in islice(labels, len(labels) - 1))
    shown = f"{location}: {last.request_id!r} with {last.label!r}"
    is_note = _NOTE.fullmatch(last.request_id) and not any(" " in one.request_id for one in others)
    is_number = parse_number(last.label) is not None
    if is_note or (is_number and CAPTION.fullmatch(last.request_id)):
        warn(f"{shown} {SKIPPED_TOTAL}")
        labels.drop_last()
    elif is_number and not _has_digit(last):
        others = (one.record for one in islice(labels, len(labels) - 1))
        if all(_has_digit(one) and one.label != last.label for one in others):
            warn(f"{shown} looks like a total; if it is not a request, remove the line")


def _has_digit(label: Label) -> bool:
    return any(letter.isdigit() for letter in label.request_id)


def _check_row_numbers(labels: RecordSpool[Label], *, has_rows: bool) -> None:
    """Detect labels for multi-row requests that lack `row` or number the rows from 1.

    Raises:
        LedgerError: The rows are one-based, so each label would apply to the next row.
    """
    longest = [one.record for one in labels.find_longest_request()]
    if not has_rows and (count := len(longest)) > _MAX_REPEATS:
        warn(
            f"{count:,} lines label the first row of request {longest[0].request_id!r}; if they"
            " are for different rows, add a `row` column with each row's zero-based position in its"
            " request"
        )
    if has_rows and labels.is_one_based():
        message = (
            f"{next(iter(labels)).location}: `row` starts at 1 in every request, but it is"
            " zero-based; number the rows from 0"
        )
        if max(one.row for one in longest) >= _SURE_ROWS:
            raise LedgerError(
                f"{message}, or add a label for row 0 (nothing was submitted)",
                code="OneBasedRowIndex",
            )
        warn(f"{message}, unless the first rows are meant to have no label")


def _check_one_label_per_row(labels: RecordSpool[Label]) -> None:
    """Reject a file with two different labels for one row, because neither takes precedence."""
    rows = groupby(
        labels.find_repeated(),
        lambda one: (one.record.request_id, one.record.row, one.record.deployment),
    )
    for other, one in ((first, one) for _, (first, *later) in rows for one in later):
        label, before = one.record.label, other.record.label
        if not (texts_match(label, before) or texts_match(before, label)):
            line = other.location.rpartition(":")[2]
            raise LedgerError(
                f"{one.location}: {format_request_row(one.record)} is {label!r} here and"
                f" {before!r} in line {line}",
                hint="keep only the correct line (nothing was submitted)",
                code="ConflictingLabels",
            )


def _check_records(records: RecordSpool[Record]) -> None:
    for location, record in records:
        for refusal in validate_records([record])[1]:
            raise LedgerError(
                f"{location}: {refusal.reason} (nothing was submitted)", code="InvalidRecord"
            )


def format_request_row(record: Label | Contradiction) -> str:
    """Return the request ID, followed by the row unless it is the first."""
    return f"{record.request_id}[{record.row}]" if record.row else record.request_id
