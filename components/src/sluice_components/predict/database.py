"""Writes a batch to a database table, replacing its rows in one transaction."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc
import sqlalchemy as sa
from sluice_base.text import Text
from sqlalchemy.exc import DBAPIError
from sqlalchemy.types import UserDefinedType
from typing_extensions import override

from sluice_components.ingest.database import connect, create_engine, format_fault
from sluice_components.predict.errors import OutputError
from sluice_components.predict.job import BatchJob
from sluice_components.predict.source import format_column
from sluice_components.table.declared import CATEGORY, JSON_NUMBER, find_declared, has_text
from sluice_components.table.times import drop_far_times, format_times, has_far_times, is_time

_INSERT_ROWS: Final = 5_000

POSTGRES: Final = "postgresql"
NAME_BYTES: Final = 63
"""PostgreSQL silently truncates longer names."""
_SYSTEM_COLUMNS: Final = frozenset({"tableoid", "xmin", "cmin", "xmax", "cmax", "ctid"})


@contextmanager
def open_table(job: BatchJob) -> Iterator[Callable[[pa.Schema, Iterable[pa.Table]], list[str]]]:
    """Test the connection, then yield a function that writes the table.

    Raises:
        OutputError: The database rejects the write, or the table has different columns.
    """
    title = job.target_title
    if "://" in job.target:
        engine = create_engine(job.target, title)
    else:
        engine = sa.create_engine(sa.URL.create("sqlite", database=job.target))
    if engine.name == POSTGRES and len(job.table.rpartition(".")[2].encode()) > NAME_BYTES:
        raise OutputError(
            f"{title}: PostgreSQL limits a table's name to {NAME_BYTES} bytes",
            hint=Text("choose a shorter {--table}"),
            code="TableNameTooLong",
        )
    try:
        connect(engine, title).close()
        engine.dispose()  # reading the source may outlast an idle connection
        yield partial(_replace_rows, engine, job)
    except DBAPIError as error:
        if engine.name == "sqlite":
            _finish_rollback(engine)
        # SQLite's errors do not contain cell values
        cause = error.orig if engine.name == "sqlite" else format_fault(error.orig)
        raise OutputError(
            f"{title}: the write failed: {cause}",
            hint="check the user's permissions, the table's column types and the free disk space",
            code="WriteFailed",
        ) from None
    finally:
        engine.dispose()


def _finish_rollback(engine: sa.Engine) -> None:
    """Trigger SQLite's rollback, which otherwise keeps the disk full until the next read."""
    with suppress(DBAPIError):
        sa.inspect(engine).get_table_names()


def _replace_rows(
    engine: sa.Engine, job: BatchJob, schema: pa.Schema, pieces: Iterable[pa.Table]
) -> list[str]:
    space, _, name = job.table.rpartition(".")
    names = choose_names(schema.names, engine.name)
    # column names may contain any character, so parameters are named by position
    columns = [
        sa.Column(names[place], choose_type(field, engine.name), key=f"c{place}")
        for place, field in enumerate(schema)
    ]
    table = sa.Table(name, sa.MetaData(), *columns, schema=space or None)
    with engine.begin() as connection:
        _lock(connection, job)
        existing = _clear(connection, table, job.target_title)
        for piece in pieces:
            if engine.name == POSTGRES:
                _require_no_nul(piece, job.target_title)
            cells = {
                column.key: to_cells(values, column.type, existing.get(column.name))
                for column, values in zip(columns, piece.columns, strict=True)
            }
            for batch in pa.table(cells).to_batches(_INSERT_ROWS):
                connection.execute(table.insert(), batch.to_pylist())
    renamed = [
        _describe_renaming(given, chosen)
        for given, chosen in zip(schema.names, names, strict=True)
        if given != chosen
    ]
    return renamed + [
        f"{column.name}: the existing column {loss}; change its type, or drop the table"
        for column in columns
        for loss in _describe_losses(column, existing.get(column.name))
    ]


def _describe_renaming(given: str, chosen: str) -> str:
    if not given or "\0" in given:
        return f"{given!r}: written as the column {chosen!r}, because databases reject this name"
    return (
        f"{given}: written as the column {chosen!r}, because the name is too long for the database "
        "or is already taken"
    )


def _require_no_nul(piece: pa.Table, title: str) -> None:
    for name, values in zip(piece.column_names, piece.columns, strict=True):
        if values.type == pa.string() and pc.any(pc.match_substring(values, "\0")).as_py():
            raise OutputError(
                f"{title}: the column {name!r} contains NUL characters, which PostgreSQL cannot"
                " store in text",
                hint=Text("exclude it with {--keep}, or write to a file"),
                code="UnsupportedCharacter",
            )


def _lock(connection: sa.Connection, job: BatchJob) -> None:
    """Lock the table, because concurrent batches would otherwise both keep their rows."""
    if connection.dialect.name == "sqlite":
        # the driver does not start a transaction for CREATE TABLE
        connection.exec_driver_sql("BEGIN IMMEDIATE")
    elif connection.dialect.name == POSTGRES:
        home = connection.dialect.default_schema_name
        key = sa.func.hashtext(job.table if "." in job.table else f"{home}.{job.table}")
        if not connection.scalar(sa.select(sa.func.pg_try_advisory_xact_lock(key))):
            raise OutputError(
                f"{job.target_title}: another batch is writing to this table",
                hint=Text("wait, or choose another {--table}"),
                code="OutputLocked",
            )


