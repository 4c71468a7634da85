"""Submits labels and events from a file to the ledger."""

import re
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Generic, NamedTuple, TypeVar

from rich.markup import escape
from sluice.services.csv_table import TableRow, read_csv_table
from sluice.services.ledger_access import open_named_ledger
from sluice.services.target import Target, format_hint
from sluice.services.thousands import read_thousands
from sluice_components.predict.batch_revision import BATCH_REQUEST_ID
from sluice_ledger.batch import BatchResult, Contradiction
from sluice_ledger.errors import LedgerError, Refusal, StoreError
from sluice_ledger.label_parser import parse_number, texts_match
from sluice_ledger.records import KpiEvent, Label
from sluice_ledger.validation import MAX_ROW, validate_records

from sluice_cli.output import print_line, print_warning

BATCH = 5_000
"""The number of records per write, so that model servers and the controller can write in
between."""
_MAX_SHOWN = 10
"""The number of lines that are listed individually. The rest are counted."""
_MAX_REPEATS = 2
"""A file that corrects one of its own labels lists that request twice."""
_SURE_ROWS = 10
"""Rows 1 to this number in a request, with no row 0 in any, are taken as proof of one-based
rows."""
_WHOLE_NUMBER = re.compile(r"([0-9]{1,20})(?:\.0*)?")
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
_TOTAL = re.compile(
    r"(?:(?:grand )?totals?|total (?:général|general|geral)|totale|totaal|sum|somme|suma|summe"
    r"|gesamt(?:ergebnis)?|count|anzahl|average|итого|всего|合計) ?:?",
    re.IGNORECASE,
)
"""Matches the captions that spreadsheets put before a column total."""
Record = TypeVar("Record", Label, KpiEvent)


class LocatedRecord(NamedTuple, Generic[Record]):
    """A record and its location in the file."""

    location: str
    record: Record


def submit_labels(
    file: Path, target: Target, url: str | None, encoding: str | None, *, correct: bool
) -> int:
    """Submit the labels in a file, and return the number rejected as conflicting.

    Raises:
        LedgerError: A line is invalid and nothing was submitted, or some labels were rejected.
    """
    lines: Sequence[TableRow] = _read_label_lines(file, encoding)
    doubtful = _check_long_ids(lines, "request_id")
    lines = read_thousands(lines, "label")
    labels = [LocatedRecord(line.location, _parse_label(line, correct=correct)) for line in lines]
    labels = _drop_summary(labels)
    _check_row_numbers(labels, has_rows=any(line.values["row"] for line in lines))
    if correct:
        _check_one_label_per_row(labels)
    _check_records(labels)
    with open_named_ledger(target, url, "label", may_create=True) as opened:
        if not doubtful:
            return submit_records(target, "labels", (labels, opened.take_labels))
        sure = [one for one in labels if one.record.request_id not in doubtful]
        others = [one for one in labels if one.record.request_id in doubtful]
        take_answered = partial(opened.take_labels, answered_only=True)
        return submit_records(target, "labels", (sure, opened.take_labels), (others, take_answered))


def submit_events(file: Path, target: Target, url: str | None, encoding: str | None) -> int:
    """Submit the events in a file, and return the number rejected as conflicting.

    Raises:
        LedgerError: A line is invalid, so nothing was submitted.
    """
    lines: Sequence[TableRow] = read_csv_table(
        file, ("event_id", "request_id", "name", "value"), encoding
    )
    for column in ("event_id", "request_id"):
        _check_long_ids(lines, column)
    lines = read_thousands(lines, "value")
    events = [LocatedRecord(line.location, _parse_event(line)) for line in lines]
    _check_records(events)
    with open_named_ledger(target, url, "label", may_create=True) as opened:
        return submit_records(target, "events", (events, opened.take_events))


def _read_label_lines(file: Path, encoding: str | None) -> list[TableRow]:
    """Read the labelled rows. Batch output may also have rows without an ID or a label."""
    columns = ("request_id", "label")
    lines = read_csv_table(file, columns, encoding, optional=(*columns, "row"))
    with_id = [line for line in lines if line.values["request_id"]]
    labelled = [line for line in with_id if line.values["label"]]
    if not (labelled and all(map(_is_of_batch, with_id))):
        for line in lines:
            line.require_values(columns)
    for column, cause in (("request_id", " (rejected rows have none)"), ("label", "")):
        if empty := [line.location for line in lines if not line.values[column]]:
            print_warning(
                f"{empty[0]}: skipped {len(empty):,} of {len(lines):,} lines that have no"
                f" {column}{cause}"
            )
    return labelled


def _is_of_batch(line: TableRow) -> bool:
    return BATCH_REQUEST_ID.fullmatch(line.values["request_id"]) is not None


def _parse_label(line: TableRow, *, correct: bool) -> Label:
    return Label(
        request_id=_parse_id(line, "request_id"),
        row=_parse_row(line),
        label=line.values["label"],
        at=time.time(),
        correction=correct,
    )


