"""Writes the target of a batch atomically: it has either its old content or the whole batch."""

import fcntl
import io
import json
import os
import shlex
import shutil
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, suppress
from functools import partial
from pathlib import Path
from tempfile import NamedTemporaryFile
from typing import IO, Any, Final
from uuid import UUID

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.csv as pacsv
import pyarrow.parquet as pq
from sluice_base.masking import hide_passwords
from sluice_base.text import Text
from sluice_core.text import format_count

from sluice_components.credentials import shows_secret
from sluice_components.ingest.folder_tree import would_read
from sluice_components.ingest.source_file import upload_file
from sluice_components.predict.errors import OutputError
from sluice_components.predict.full_disk import NamedFile, name_full_disk
from sluice_components.predict.job import BatchJob
from sluice_components.predict.source import fit_json, format_column
from sluice_components.table.declared import JSON_NUMBER, find_declared, has_text
from sluice_components.table.file import TableFile
from sluice_components.table.json_numbers import mark_numbers, unquote_numbers
from sluice_components.table.records import format_cell
from sluice_components.table.times import format_times, has_far_times, is_time, to_safe_zone

WriteTable = Callable[[pa.Schema, Iterable[pa.Table]], list[str]]
"""Writes the chunks to the target and returns warnings."""
_S3: Final = "s3://"
_SQLITE_SUFFIXES: Final = frozenset({".db", ".db3", ".sqlite", ".sqlite3"})

WriteFile = Callable[[IO[bytes], pa.Schema, Iterable[pa.Table]], list[str]]
"""Writes the chunks to a file and returns warnings."""
_FORMULA_STARTS: Final = pa.array(list("=+-@\t\r"))
"""Source: OWASP, CSV Injection."""
_HARMLESS: Final = r"^[-+][-0-9.,'/ %$€£]*(?:[eE][-+]?[0-9]+)?$|^-(?i:inf|infinity)$"
"""Matches amounts, telephone numbers, dashes and negative infinity, which need no escaping."""
_JSON_ROWS: Final = 2**12
_HELD_AS_TEXT: Final = {"uuid": pa.uuid(), "bytea": pa.binary()}
_TYPED_IN_PARQUET: Final = frozenset({"numeric", JSON_NUMBER, "date", "timestamp", "timestamptz"})


def check_target(job: BatchJob) -> None:
    """Validate the target before anything is read.

    Raises:
        OutputError: The target is unsupported, contains a password, or overlaps the source.
    """
    target, source = job.target, job.source
    if shows_secret(target):
        raise OutputError(
            f"{hide_passwords(target).partition('?')[0]}: the output URL contains credentials",
            hint="put the password in an environment variable and reference it, in single quotes:"
            " 'postgresql://writer:$SHOP_PASSWORD@host/shop'",
            code="InlineCredentials",
        )
    is_address = "://" in target and not target.startswith(_S3)
    is_file = not is_address and Path(target).suffix.lower() in FORMATS
    is_sqlite = not is_address and Path(target).suffix.lower() in _SQLITE_SUFFIXES
    if not job.table and is_sqlite and not target.startswith(_S3):
        raise OutputError(
            f"{job.target_title}: a database needs a table name",
            hint=f"to write to SQLite, use `-o {shlex.quote(f'sqlite:///{target}')} --table"
            " predictions`",
            code="UnsupportedOutput",
        )
    if is_file == bool(job.table) or (job.table and target.startswith(_S3)):
        raise OutputError(
            f"{job.target_title}: unsupported output",
            hint=Text(
                "use a file or an s3:// object that ends with {}, or a database with {--table};"
                " --json prints the result as JSON",
                ", ".join(FORMATS),
            ),
            code="UnsupportedOutput",
        )
    if not job.table or job.table.casefold() == (source.query or "").strip().casefold():
        require_apart(job, source.path)


