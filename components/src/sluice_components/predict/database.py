"""Writes a batch to a database table, replacing its rows in one transaction."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc
import sqlalchemy as sa
from sluice_base.text import Text
from sqlalchemy.exc import DBAPIError

from sluice_components.ingest.database import connect, create_engine, format_fault
from sluice_components.predict.errors import OutputError
from sluice_components.predict.job import BatchJob
from sluice_components.predict.table_columns import (
    NAME_BYTES,
    POSTGRES,
    choose_names,
    choose_type,
    describe_losses,
    to_cells,
)

_INSERT_ROWS: Final = 5_000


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
        for loss in describe_losses(column, existing.get(column.name))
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
