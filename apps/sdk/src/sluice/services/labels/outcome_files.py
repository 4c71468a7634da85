"""Reads labels and events from a table, and detects what spreadsheets do to them."""

import re
import time
from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from pathlib import Path
from typing import Generic, NamedTuple, TypeVar

from sluice_base.labels import parse_number
from sluice_components.predict.batch_revision import BATCH_REQUEST_ID
from sluice_components.table.totals import CAPTION
from sluice_ledger.batch import Contradiction, digest_user
from sluice_ledger.errors import LedgerError
from sluice_ledger.label_parser import texts_match
from sluice_ledger.records import KpiEvent, Label
from sluice_ledger.validation import MAX_ROW, validate_records

from sluice.services.labels.table_file import SKIPPED_TOTAL, Columns, TableRow, read_rows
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


def read_labels(
    file: str | Path, encoding: str | None, *, correct: bool, deployment: str = ""
) -> tuple[list[LocatedRecord[Label]], Collection[str]]:
    """Return the labels, and the IDs that may be rounded and therefore need a prediction.

    `deployment` applies to the lines that name none.

    Raises:
        LedgerError: A line is invalid.
    """
    lines = _read_label_lines(file, encoding)
    doubtful = check_long_ids(lines, "request_id")
    labels = [
        LocatedRecord(line.location, parse_label(line, deployment, correct=correct))
        for line in lines
    ]
    labels = _drop_summary(labels)
    _check_row_numbers(labels, has_rows=any(line.cells["row"] for line in lines))
    if correct:
        _check_one_label_per_row(labels)
    _check_records(labels)
    return labels, doubtful


def read_events(
    file: str | Path, encoding: str | None, deployment: str = ""
) -> list[LocatedRecord[KpiEvent]]:
    """Return the events in a table.

    Raises:
        LedgerError: A line is invalid.
    """
    required = ("event_id", "request_id", "name", "value")
    columns = Columns(required=required, optional=_OPTIONAL, number="value")
    lines = read_rows(file, columns, encoding)
    for column in ("event_id", "request_id"):
        check_long_ids(lines, column)
    events = [LocatedRecord(line.location, _parse_event(line, deployment)) for line in lines]
    _check_records(events)
    return events


def _read_label_lines(file: str | Path, encoding: str | None) -> list[TableRow]:
    """Read the labelled rows. Batch output may also have rows without an ID or a label."""
    columns = ("request_id", "label")
    lines = read_rows(file, Columns(required=columns, optional=(*columns, *_OPTIONAL)), encoding)
    with_id = [line for line in lines if line.cells["request_id"]]
    labelled = [line for line in with_id if line.cells["label"]]
    if not (labelled and all(map(_is_of_batch, with_id))):
        for line in lines:
            line.require_values(columns)
    for column, cause in (("request_id", " (rejected rows have none)"), ("label", "")):
        if empty := [line.location for line in lines if not line.cells[column]]:
            warn(
                f"{empty[0]}: skipped {len(empty):,} of {len(lines):,} lines that have no"
                f" {column}{cause}"
            )
    return labelled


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
    first: dict[str, str] = {}
    for line in lines:
        if _LONG_NUMBER.fullmatch(line.cells[column]):
            first.setdefault(line.cells[column], line.location)
    ends = "".join(text[_KEPT_DIGITS:] for text in first)
    if ends.strip("0") or all(text[_KEPT_DIGITS - 1] == "0" for text in first):
        return ()
    text, location = next(iter(first.items()))
    message = (
        f"{location}: {column} {text!r} looks rounded by a spreadsheet, because all long IDs in the"
        " file have only zeros after the 15th digit; import that column as text, or use the"
        " original file"
    )
    if len(ends) >= _PROOF:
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


def _drop_summary(labels: list[LocatedRecord[Label]]) -> list[LocatedRecord[Label]]:
    """Return the labels without a trailing total or footer note.

    A total in another language is recognized as the only ID without digits, with a numeric label
    that no other row has. It could also be a request, so it is kept with a warning. A label without
    a matching prediction is harmless.
    """
    if len(labels) < 2:  # noqa: PLR2004 - nothing to add up
        return labels
    *others, last = (one.record for one in labels)
    shown = f"{labels[-1].location}: {last.request_id!r} with {last.label!r}"
    is_note = _NOTE.fullmatch(last.request_id) and not any(" " in one.request_id for one in others)
    is_number = parse_number(last.label) is not None
    if is_note or (is_number and CAPTION.fullmatch(last.request_id)):
        warn(f"{shown} {SKIPPED_TOTAL}")
        return labels[:-1]
    is_alone = last.label not in {one.label for one in others}
    if is_number and is_alone and not _has_digit(last) and all(map(_has_digit, others)):
        warn(f"{shown} looks like a total; if it is not a request, remove the line")
    return labels


def _has_digit(label: Label) -> bool:
    return any(letter.isdigit() for letter in label.request_id)


def _check_row_numbers(labels: Sequence[LocatedRecord[Label]], *, has_rows: bool) -> None:
    """Detect labels for multi-row requests that lack `row` or number the rows from 1.

    Raises:
        LedgerError: The rows are one-based, so each label would apply to the next row.
    """
    rows: defaultdict[tuple[str, str], list[int]] = defaultdict(list)
    for one in labels:
        rows[one.record.request_id, one.record.deployment].append(one.record.row)
    longest = max(rows, key=lambda request: len(rows[request]), default=("", ""))
    count = len(rows.get(longest, ()))
    if not has_rows and count > _MAX_REPEATS:
        warn(
            f"{count:,} lines label the first row of request {longest[0]!r}; if they are for"
            " different rows, add a `row` column with each row's zero-based position in its request"
        )
    if rows and all({*one} == {*range(1, len({*one}) + 1)} for one in rows.values()):
        message = (
            f"{labels[0].location}: `row` starts at 1 in every request, but it is zero-based;"
            " number the rows from 0"
        )
        if max(rows[longest]) >= _SURE_ROWS:
            raise LedgerError(
                f"{message}, or add a label for row 0 (nothing was submitted)",
                code="OneBasedRowIndex",
            )
        warn(f"{message}, unless the first rows are meant to have no label")


def _check_one_label_per_row(labels: Iterable[LocatedRecord[Label]]) -> None:
    """Reject a file with two different labels for one row, because neither takes precedence."""
    first: dict[tuple[str, int, str], LocatedRecord[Label]] = {}
    for one in labels:
        other = first.setdefault(
            (one.record.request_id, one.record.row, one.record.deployment), one
        )
        label, before = one.record.label, other.record.label
        if not (texts_match(label, before) or texts_match(before, label)):
            line = other.location.rpartition(":")[2]
            raise LedgerError(
                f"{one.location}: {format_request_row(one.record)} is {label!r} here and"
                f" {before!r} in line {line}",
                hint="keep only the correct line (nothing was submitted)",
                code="ConflictingLabels",
            )


def _check_records(records: Sequence[LocatedRecord[Record]]) -> None:
    _, refusals = validate_records(one.record for one in records)
    if refusals:
        location, reason = records[refusals[0].index].location, refusals[0].reason
        raise LedgerError(f"{location}: {reason} (nothing was submitted)", code="InvalidRecord")


def format_request_row(record: Label | Contradiction) -> str:
    """Return the request ID, followed by the row unless it is the first."""
    return f"{record.request_id}[{record.row}]" if record.row else record.request_id
