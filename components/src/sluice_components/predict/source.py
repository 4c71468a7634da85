"""Reads the whole source of a batch first, so that a broken one fails before any prediction."""

import shlex
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from difflib import get_close_matches
from typing import Final, NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from sluice_components.environment import digest_json
from sluice_components.errors import SourceError
from sluice_components.ingest.open_source import watch_files
from sluice_components.ingest.snapshot import keep_snapshots
from sluice_components.predict.job import BatchJob
from sluice_components.predict.pieces import AddPiece, Pieces
from sluice_components.predict.training_source import TrainingSource
from sluice_components.project.source import Source
from sluice_components.table.batches import exceeds_floats
from sluice_components.table.declared import (
    INVALID_TEXT,
    JSON_NUMBER,
    declare_field,
    find_declared,
    has_text,
    join_types,
    to_text,
)
from sluice_components.table.file import TableFile
from sluice_components.table.format import FileType, TableFormat
from sluice_components.table.parquet import convert_leaves
from sluice_components.table.partition import find_stored
from sluice_components.table.read import NOT_IN_TABLE, choose_type
from sluice_components.table.records import format_cell
from sluice_components.table.stream import iter_pieces
from sluice_components.table.times import (
    drop_far_times,
    format_durations,
    format_times,
    has_far_times,
    is_time,
    to_safe_zone,
)
from sluice_components.table.topic_file import list_warnings
from sluice_components.table.workbook import check_error_cells, find_further_sheets

_ANY_SIZE: Final = 2**62
"""Query results are spooled on disk, so training's memory limit does not apply."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SourceRows:
    """All rows of a source, before type conversion."""

    pieces: Pieces
    schema: pa.Schema
    """Every column of any chunk, with a type that fits all of its cells."""
    title: str
    digest: str
    """The digest of the content and format options. Empty unless the batch uses a deployment."""
    warnings: tuple[str, ...] = ()

    def require_columns(self, names: Sequence[str], purpose: str) -> None:
        """Check that the source has the named columns.

        Raises:
            SourceError: A column is missing.
        """
        for name in (name for name in names if name not in self.schema.names):
            near = get_close_matches(name, self.schema.names, n=1)
            hint = f"did you mean {near[0]!r}?" if near else "add it, or correct its name"
            raise SourceError(
                f"{self.title}: there is no column {name!r}, " + purpose,
                hint=hint,
                code="UnknownColumn",
            )


@keep_snapshots()
def read_rows(
    job: BatchJob,
    training: TrainingSource,
    inputs: Sequence[str],
    pieces: Pieces,
    on_rows: Callable[[int], None],
    base: str = "",
    optional: Sequence[str] = (),
) -> SourceRows:
    """Copy the kept columns and the model's inputs into `pieces`.

    The `optional` columns get these names if the header spells them differently.

    Raises:
        SourceError: The source is missing, corrupt or empty, changes while it is read, or lacks an
            input.
    """
    source, types = job.source, _ColumnTypes()
    if source.query is not None and source.max_unpacked is None:
        source = source.model_copy(update={"max_unpacked": _ANY_SIZE})
    needed = training.list_required(inputs)
    subject = [job.subject] if job.subject else []
    others = None if job.keep is None else [*job.keep, *subject, *training.list_optional()]
    warnings, contents = list[str](), list[str]()
    with watch_files(base, source) as files:
        reader = _FileReader(
            source=source,
            training=training,
            needed=needed,
            others=others,
            optional=[*optional, *subject, *training.list_optional()],
            has_several=len(files) > 1,
            needs_digests=bool(job.model.deployment),
        )
        for reading in pieces.fill(files, reader.read, on_rows):
            types.merge(reading.types)
            warnings += reading.warnings
            contents += reading.digests
        warnings += list_warnings(files, [*needed, *training.list_optional()])
    if not types.has_values:
        lacking = "only empty rows" if pieces.rows else "no rows"
        result = f", so {job.target_title} was not written" if job.target else ""
        raise SourceError(
            f"{source.title}: the source has {lacking}{result}",
            hint="check the program that writes the source",
            code="NoRows",
        )
    warnings += [
        f"{name}: some cells are not valid UTF-8, so U+FFFD replaces their invalid bytes; correct "
        "them in the source"
        for name in types.list_invalid()
    ]
    stated = source.model_dump(mode="json", include=set(TableFormat.model_fields))
    digest = digest_json([contents, stated]) if contents else ""
    rows = SourceRows(
        pieces=pieces,
        schema=types.unify(),
        title=source.title,
        digest=digest,
        warnings=tuple(warnings),
    )
    rows.require_columns(needed, "which the model needs")
    rows.require_columns(subject, "which is given as the subject column")
    return rows


class _Reading(NamedTuple):
    types: "_ColumnTypes"
    warnings: list[str]
    digests: list[str]


@dataclass(frozen=True, slots=True, kw_only=True)
class _FileReader:
    """Reads some of the source's files, in this process or on a Spark worker."""

    source: Source
    training: TrainingSource
    needed: Sequence[str]
    others: Sequence[str] | None
    optional: Sequence[str]
    has_several: bool
    needs_digests: bool

    def read(self, files: Sequence[TableFile], add: AddPiece) -> _Reading:
        types, warnings = _ColumnTypes(), list[str]()
        for file in files:
            layout = self.training.inherit_layout(self.source, file, self.needed)
            stored, rows = set[str](), 0
            for piece in iter_pieces(file, layout, self.needed, self.others, self.optional):
                stored.update(piece.column_names)
                types.add(piece)
                add(piece)
                rows += len(piece)
            if not rows:
                warnings.append(
                    f"{file.name}: the file has no rows; check the program that writes it"
                )
            elif self.has_several:
                _require_some_input(file, stored, self.needed)
            warnings += _check_workbook(file, layout, self.needed)
        return _Reading(types, warnings, [file.digest() for file in files if self.needs_digests])


