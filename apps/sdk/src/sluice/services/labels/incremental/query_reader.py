"""Reads the rows of a query that are new since the last run.

The database counts the rows in each earlier range of watermarks. If a range has grown, rows have
arrived behind the watermark. It is read again with all later ranges, which may have newer versions
of the same labels.
"""
# ruff: noqa: S608 - the query is the user's own, and watermarks are numbers or times

from collections import Counter
from collections.abc import Iterator
from contextlib import closing
from typing import Final, NamedTuple

import pyarrow as pa
import pyarrow.compute as pc
from sluice_base.labels import parse_number
from sluice_components.credentials import strip_login
from sluice_components.ingest.database import create_engine, expand_query, iter_query
from sluice_components.project.source import Source
from sluice_components.table.outcomes import OutcomeNumbers
from sluice_ledger.errors import LedgerError

from sluice.services.labels.incremental.columns import ColumnMatcher
from sluice.services.labels.incremental.progress import POSITIONS, Part
from sluice.services.labels.incremental.staging import Changes, StagedRows

OVERLAP_ROWS: Final = 10_000
"""At least this many known rows are read again in every run. Most late commits are among them, and
a count misses a late row if an update has moved another row out of its range."""
MAX_RANGES: Final = 48
_TIME_FORMAT: Final = r"^[-0-9]+([T ])[0-9:.]+(.*)$"
"""Captures the separator and the UTC offset. Text sorts like time only if they never change."""


class TimeLiterals(NamedTuple):
    """The SQL for a date, a time without a zone, and a time with an offset."""

    date: str
    naive: str
    zoned: str


_STANDARD: Final = TimeLiterals("DATE '{}'", "TIMESTAMP '{}'", "TIMESTAMP '{}'")
_CLICKHOUSE: Final = TimeLiterals(
    "'{}'", "toDateTime64('{}', 6)", "parseDateTime64BestEffort('{}', 6)"
)
TIME_LITERALS: Final = {
    **dict.fromkeys(("trino", "presto", "awsathena", "oracle"), _STANDARD),
    **dict.fromkeys(("clickhouse", "clickhousedb"), _CLICKHOUSE),
    "mssql": TimeLiterals(
        "CAST('{}' AS DATE)", "CAST('{}' AS DATETIME2)", "CAST('{}' AS DATETIMEOFFSET)"
    ),
}
"""The dialects that cannot compare a time with ISO 8601 text. Others need the text, because a typed
literal fits only some of their types, such as BigQuery's TIMESTAMP but not its DATETIME."""


def read_query(
    source: Source, columns: ColumnMatcher, before: list[Part], staged: StagedRows
) -> Changes:
    """Stage the rows that may have changed.

    Raises:
        SourceError: The database is unavailable, or rejects the login or the query.
        LedgerError: The result has other columns.
    """
    ranges = _merge_ranges([one for one in before if one.key])
    query, end = _RangeQuery(source, columns, ranges), len(ranges)
    counts = query.count() if ranges else Counter[int]()
    first = _find_first(ranges, counts)
    parts = [one.model_copy(update={"rows": counts[at]}) for at, one in enumerate(ranges)]
    staged.fill(query.read(first))
    staged.split_newest(end, OVERLAP_ROWS)
    found = staged.summarize(ranges or before)
    for at in range(first, end):
        bound = ranges[at].model_dump(include={"key", "is_time"})
        parts[at] = found.get(at, Part()).model_copy(update=bound)
    parts += (one for at, one in found.items() if at >= end)
    while parts and not parts[-1].rows:
        parts.pop()
    # The last range ends at its newest row, also after a watermark in the future was corrected.
    for part in parts[max(first, min(end, len(parts) - 1)) :]:
        part.key, part.is_time = staged.find_watermark(part.rank), query.has_times
    pairs = zip(ranges, parts, strict=False)
    behind = sum(max(new.rows - old.rows, 0) for old, new in pairs if new.key == old.key)
    replacements = [([at], ranges[at : at + 1]) for at in range(first, len(parts))]
    return Changes(parts=parts, behind=behind, replacements=replacements)


def _find_first(ranges: list[Part], counts: Counter[int]) -> int:
    """Return the first range to read."""
    last = len(ranges) - 1
    if not ranges or (ranges[last].rows and not counts[last] + counts[last + 1]):
        return 0  # the highest watermark has fallen, as in a table that was filled again
    first = last
    while first and sum(one.rows for one in ranges[first:]) < OVERLAP_ROWS:
        first -= 1
    due = (at for at, one in enumerate(ranges) if counts[at] > one.rows or one.sent < POSITIONS)
    return min(first, next(due, first))