def require_apart(job: BatchJob, path: str) -> None:
    """Check that the target does not overlap an input file, directory or glob pattern.

    Raises:
        OutputError: The batch would overwrite its input, or the next batch would read its output.
    """
    target, read = (
        one.rstrip("/") if "://" in one else os.path.realpath(one) for one in (job.target, path)
    )
    if would_read(read, target):
        raise OutputError(
            f"{job.target_title}: the output overlaps the batch's input",
            hint="write the predictions to another location",
            code="OutputOverlapsSource",
        )


def open_target(job: BatchJob) -> AbstractContextManager[WriteTable]:
    """Open the target for writing. The table becomes visible when the block succeeds.

    Raises:
        OutputError: The target cannot be written, or another batch is writing it.
    """
    check_target(job)
    if job.table:
        from sluice_components.predict.database import open_table  # noqa: PLC0415 - slow to import

        return open_table(job)
    write = FORMATS[Path(job.target).suffix.lower()]
    if job.target.startswith(_S3):
        return _open_object(job.target, write)
    return _open_file(Path(job.target).resolve(), write)


@contextmanager
def _open_object(address: str, write: WriteFile) -> Iterator[WriteTable]:
    """Write to a temporary file, then upload it. The object appears only when complete."""
    with NamedTemporaryFile(prefix="sluice-answers-") as file:
        yield partial(write, file.file)
        file.flush()
        upload_file(TableFile.from_path(Path(file.name)), address)


@contextmanager
def _open_file(path: Path, write: WriteFile) -> Iterator[WriteTable]:
    """Write through a hidden file that is also the lock. One left by a killed batch is reused."""
    if path.exists() and not path.is_file():
        raise OutputError(
            f"{path}: not a regular file",
            hint="choose a file as the output",
            code="NotARegularFile",
        )
    path.parent.mkdir(parents=True, exist_ok=True)
    part = path.with_name(f".{path.name}.partial")
    descriptor = os.open(part, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, 0o666)
    with io.BufferedWriter(NamedFile(descriptor, path)) as file:
        if not _lock(file.fileno(), part):
            raise OutputError(
                f"{path}: another batch is writing to this file",
                hint="wait, or choose another output",
                code="OutputLocked",
            )
        try:
            file.truncate()
            with suppress(FileNotFoundError):
                shutil.copymode(path, part)
            yield partial(write, file)
            file.flush()
            with name_full_disk(path):
                os.fsync(file.fileno())
            part.replace(path)
        except BaseException:
            part.unlink(missing_ok=True)
            raise


def _lock(descriptor: int, path: Path) -> bool:
    """Try to lock the file, and check that its previous holder has not renamed it."""
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return os.path.samestat(os.fstat(descriptor), path.stat())
    except (BlockingIOError, FileNotFoundError):
        return False


def _write_parquet(file: IO[bytes], schema: pa.Schema, pieces: Iterable[pa.Table]) -> list[str]:
    stored = pa.schema(map(_choose_stored_type, schema))
    with pq.ParquetWriter(file, stored) as writer:
        for piece in pieces:
            columns = list(map(_store_cells, piece.columns, stored))
            writer.write_table(pa.Table.from_arrays(columns, schema=stored))
    return [
        f"{field.name}: written as text, because Parquet's types cannot hold all of its values, "
        "such as infinity"
        for field in stored
        if field.type == pa.string() and find_declared(field).partition("(")[0] in _TYPED_IN_PARQUET
    ]


def _choose_stored_type(field: pa.Field) -> pa.Field:
    if pa.types.is_decimal128(field.type) and find_declared(field) in {"numeric", JSON_NUMBER}:
        # the precision was inferred from the values, and would differ between batches
        return field.with_type(pa.decimal128(38, field.type.scale))
    kind = _HELD_AS_TEXT.get(find_declared(field)) if field.type == pa.string() else None
    return field if kind is None else pa.field(field.name, kind)


def _store_cells(column: pa.ChunkedArray, field: pa.Field) -> pa.ChunkedArray:
    if column.type == field.type or pa.types.is_decimal(field.type):
        return column.cast(field.type)
    parse = (lambda text: UUID(text).bytes) if field.type == pa.uuid() else bytes.fromhex
    cells = [None if text is None else parse(text) for text in column.to_pylist()]
    return pa.chunked_array([pa.array(cells, field.type)])