def _parse_event(line: TableRow) -> KpiEvent:
    value = parse_number(text := line.values["value"])
    if value is None:
        raise LedgerError(
            f"{line.location}: value {text!r} is not a number; use a format such as 12.5",
            code="InvalidNumber",
        )
    return KpiEvent(
        event_id=_parse_id(line, "event_id"),
        request_id=_parse_id(line, "request_id"),
        row=_parse_row(line),
        name=line.values["name"],
        value=float(value),
        at=time.time(),
    )


def _parse_id(line: TableRow, column: str) -> str:
    text = line.values[column]
    if _ROUNDED.fullmatch(text):
        raise LedgerError(
            f"{line.location}: {column} is {text!r}, a long number that a spreadsheet has rounded;"
            " import that column as text, or use the original file (nothing was submitted)",
            code="RoundedId",
        )
    return text


def _check_long_ids(lines: Iterable[TableRow], column: str) -> Collection[str]:
    """Detect IDs that a spreadsheet has rounded, which often collide with other requests' IDs.

    If the 15th digit is also always 0, the IDs naturally end in zeros, as some timestamps do.

    Returns:
        The IDs that may be rounded, if there are too few to be sure.

    Raises:
        LedgerError: The IDs are rounded.
    """
    first: dict[str, str] = {}
    for line in lines:
        if _LONG_NUMBER.fullmatch(line.values[column]):
            first.setdefault(line.values[column], line.location)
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
    print_warning(message)
    return first.keys()


