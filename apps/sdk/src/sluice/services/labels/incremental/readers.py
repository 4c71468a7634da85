"""Reads what is new in a folder, a lake table or a query since the last run."""

import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from functools import cache
from itertools import takewhile
from pathlib import Path
from typing import Final, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from sluice_components.credentials import strip_login
from sluice_components.environment import digest_json
from sluice_components.errors import SourceError
from sluice_components.ingest.database import create_engine, expand_query, iter_query
from sluice_components.ingest.open_source import open_files, watch_files
from sluice_components.ingest.snapshot import keep_snapshots
from sluice_components.ingest.source_kind import allow_empty_files, find_kind
from sluice_components.project.source import Source, SourceKind
from sluice_components.table.batches import iter_batches
from sluice_components.table.file import TableFile, read_head
from sluice_components.table.format import FileType
from sluice_components.table.lake_file import LakeFile
from sluice_components.table.outcomes import OutcomeNumbers
from sluice_components.table.read import choose_type, find_columns
from sluice_ledger.retention import DEFAULT_DAYS

from sluice.services.labels.incremental.columns import ColumnMatcher
from sluice.services.labels.incremental.progress import NO_RANK, POSITIONS, Part, find_top_rank
from sluice.services.labels.incremental.staging import Changes, StagedRows

MAX_RANGES: Final = 48
LARGE_ROWS: Final = 1_000_000
"""From this number, the rows that are older than `SETTLED_SECONDS` are read only once a day."""
SETTLED_SECONDS: Final = DEFAULT_DAYS * 86_400


def read_files(
    source: Source,
    columns: ColumnMatcher,
    before: list[Part],
    staged: StagedRows,
    *,
    all_rows: bool,
) -> Changes:
    """Stage the new files, and the known ones that may have newer or tied versions of a label.

    With `all_rows`, it stages every file.

    Raises:
        SourceError: The table is unavailable or corrupt.
        LedgerError: A file has other columns.
    """
    known = {one.key: one for one in before if one.sent == POSITIONS}
    watermark, older, oldest = find_top_rank(before), 0, -NO_RANK
    has_label_column = cache(
        lambda: any(columns.find(_find_header(one, source), "label") for one in files)
    )

    def read() -> Iterator[pa.Table]:
        nonlocal older, oldest
        for at in (at for at, key in enumerate(keys) if key not in known):
            for table in filter(len, _read_file(files[at], source, columns, at, has_label_column)):
                oldest = min(oldest, pc.min(table["rank"]).as_py())
                older += pc.sum(pc.less(table["rank"], watermark)).as_py()
                yield table
        for at, key in enumerate(keys):
            if key in known and (
                all_rows or ("watermark" in columns.names and known[key].rank >= oldest)
            ):
                yield from _read_file(files[at], source, columns, at, has_label_column)

    with keep_snapshots(), allow_empty_files():
        if _is_empty_table(source):
            return Changes(parts=[])
        with watch_files(Path(), source) as files:
            keys = list(map(_identify, files))
            staged.fill(read())
    unchanged = known.keys() & keys
    replaced = [one for one in before if one.key not in unchanged]
    found = staged.summarize(replaced)
    parts = [
        known.get(key) or found.get(at, Part()).model_copy(update={"key": key})
        for at, key in enumerate(keys)
    ]
    added = [at for at, key in enumerate(keys) if key not in known]
    _skip_compacted([parts[at] for at in added], replaced)
    return Changes(
        parts=parts,
        behind=max(older - sum(one.rows for one in replaced), 0),
        may_repeat=bool({one.key for one in before}.difference(keys)),
        oldest=NO_RANK if replaced else oldest,
    )


def _skip_compacted(added: list[Part], replaced: list[Part]) -> None:
    """Let new files keep the position of the replaced ones, if they have the same rows."""
    if replaced and sum(one.checksum for one in added) == sum(one.checksum for one in replaced):
        sent = min(one.sent for one in replaced)
        for part in added:
            part.sent = max(part.sent, sent)


def _is_empty_table(source: Source) -> bool:
    if find_kind(Path(), source) not in {SourceKind.DELTA, SourceKind.ICEBERG}:
        return False
    files = []
    with _skip_empty():
        files = open_files(Path(), source)
    return not files


def _identify(file: TableFile) -> str:
    if isinstance(file, LakeFile) or not file.modified:
        return file.digest()[-16:]
    return digest_json([file.name, file.size, file.modified])[-16:]


def _find_header(file: TableFile, source: Source) -> tuple[str, ...]:
    header: tuple[str, ...] = ()
    with _skip_empty():
        if read_head(file).strip() != b"[]":
            header = find_columns(file, source)
    return header


def _read_file(
    file: TableFile,
    source: Source,
    columns: ColumnMatcher,
    part: int,
    has_label_column: Callable[[], bool],
) -> Iterator[pa.Table]:
    def read_labels() -> Iterator[pa.ChunkedArray]:
        for batch in iter_batches([file], source, [columns.names["label"]]):
            yield columns.read_labels(file.name, batch.table)

    if not (header := _find_header(file, source)):
        return
    kind, omitted = choose_type(file, source), list[str]()
    if kind is FileType.JSON and not columns.find(header, "label") and has_label_column():
        omitted = columns.list_missing(header, ("label", "watermark"))  # Spark omits null values
    names = [one for one in columns.match(file.name, [*header, *omitted]) if one not in omitted]
    numbers = OutcomeNumbers(read_labels, source, is_text=kind in {FileType.CSV, FileType.PARQUET})
    with _skip_empty():
        for batch in iter_batches([file], source, names):
            table = batch.table
            for name in omitted:
                table = table.append_column(name, pa.nulls(len(table), pa.string()))
            yield columns.convert(file.name, table, pa.repeat(part, len(table)), numbers)


