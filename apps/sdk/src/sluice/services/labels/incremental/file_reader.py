"""Reads the files of a folder or a lake table that are new since the last run."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path

import pyarrow as pa
import pyarrow.compute as pc
from sluice_components.environment import digest_json
from sluice_components.errors import SourceError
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

from sluice.services.labels.incremental.columns import ColumnMatcher
from sluice.services.labels.incremental.progress import NO_RANK, POSITIONS, Part, find_top_rank
from sluice.services.labels.incremental.staging import Changes, StagedRows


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
