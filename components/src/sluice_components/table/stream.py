"""Stream a file of any size in chunks, keeping every row and cell unchanged."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import islice
from typing import Any, Final

import pyarrow as pa
from sluice_package.portable.fields import match_names

from sluice_components.table.declared import declare_field, find_declared, simplify_type
from sluice_components.table.delimited import iter_delimited
from sluice_components.table.duplicates import refuse_duplicate, remove_marks, show_marks
from sluice_components.table.fields import FieldCollector
from sluice_components.table.file import TableFile
from sluice_components.table.format import FileType, TableFormat
from sluice_components.table.layout import respell_header
from sluice_components.table.parquet import iter_parquet
from sluice_components.table.partition import add_partition, find_stored
from sluice_components.table.read import OpenedFile, choose_type, find_places, open_table
from sluice_components.table.records import build_table, iter_avro, iter_json
from sluice_components.table.width import require_width

PIECE_ROWS: Final = 2**16
PIECE_BYTES: Final = 2**23
"""A chunk ends when it reaches either `PIECE_ROWS` or `PIECE_BYTES`."""
_READ_ROWS: Final = 2**13
_READ_BYTES: Final = 2**21
"""The block size for text files, which limits row length. Arrow reads up to 32 blocks ahead."""


def iter_pieces(
    file: TableFile,
    stated: TableFormat,
    needed: Sequence[str],
    others: Sequence[str] | None = None,
    optional: Sequence[str] = (),
) -> Iterator[pa.Table]:
    """Yield a file's rows in order. JSON and Avro chunks have the fields of their records.

    Args:
        file: The file to read.
        stated: The file's format settings.
        needed: Columns that its header must have.
        others: Additional columns to read if present, or None for all.
        optional: Further names that replace another spelling in the header, like the needed ones.

    Raises:
        SourceError: The file is corrupt, or its header lacks a column.
    """
    kind, known = choose_type(file, stated), [*needed, *(others or ()), *optional]
    if kind is FileType.JSON:
        parts = _build_tables(file, iter_json(file, stated.encoding), needed, known)
    elif kind is FileType.AVRO:
        parts = _build_tables(file, iter_avro(file), needed, known)
    else:
        opened = open_table(file, stated, needed)
        names = tuple(respell_header(opened.names, known))
        parts = _iter_columns(replace(opened, names=names), needed, others)
    for piece in _gather(add_partition(file, part) for part in parts):
        columns = [simplify_type(column) for column in piece.columns]
        fields = [
            declare_field(field.name, column.type, find_declared(field))
            for field, column in zip(piece.schema, columns, strict=True)
        ]
        yield pa.Table.from_arrays(columns, schema=pa.schema(fields)).combine_chunks()


def _build_tables(
    file: TableFile, records: Iterator[dict[str, Any]], needed: Sequence[str], known: Sequence[str]
) -> Iterator[pa.Table]:
    seen, collector = set[str](), FieldCollector()
    while some := list(islice(records, _READ_ROWS)):
        table = build_table(some, file.name, collector)
        seen.update(table.column_names)
        require_width(file.name, seen)
        meant = {old: new for new, old in match_names(set(table.column_names), needed).items()}
        names = respell_header([meant.get(one, one) for one in table.column_names], known)
        fields = [
            field.with_name(_name_field(file, name, needed, seen))
            for field, name in zip(table.schema, names, strict=True)
        ]
        table = pa.Table.from_arrays(table.columns, schema=pa.schema(fields))
        # Records without any field still count as rows.
        yield table if table.num_columns else pa.table({"column_1": pa.nulls(len(some))})


def _name_field(file: TableFile, marked: str, needed: Sequence[str], taken: set[str]) -> str:
    """Return a unique name for a field whose name may be marked as a duplicate."""
    given, name = remove_marks(marked), show_marks(marked)
    if given != marked and given in needed:
        raise refuse_duplicate(file.name, given, can_nest=True)
    while given != marked and name in taken:
        name += "_"
    return name


def _iter_columns(
    opened: OpenedFile, needed: Sequence[str], others: Sequence[str] | None
) -> Iterator[pa.Table]:
    needed = find_stored(opened.file, needed, opened.names)
    named = enumerate(_name_columns(opened.names))
    names = {place: name for place, name in named if others is None or name in others}
    names |= dict(zip(find_places(opened, needed), needed, strict=True))
    require_width(opened.file.name, [opened.names[at] for at in names if opened.names[at]])
    places = sorted(names)
    if opened.layout is not None:
        parts = iter_delimited(opened.file, opened.layout, places, _READ_BYTES)
    elif opened.table is not None:
        parts = map(pa.table, opened.table.select(places).to_batches(_READ_ROWS))
    else:
        parts = iter_parquet(opened.file, opened.names, places, _READ_ROWS)
    return (part.rename_columns([names[place] for place in places]) for part in parts)


def _name_columns(header: Sequence[str]) -> list[str]:
    """Return unique column names, appending the position to empty and duplicate ones."""
    names, taken = dict[str, None](), set(header)
    for position, given in enumerate(header, 1):
        name = given
        while not name or name in names or (name != given and name in taken):
            name = f"{name or 'column'}_{position}"
        names[name] = None
    return list(names)


def _gather(parts: Iterable[pa.Table]) -> Iterator[pa.Table]:
    """Merge small parts with the same schema, because each model call has an overhead."""
    held = list[pa.Table]()
    for part in filter(len, parts):
        is_full = sum(map(len, held)) >= PIECE_ROWS or sum(t.nbytes for t in held) >= PIECE_BYTES
        if held and (is_full or part.schema != held[0].schema):
            yield pa.concat_tables(held)
            held = []
        held.append(part)
    if held:
        yield pa.concat_tables(held)