def _write_csv(file: IO[bytes], schema: pa.Schema, pieces: Iterable[pa.Table]) -> list[str]:
    quoted = Counter[str]()
    header, quoted["the header"] = _quote_formulas(pa.chunked_array([schema.names]))
    for number, piece in enumerate(pieces):
        columns = []
        for name, column in zip(schema.names, piece.columns, strict=True):
            cells, count = _quote_formulas(column if _is_plain(column) else _format_cells(column))
            columns.append(cells)
            quoted[name] += count
        table = pa.Table.from_arrays(columns, names=header.to_pylist())
        pacsv.write_csv(table, file, pacsv.WriteOptions(include_header=not number))
    return [
        f"{name}: added a leading ' to {format_count(count, 'cell')} that a spreadsheet would run "
        "as a formula; use .parquet or .jsonl to keep values unchanged"
        for name, count in (+quoted).items()
    ]


def _is_plain(column: pa.ChunkedArray) -> bool:
    """Return whether Arrow's CSV writer keeps the values and writes them in their usual form."""
    kind = column.type
    if is_time(kind):
        return not has_far_times(column) and to_safe_zone(column).type == kind
    if pa.types.is_decimal(kind):
        return not pc.any(pc.match_substring(column.cast(pa.string()), "E")).as_py()
    # Arrow would write a workbook ID such as 4006381333931 in scientific notation
    return has_text(kind) and not pa.types.is_duration(kind) and not _has_long_floats(column)


def _format_cells(column: pa.ChunkedArray) -> pa.ChunkedArray:
    return format_times(column) if is_time(column.type) else format_column(column)


def _has_long_floats(column: pa.ChunkedArray) -> bool:
    return bool(
        pa.types.is_floating(column.type) and pc.any(pc.greater(pc.abs(column), 1e9)).as_py()
    )


def _quote_formulas(column: pa.ChunkedArray) -> tuple[pa.ChunkedArray, int]:
    if not pa.types.is_string(column.type):
        return column, 0
    is_suspect = pc.is_in(pc.utf8_slice_codeunits(column, 0, 1), value_set=_FORMULA_STARTS)
    harmless = pc.match_substring_regex(column.filter(is_suspect), _HARMLESS)
    if not (count := pc.sum(pc.invert(harmless)).as_py()):
        return column, 0
    is_formula = pc.and_not(is_suspect, pc.match_substring_regex(column, _HARMLESS))
    return pc.if_else(is_formula, pc.binary_join_element_wise("'", column, ""), column), count


def _write_json_lines(file: IO[bytes], schema: pa.Schema, pieces: Iterable[pa.Table]) -> list[str]:
    encoder = json.JSONEncoder(ensure_ascii=False, allow_nan=False, default=format_cell)
    tables = (
        pa.table(list(map(_fit_column, one.columns, schema)), names=schema.names) for one in pieces
    )
    for batch in (batch for table in tables for batch in table.to_batches(_JSON_ROWS)):
        lines = "".join(f"{_encode(encoder, row)}\n" for row in batch.to_pylist())
        file.write(unquote_numbers(lines).encode())
    return []


def _fit_column(column: pa.ChunkedArray, field: pa.Field) -> pa.ChunkedArray:
    cells = fit_json(column)
    return mark_numbers(cells) if find_declared(field) == JSON_NUMBER else cells


def _encode(encoder: json.JSONEncoder, row: dict[str, Any]) -> str:
    try:
        return encoder.encode(row)
    except ValueError:  # JSON lacks these values: NaN becomes null, infinity a string
        loose = json.dumps(row, default=format_cell)
        return encoder.encode(
            json.loads(loose, parse_constant=lambda word: None if word == "NaN" else word)
        )


FORMATS: Final[Mapping[str, WriteFile]] = {
    ".csv": _write_csv,
    ".parquet": _write_parquet,
    ".jsonl": _write_json_lines,
    ".ndjson": _write_json_lines,
}
"""The writer for each file extension."""