@contextmanager
def _skip_empty() -> Iterator[None]:
    """End a block at a table or a file without rows, because a day without labels is normal."""
    try:
        yield
    except SourceError as error:
        if error.code not in {"NoRows", "EmptyFile"}:
            raise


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
    source: Source,
    columns: ColumnMatcher,
    before: list[Part],
    staged: StagedRows,
    *,
    all_rows: bool,
) -> Changes:
    """Stage the rows. Unless `all_rows` is set, it leaves out a large and old history.

    A row can be added, changed or removed at any watermark. Only a checksum of the rows shows each
    of these changes, and databases have no common function for one, so the rows themselves are
    read.

    Raises:
        SourceError: The database is unavailable, or rejects the login or the query.
        LedgerError: The result has other columns.
    """
    ranges = _merge_ranges([one for one in before if one.rank > NO_RANK])
    settled = (time.time() - SETTLED_SECONDS) * 1e6  # the rank of a time is in microseconds
    first = 0 if all_rows else _count_settled(ranges, settled)
    bounds = [one.rank for one in ranges]
    if find_top_rank(ranges) < settled:  # new rows of that age get a range of their own
        bounds.append(settled)
    query = _Query(source, columns)
    staged.fill(query.read(bounds, ranges[:first]))
    found = {**dict(enumerate(ranges[:first])), **staged.summarize(ranges or before)}
    parts = [found.get(at, Part()) for at in range(len(bounds) + 1)]
    keys = {one.checksum: one.key for one in ranges}
    for part in (one for one in parts[first:] if one.rank > NO_RANK):
        part.key = keys.get(part.checksum) or staged.find_watermark(part.rank)
        part.is_time = query.has_times
    pairs = list(zip(ranges, parts, strict=False))
    same = takewhile(lambda pair: pair[0] == pair[1] and pair[0].sent == POSITIONS, pairs)
    # The last range may have ended at a watermark in the future, which was since corrected.
    closed = (pair for pair in pairs if pair is not pairs[-1] or pair[0].key == pair[1].key)
    return Changes(
        parts=parts,
        behind=sum(max(new.rows - old.rows, 0) for old, new in closed),
        oldest=find_top_rank(old for old, _ in same),
    )


def _count_settled(ranges: list[Part], settled: float) -> int:
    """Return the number of ranges to leave out. A database cannot compare text like times."""
    old = list(
        takewhile(lambda one: one.is_time and one.rank <= settled and one.sent == POSITIONS, ranges)
    )
    return len(old) if sum(one.rows for one in old) >= LARGE_ROWS else 0


def _merge_ranges(ranges: list[Part]) -> list[Part]:
    """Join the smallest neighbours in the older half, to limit the length of the query."""
    while len(ranges) > MAX_RANGES:
        at = min(range(MAX_RANGES // 2), key=lambda at: ranges[at].rows + ranges[at + 1].rows)
        older, newer = ranges.pop(at), ranges[at]
        newer.rows += older.rows
        newer.checksum += older.checksum
        newer.sent = min(newer.sent, older.sent)
    return ranges


class _Query:
    def __init__(self, source: Source, columns: ColumnMatcher) -> None:
        assert source.query
        self._address, self._title, self._columns = source.path, strip_login(source.path), columns
        self._dialect = create_engine(self._address, self._title).dialect
        self._from = f"FROM (\n{expand_query(source.query, self._dialect)}\n) labels"
        self._numbers = OutcomeNumbers(self._read_labels, source, is_text=False)
        self.has_times = False

    def read(self, bounds: list[float], skipped: list[Part]) -> Iterator[pa.Table]:
        """Yield the rows after the skipped ranges. `bounds` has the highest rank of each range."""
        query = f"SELECT labels.* {self._from}"
        if skipped:
            last = format_watermark(skipped[-1], self._dialect.name)
            query += f" WHERE {self._quote('watermark')} > {last}"
        with closing(iter_query(self._address, query, own_names=True)) as tables:
            for table in tables:
                self._columns.match(self._title, table.column_names)
                if name := self._columns.names.get("watermark"):
                    self.has_times |= pa.types.is_temporal(table[name].type)
                unknown = pa.repeat(0, len(table))
                rows = self._columns.convert(self._title, table, unknown, self._numbers)
                parts = pa.array(np.searchsorted(bounds, rows["rank"].to_numpy()))
                rows = rows.drop_columns("part").append_column("part", parts)
                yield rows.filter(pc.field("part") >= len(skipped))  # a literal may be rounded

    def _read_labels(self) -> Iterator[pa.ChunkedArray]:
        """Yield the labels of all ranges, because the new rows may not show the number format."""
        query = f"SELECT DISTINCT {self._quote('label')} {self._from}"
        for table in iter_query(self._address, query, own_names=True):
            yield self._columns.read_labels(self._title, table)

    def _quote(self, column: str) -> str:
        quote = self._dialect.identifier_preparer.quote_identifier
        return f"labels.{quote(self._columns.names[column])}"


def format_watermark(part: Part, dialect: str) -> str:
    """Return the last watermark of a range as an SQL literal."""
    text = part.key.replace("'", "").replace("\\", "")
    if not (part.is_time and (literals := TIME_LITERALS.get(dialect))):
        return f"'{text}'"
    if text.endswith("Z"):  # every zoned time has been converted to UTC
        return literals.zoned.format(f"{text[:-1]} +00:00")
    return (literals.naive if " " in text else literals.date).format(text)