def _parse_row(line: TableRow) -> int:
    """Parse the row index. Accept `2.0`, which pandas writes in a column with missing values."""
    if _is_of_batch(line):
        return 0  # in batch output, a `row` column comes from the source table
    text = line.values["row"] or "0"
    whole = _WHOLE_NUMBER.fullmatch(text)
    if whole is None or int(whole[1]) > MAX_ROW:
        raise LedgerError(
            f"{line.location}: row {text!r} is not a valid index; use the row's zero-based position"
            " in its request, or leave it empty",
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
    if is_note or (is_number and _TOTAL.fullmatch(last.request_id)):
        print_warning(f"{shown} was skipped because it is a total or a note, not a request")
        return labels[:-1]
    is_alone = last.label not in {one.label for one in others}
    if is_number and is_alone and not _has_digit(last) and all(map(_has_digit, others)):
        print_warning(f"{shown} looks like a total; if it is not a request, remove the line")
    return labels


def _has_digit(label: Label) -> bool:
    return any(letter.isdigit() for letter in label.request_id)


def _check_row_numbers(labels: Sequence[LocatedRecord[Label]], *, has_rows: bool) -> None:
    """Detect labels for multi-row requests that lack `row` or number the rows from 1.

    Raises:
        LedgerError: The rows are one-based, so each label would apply to the next row.
    """
    rows: defaultdict[str, list[int]] = defaultdict(list)
    for one in labels:
        rows[one.record.request_id].append(one.record.row)
    longest = max(rows, key=lambda request: len(rows[request]), default="")
    count = len(rows.get(longest, ()))
    if not has_rows and count > _MAX_REPEATS:
        print_warning(
            f"{count:,} lines label the first row of request {longest!r}; if they are for different"
            " rows, add a `row` column with each row's zero-based position in its request"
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
        print_warning(f"{message}, unless the first rows are meant to have no label")


def _check_one_label_per_row(labels: Iterable[LocatedRecord[Label]]) -> None:
    """Reject a file with two different labels for one row, because neither takes precedence."""
    first: dict[tuple[str, int], LocatedRecord[Label]] = {}
    for one in labels:
        other = first.setdefault((one.record.request_id, one.record.row), one)
        label, before = one.record.label, other.record.label
        if not (texts_match(label, before) or texts_match(before, label)):
            line = other.location.rpartition(":")[2]
            raise LedgerError(
                f"{one.location}: {_format_request_row(one.record)} is {label!r} here and"
                f" {before!r} in line {line}; keep only the correct line (nothing was submitted)",
                code="ConflictingLabels",
            )


def _check_records(records: Sequence[LocatedRecord[Record]]) -> None:
    _, refusals = validate_records(one.record for one in records)
    if refusals:
        location, reason = records[refusals[0].index].location, refusals[0].reason
        raise LedgerError(f"{location}: {reason} (nothing was submitted)", code="InvalidRecord")


def submit_records(
    target: Target,
    what: str,
    *parts: tuple[Sequence[LocatedRecord[Record]], Callable[[Iterable[Record]], BatchResult]],
) -> int:
    """Submit records, print a summary, and return the number that conflict with earlier ones.

    Args:
        target: The installation, for suggested commands.
        what: The name of the records in messages.
        parts: Pairs of records and the function that submits them.

    Raises:
        LedgerError: The ledger rejected some records. The message lists their lines.
    """
    counts: Counter[str] = Counter()
    contradictions: list[str] = []
    refused: list[tuple[str, Refusal]] = []
    unpredicted: dict[str, None] = {}
    batches = (
        (records[start : start + BATCH], take)
        for records, take in parts
        for start in range(0, max(len(records), 1), BATCH)  # check the ledger even if empty
    )
    for batch, take in batches:
        try:
            taken = take([one.record for one in batch])
        except StoreError:
            if counts:
                print_warning(
                    f"{batch[0].location}: submission stopped at this line after"
                    f" {_format_new(counts, what)}; submit the whole file again, because duplicates"
                    " are ignored"
                )
            raise
        counts.update({name: getattr(taken, name) for name in _COUNTS})
        contradictions += _format_contradictions(taken.contradictions, batch)
        unpredicted |= dict.fromkeys(taken.unpredicted)
        refused += ((batch[one.index].location, one) for one in taken.refused)
    print_line(escape(_format_summary(target, what, counts, contradictions)))
    if unpredicted:
        shown = ", ".join(map(repr, list(unpredicted)[:_MAX_SHOWN]))
        print_warning(
            f"no model has predicted {shown} recently, so these labels count as errors; if they are"
            " other names for the model's classes, use the model's names and submit them with"
            " --correct"
        )
    ids = [one.record.request_id for records, _ in parts for one in records]
    if ids and counts["unanswered"] == len(ids):
        _warn_about_ids(what, ids)
    if refused:
        raise LedgerError(_format_refusals(what, refused), code="RecordsRejected")
    return counts["contradicting"]


_COUNTS = ("new", "unanswered", "corrected", "contradicting", "erased")


def _warn_about_ids(what: str, ids: Sequence[str]) -> None:
    """Warn that no request ID matches a prediction, which is usually a mistake."""
    cut = (
        "; spreadsheets remove leading zeros, so if your IDs have any, import that column as text"
        if all(map(str.isdecimal, ids)) and not any(one.startswith("0") for one in ids)
        else ""
    )
    print_warning(
        f"none of these {what} matches a prediction yet; compare the first request_id, {ids[0]!r},"
        f" with the IDs of your requests{cut}"
    )


def _format_new(counts: Counter[str], what: str) -> str:
    return f"{counts['new']} new {what.removesuffix('s') if counts['new'] == 1 else what}"


def _format_summary(
    target: Target, what: str, counts: Counter[str], contradictions: Sequence[str]
) -> str:
    """Summarize the counts of a submission in one line, starting like `2 new labels`."""
    parts = [_format_new(counts, what)]
    if counts["unanswered"]:
        answered = counts["new"] - counts["unanswered"]
        verb = "matches" if answered == 1 else "match"
        parts.append(f"{answered} {verb} a prediction so far")
    if counts["corrected"]:
        abort, retry = (format_hint(target, "rollout", verb) for verb in ("abort", "retry"))
        parts.append(
            f"{counts['corrected']} corrected (the monitor and any gate that already counted the"
            f" earlier label keep using it; to judge a rollout again, run {abort} and {retry})"
        )
    if counts["erased"]:
        parts.append(f"{counts['erased']} ignored for erased requests")
    if count := counts["contradicting"]:
        one = count == 1
        verb = (
            "conflicts with an earlier one and was"
            if one
            else "conflict with earlier ones and were"
        )
        shown = contradictions[:_MAX_SHOWN]
        more = f"; and {count - len(shown)} more" if count > len(shown) else ""
        parts.append(f"{count} {verb} rejected: {'; '.join(shown)}{more}")
        if what == "labels":
            parts.append("to replace earlier labels, add --correct")
    return "; ".join(parts)


def _format_contradictions(
    contradictions: Iterable[Contradiction], records: Iterable[LocatedRecord[Record]]
) -> Iterator[str]:
    """Yield texts like `r0 was 0, now 1 (line 2)`. The line is omitted if it is ambiguous."""
    lines: dict[tuple[str, int, str], str] = {}
    for location, record in records:
        key = (record.request_id, record.row, getattr(record, "label", ""))
        place = location.rpartition(":")[2]
        named = f" (line {place})" if place.isdecimal() else f" ({place})"
        lines[key] = "" if key in lines else named
    for one in contradictions:
        found = (lines.get((one.request_id, one.row, said)) for said in (one.refused, ""))
        line = next(filter(None, found), "")
        yield f"{_format_request_row(one)} was {one.kept}, now {one.refused}{line}"


def _format_request_row(record: Label | Contradiction) -> str:
    return f"{record.request_id}[{record.row}]" if record.row else record.request_id


def _format_refusals(what: str, refused: Sequence[tuple[str, Refusal]]) -> str:
    lines = [f"{location}: {one.reason}" for location, one in refused[:_MAX_SHOWN]]
    if more := len(refused) - _MAX_SHOWN:
        lines += [f"and {more} more"] if more > 0 else []
    return "\n".join((*lines, f"these {what} were rejected; all others in the file were accepted"))
