"""Reads the files of a folder or a lake table that are new since the last run."""

from collections.abc import Iterator
from pathlib import Path

import pyarrow as pa
import pyarrow.compute as pc
from sluice_components.environment import digest_json
from sluice_components.errors import SourceError
from sluice_components.ingest.open_source import watch_files
from sluice_components.ingest.snapshot import keep_snapshots
from sluice_components.project.source import Source
from sluice_components.table.batches import iter_batches
from sluice_components.table.file import TableFile
from sluice_components.table.format import FileType
from sluice_components.table.lake_file import LakeFile
from sluice_components.table.read import choose_type, find_columns

from sluice.services.labels.incremental.columns import ColumnMatcher
from sluice.services.labels.incremental.progress import NO_RANK, POSITIONS, Part, find_top_rank
from sluice.services.labels.incremental.staging import Changes, StagedRows
from sluice.services.labels.thousands import ThousandsReader


def read_files(
    source: Source, columns: ColumnMatcher, before: list[Part], staged: StagedRows
) -> Changes:
    """Stage the new files, and the known ones that may have newer or tied versions of a label.

    Raises:
        SourceError: The table is unavailable or corrupt.
        LedgerError: A file has other columns.
    """
    known = {one.key: one for one in before if one.sent == POSITIONS}
    watermark, older = find_top_rank(before), 0

    def read() -> Iterator[pa.Table]:
        nonlocal older
        oldest = -NO_RANK
        for at in (at for at, key in enumerate(keys) if key not in known):
            for table in filter(len, _read_file(files[at], source, columns, at)):
                oldest = min(oldest, pc.min(table["rank"]).as_py())
                older += pc.sum(pc.less(table["rank"], watermark)).as_py()
                yield table
        for at, key in enumerate(keys):
            if key in known and "watermark" in columns.names and known[key].rank >= oldest:
                yield from _read_file(files[at], source, columns, at)

    with keep_snapshots(), watch_files(Path(), source) as files:
        keys = list(map(_identify, files))
        staged.fill(read())
    unchanged = known.keys() & keys
    replaced = [one for one in before if one.key not in unchanged]
    found = staged.summarize(replaced)
    parts = [
        known.get(key) or found.get(at, Part()).model_copy(update={"key": key})
        for at, key in enumerate(keys)
    ]
    added = [one for one in parts if one.key not in known]
    if replaced and sum(one.checksum for one in added) == sum(one.checksum for one in replaced):
        sent = min(one.sent for one in replaced)  # a compaction has only moved rows
        for part in added:
            part.sent = max(part.sent, sent)
    return Changes(
        parts=parts,
        behind=max(older - sum(one.rows for one in replaced), 0),
        may_repeat=bool({one.key for one in before}.difference(keys)),
    )


def _identify(file: TableFile) -> str:
    if isinstance(file, LakeFile) or not file.modified:
        return file.digest()[-16:]
    return digest_json([file.name, file.size, file.modified])[-16:]


def _read_file(
    file: TableFile, source: Source, columns: ColumnMatcher, part: int
) -> Iterator[pa.Table]:
    def read_labels() -> Iterator[pa.ChunkedArray]:
        for batch in iter_batches([file], source, [columns.names["label"]]):
            yield columns.read_labels(file.name, batch.table)

    try:
        names = columns.match(file.name, find_columns(file, source))
        is_text = choose_type(file, source) is FileType.CSV
        numbers = ThousandsReader(read_labels, is_text=is_text, stated=source.number_style)
        for batch in iter_batches([file], source, names):
            parts = pa.repeat(part, len(batch.table))
            yield columns.convert(file.name, batch.table, parts, numbers)
    except SourceError as error:
        if error.code != "NoRows":  # a day without labels is normal
            raise