def _clear(connection: sa.Connection, table: sa.Table, title: str) -> dict[str, Any]:
    """Create or empty the table. An existing one keeps its indexes, grants and views.

    Returns:
        The type of each column if the table existed.
    """
    inspector = sa.inspect(connection)
    if not inspector.has_table(table.name, table.schema):
        table.create(connection)
        return {}
    there = {
        column["name"]: column["type"] for column in inspector.get_columns(table.name, table.schema)
    }
    if differing := there.keys() ^ {column.name for column in table.columns}:
        raise OutputError(
            f"{title}: the existing table has different columns ({', '.join(sorted(differing))}),"
            " so its rows were not replaced",
            hint=Text("choose another {--table}, or drop the table"),
            code="TableSchemaMismatch",
        )
    connection.execute(table.delete())
    return there


class _NamedType(UserDefinedType[Any]):
    """A type whose values are sent without a cast, so that the database parses them."""

    cache_ok = True

    def __init__(self, name: str) -> None:
        self.name = name

    @override
    def get_col_spec(self, **_: Any) -> str:
        return self.name


def choose_names(names: Sequence[str], dialect: str) -> list[str]:
    """Return names that the database accepts. A name that is empty or taken gets its position."""
    is_postgres = dialect == POSTGRES
    fold = str if is_postgres else str.lower

    def shorten(name: str, suffix: str = "") -> str:
        room = NAME_BYTES - len(suffix) if is_postgres else None
        return name.encode()[:room].decode(errors="ignore") + suffix

    taken, given = set(_SYSTEM_COLUMNS if is_postgres else ()), set(map(fold, names))
    chosen = list[str]()
    for position, name in enumerate(names, 1):
        valid = name.replace("\0", "") or f"column_{position}"
        found, suffix = shorten(valid), ""
        while fold(found) in taken or (found != name and fold(found) in given):
            suffix += f"_{position}"
            found = shorten(valid, suffix)
        taken.add(fold(found))
        chosen.append(found)
    return chosen


def choose_type(field: pa.Field, dialect: str) -> Any:
    """Return the SQL type for a new column."""
    kind, types = field.type, pa.types
    if dialect == POSTGRES:
        return _NamedType(_name_postgres_type(field))
    if dialect == "sqlite" and is_time(kind):
        return _NamedType("DATE" if types.is_date(kind) else "DATETIME")
    if types.is_timestamp(kind):
        return sa.DateTime(timezone=kind.tz is not None)
    known = (
        (types.is_integer(kind) and kind != pa.uint64(), sa.BigInteger),
        (types.is_floating(kind), sa.Double),
        (types.is_boolean(kind), sa.Boolean),
        (types.is_date(kind), sa.Date),
    )
    return next((column for fits, column in known if fits), sa.Text)()


def _name_postgres_type(field: pa.Field) -> str:
    kind, types, declared = field.type, pa.types, find_declared(field)
    if declared and declared != CATEGORY:
        return "numeric" if declared == JSON_NUMBER else declared
    if types.is_decimal(kind):
        return f"numeric({kind.precision},{kind.scale})"
    if types.is_timestamp(kind):
        return "timestamptz" if kind.tz else "timestamp"
    known = (
        (kind == pa.uint64(), "numeric(20,0)"),
        (types.is_integer(kind), "bigint"),
        (types.is_floating(kind), "double precision"),
        (types.is_boolean(kind), "boolean"),
        (types.is_date(kind), "date"),
        (types.is_time(kind), "time"),
        (types.is_duration(kind), "interval"),
        (not has_text(kind) and not types.is_nested(kind), "bytea"),
    )
    return next((name for fits, name in known if fits), "text")


def to_cells(values: pa.ChunkedArray, wanted: Any, existing: Any) -> pa.ChunkedArray:
    """Convert a column for INSERT.

    Args:
        values: The cells.
        wanted: The type from `choose_type`.
        existing: The column's type if the table already existed, and otherwise None.
    """
    kind, types = values.type, pa.types
    if types.is_timestamp(kind) and kind.tz:  # a column without a time zone ignores the offset
        values = values.cast(pa.timestamp(kind.unit, "UTC"))
    if not isinstance(wanted, _NamedType):
        is_far = is_time(kind) and has_far_times(values)
        return format_column(values) if isinstance(wanted, sa.Text) or is_far else values
    if wanted.name == "DATETIME":
        return _format_sqlite_times(values)
    if is_time(kind):
        return format_times(values)
    if types.is_signed_integer(kind) or types.is_floating(kind) or types.is_boolean(kind):
        return values
    texts = format_column(values)
    if wanted.name == "bytea" and not isinstance(existing, sa.String):
        return pc.binary_join_element_wise("\\x", texts, "")
    return texts


def _format_sqlite_times(values: pa.ChunkedArray) -> pa.ChunkedArray:
    """Format timestamps in UTC with six decimals, as SQLAlchemy and pandas do for SQLite."""
    plain = values.cast(pa.timestamp(values.type.unit))
    near = drop_far_times(plain).cast(pa.timestamp("us"), safe=False)
    return pc.coalesce(near.cast(pa.string()), format_times(plain))


def _describe_losses(column: sa.Column[Any], existing: Any) -> Iterator[str]:
    """Yield what an existing PostgreSQL column loses of the values that are written to it."""
    wanted = column.type.name if isinstance(column.type, _NamedType) else ""
    if wanted == "timestamptz" and isinstance(existing, sa.DateTime) and not existing.timezone:
        yield "has no time zone, so the times were written in UTC"
    if wanted.startswith("timestamp") and isinstance(existing, sa.Date):
        yield "has the type DATE, so the times of day were dropped"
    if wanted == "double precision" and isinstance(existing, sa.REAL):
        yield "has the type REAL, which may round the numbers"
    if wanted.startswith("numeric"):
        scale, kept = wanted.rstrip(")").partition(",")[2], getattr(existing, "scale", None)
        if isinstance(existing, sa.Float) or (
            kept is not None and (not scale or kept < int(scale))
        ):
            yield f"has the type {existing}, which may round the decimals"