def _merge_ranges(ranges: list[Part]) -> list[Part]:
    """Join the smallest neighbours in the older half, to limit the length of the query."""
    while len(ranges) > MAX_RANGES:
        at = min(range(MAX_RANGES // 2), key=lambda at: ranges[at].rows + ranges[at + 1].rows)
        older, newer = ranges.pop(at), ranges[at]
        newer.rows += older.rows
        newer.checksum += older.checksum
        newer.sent = min(newer.sent, older.sent)
        newer.old_rows = max(newer.old_rows, older.old_rows)
    return ranges


class _RangeQuery:
    def __init__(self, source: Source, columns: ColumnMatcher, ranges: list[Part]) -> None:
        assert source.query
        self._address, self._title, self._columns = source.path, strip_login(source.path), columns
        dialect = create_engine(self._address, self._title).dialect
        self._from = f"FROM (\n{expand_query(source.query, dialect)}\n) labels"
        quote = dialect.identifier_preparer.quote
        mark, label = (
            f"labels.{quote(columns.names.get(one, one))}" for one in ("watermark", "label")
        )
        self._numbers = OutcomeNumbers(self._read_labels, source, is_text=False)
        self._quote = quote
        self._has_outcome = f"{mark} IS NOT NULL OR {label} IS NOT NULL"
        self._after = [f"{mark} > {format_watermark(one, dialect.name)}" for one in ranges]
        cases = [f"WHEN {test} THEN {at}" for at, test in enumerate(self._after, 1)]
        self._part = f"CASE {' '.join(reversed(cases))} ELSE 0 END" if cases else "0"
        self._examples = [one.key for one in ranges if not one.is_time]
        self.has_times = False

    def count(self) -> Counter[int]:
        query = (
            f"SELECT part, COUNT(*) AS total FROM (SELECT {self._part} AS part {self._from}"
            f" WHERE {self._has_outcome}) parts GROUP BY part"
        )
        rows = (row.values() for one in iter_query(self._address, query) for row in one.to_pylist())
        return Counter({int(part): int(total) for part, total in rows})

    def read(self, first: int) -> Iterator[pa.Table]:
        where = f" WHERE {self._after[first - 1]}" if first else ""
        query = f"SELECT {self._part} AS sluice_part, labels.* {self._from}{where}"
        with closing(iter_query(self._address, query)) as tables:
            for table in tables:
                self._columns.match(self._title, table.column_names[1:])
                if name := self._columns.names.get("watermark"):
                    self._check_watermarks(name, table[name])
                parts = table[0].cast(pa.int64())
                yield self._columns.convert(self._title, table, parts, self._numbers)

    def _check_watermarks(self, name: str, marks: pa.ChunkedArray) -> None:
        self.has_times |= pa.types.is_timestamp(marks.type) or pa.types.is_date(marks.type)
        if not pa.types.is_string(marks.type):
            return
        if any(parse_number(one) is not None for one in marks.drop_null()[:1].to_pylist()):
            raise LedgerError(
                f"{self._title}: the watermark column {name} stores numbers as text, so the"
                " database would sort 10 before 9",
                hint=f"convert it in the query, as in `CAST({name} AS DECIMAL(20)) AS {name}`",
                code="InvalidWatermark",
            )
        self._examples = _pick_formats(
            pa.chunked_array([self._examples, *marks.chunks], pa.string())
        )
        if len(self._examples) > 1:
            raise LedgerError(
                f"{self._title}: the watermark column {name} stores times as text in several"
                f" formats or time zones, such as {self._examples[0]!r} and {self._examples[1]!r},"
                " so the database would sort them incorrectly",
                hint="convert it to a timestamp in the query, or in SQLite with"
                f" `strftime('%Y-%m-%d %H:%M:%f', {name}) AS {name}`",
                code="InvalidWatermark",
            )

    def _read_labels(self) -> Iterator[pa.ChunkedArray]:
        """Yield the labels of all ranges, because the new rows may not show the number format."""
        query = f"SELECT DISTINCT labels.{self._quote(self._columns.names['label'])} {self._from}"
        for table in iter_query(self._address, query):
            yield self._columns.read_labels(self._title, table)


def _pick_formats(texts: pa.ChunkedArray) -> list[str]:
    """Return one time for each combination of a separator and a UTC offset."""
    texts = pc.utf8_trim_whitespace(texts)
    times = texts.filter(pc.match_substring_regex(texts, _TIME_FORMAT))
    formats = pc.replace_substring_regex(times, _TIME_FORMAT, r"\1\2")
    firsts = pc.index_in(pc.unique(formats), value_set=formats)
    return [str(one) for one in times.take(firsts)]


def format_watermark(part: Part, dialect: str) -> str:
    """Return the last watermark of a range as an SQL literal."""
    if parse_number(part.key) is not None:
        return part.key
    text = part.key.replace("'", "").replace("\\", "")
    if not (part.is_time and (literals := TIME_LITERALS.get(dialect))):
        return f"'{text}'"
    if text.endswith("Z"):  # every zoned time has been converted to UTC
        return literals.zoned.format(f"{text[:-1]} +00:00")
    return (literals.naive if " " in text else literals.date).format(text)