def _require_some_input(file: TableFile, names: set[str], needed: Sequence[str]) -> None:
    """Reject a JSON or Avro file of another kind. These formats have no header to check."""
    wanted = find_stored(file, needed)
    if wanted and names.isdisjoint(wanted):
        raise SourceError(
            f"{file.name}: the file has none of the model's inputs, such as {wanted[0]!r}; "
            f"{NOT_IN_TABLE}",
            code="UnknownColumn",
        )


def _check_workbook(file: TableFile, layout: TableFormat, needed: Sequence[str]) -> Iterator[str]:
    if choose_type(file, layout) is not FileType.EXCEL:
        return
    yield from check_error_cells(file)
    for name in find_further_sheets(file, needed) if layout.sheet is None else ():
        yield (
            f"{file.name}: the sheet {name!r} also has the model's inputs, but was not read; run "
            f"another batch for it with --source sheet={shlex.quote(name)}"
        )


def fit_column(piece: pa.Table, field: pa.Field) -> pa.ChunkedArray:
    """Cast a chunk's column to the table's type, or return nulls if the chunk lacks it."""
    if field.name not in piece.schema.names or piece[field.name].null_count == len(piece):
        return pa.chunked_array([pa.nulls(len(piece), field.type)])
    column = piece[field.name]
    return format_column(column) if pa.types.is_string(field.type) else column.cast(field.type)


def format_column(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Format cells of any type as text, with lists as JSON and bytes as hexadecimal."""
    if pa.types.is_duration(column.type):
        return format_durations(column)
    if has_text(column.type):
        return to_text(column)
    cells = fit_json(column).to_pylist()
    return pa.chunked_array([[format_cell(cell) for cell in cells]], pa.string())


def fit_json(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Format the values that Python's types cannot hold or write as usual, also inside lists."""
    texts = convert_leaves(column, _is_written_as_text, format_column)
    return convert_leaves(texts, is_time, _fit_times)


def _is_written_as_text(kind: pa.DataType) -> bool:
    return bool(pa.types.is_decimal(kind) or pa.types.is_duration(kind) or kind == pa.time64("ns"))


def _fit_times(column: pa.ChunkedArray) -> pa.ChunkedArray:
    if not has_far_times(column):
        return to_safe_zone(column)
    near = [format_cell(cell) for cell in to_safe_zone(drop_far_times(column)).to_pylist()]
    return pc.coalesce(pa.chunked_array([near], pa.string()), format_times(column))


class _ColumnTypes:
    """Tracks the types of each column across chunks."""

    def __init__(self) -> None:
        self.first = dict[str, pa.Field]()
        self.declared = dict[str, set[str]]()
        self.filled = dict[str, set[pa.DataType]]()
        self.beyond_floats = set[str]()

    def add(self, piece: pa.Table) -> None:
        for field, column in zip(piece.schema, piece.columns, strict=True):
            name = field.name
            self.first.setdefault(name, field)
            if column.null_count == len(column):
                continue
            self.filled.setdefault(name, set()).add(column.type)
            self.declared.setdefault(name, set()).add(find_declared(field))
            if pa.types.is_integer(column.type) and exceeds_floats(column):
                self.beyond_floats.add(name)

    def merge(self, later: "_ColumnTypes") -> None:
        for name, field in later.first.items():
            self.first.setdefault(name, field)
        for name, kinds in later.filled.items():
            self.filled.setdefault(name, set()).update(kinds)
            self.declared.setdefault(name, set()).update(later.declared[name])
        self.beyond_floats |= later.beyond_floats

    @property
    def has_values(self) -> bool:
        return bool(self.filled)

    def list_invalid(self) -> list[str]:
        return [name for name, declared in self.declared.items() if INVALID_TEXT in declared]

    def unify(self) -> pa.Schema:
        return pa.schema(map(self._build_field, self.first))

    def _build_field(self, name: str) -> pa.Field:
        if name not in self.filled:
            return self.first[name]
        found, declared = self.filled[name], self.declared[name] - {INVALID_TEXT}
        kind = join_types(found)
        others = {one for one in found if not pa.types.is_integer(one)}
        if others == {pa.float64()} and name not in self.beyond_floats:
            kind = pa.float64()
        if JSON_NUMBER in declared and all(map(_is_number, found)):
            declared = {JSON_NUMBER}  # also if some chunks had no long numbers
        return declare_field(name, kind, min(declared) if len(declared) == 1 else "")


def _is_number(kind: pa.DataType) -> bool:
    return bool(
        pa.types.is_integer(kind) or pa.types.is_floating(kind) or pa.types.is_decimal(kind)
    )
