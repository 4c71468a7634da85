"""Read query results from SQLite files and from any database that SQLAlchemy supports."""

import re
import shutil
from collections.abc import Generator, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, Final, NoReturn
from urllib.parse import quote

import pyarrow as pa
import sqlalchemy as sa
from sqlalchemy.exc import ArgumentError, DBAPIError, NoSuchModuleError

from sluice_components.credentials import fill_variables, strip_login
from sluice_components.errors import SourceError, StoreUnavailableError
from sluice_components.ingest.pieces import write_pieces
from sluice_components.ingest.query_columns import build_chunk, keep_server_texts
from sluice_components.ingest.source_file import find_files
from sluice_components.ingest.stores import is_in_store
from sluice_components.project.source import Source

ROWS: Final = 50_000
"""The number of rows held in memory at once."""
_CONNECT_SECONDS: Final = 10
_TIMED_DRIVERS: Final = frozenset({"psycopg", "psycopg2", "psycopg2cffi", "mysqldb", "pymysql"})
"""Drivers that accept `connect_timeout`."""
_SQLITE: Final = b"SQLite format 3"
_SHOWN: Final = 20
_LONGEST: Final = 300
_POSTGRES: Final = re.compile(r"^postgres(ql)?(?=://)")
"""Matches URLs without a driver, because SQLAlchemy's default driver varies by version."""
_TABLE: Final = re.compile(r"[\w$]+(\.[\w$]+)*")
_REFUSED: Final = re.compile(
    r'authentication|password|login failed|" does not exist|(?<!or access )denied|pg_hba'
    r"|unknown database",
    re.IGNORECASE,
)
"""Matches the connection errors that a retry cannot fix."""
_HTTP_STATUS: Final = re.compile(r"\b(?:error|HTTP|status code):? (40[13]|408|429|50[0234])\b")
"""Matches the statuses that concern the login or the server, as drivers that use HTTP show them."""
_HTTP_REFUSALS: Final = frozenset({"401", "403"})
_DIALECT_PACKAGES: Final = {
    "awsathena": "PyAthena",
    "bigquery": "sqlalchemy-bigquery",
    "clickhousedb": "clickhouse-connect",
    "databricks": "databricks-sqlalchemy",
    "snowflake": "snowflake-sqlalchemy",
    "trino": "trino",
}
_INSTALL: Final = "install it in Sluice's environment; in a cluster, add it to the image"
_WITHOUT_DATA: Final = frozenset({"08", "28", "3D", "3F", "42", "53", "57", "58"})
"""SQLSTATE classes whose messages contain no data: connection, login, names, syntax, resources."""
_CANCELLED: Final = frozenset({"40001", "40P01"})
"""The SQLSTATEs of a conflict with another transaction, or with recovery on a replica."""
_ABSENT_NAME: Final = re.compile(r"no such (table|column|function): ")
"""Matches the errors that SQLite raises before it reads any row."""


def save_query(source: Source, address: str, to: Path) -> None:
    """Write the result of a source's query to a Parquet file.

    Args:
        source: The source with the query.
        address: The database URL, or the location of an SQLite file.
        to: The file to write.

    Raises:
        SourceError: The database rejects the login or the query, or there are no rows.
        StoreUnavailableError: The database does not respond.
    """
    if not is_in_store(address):
        if source.query is None and not _knows_dialect(address):
            find_files(address)  # raises an error that lists the supported schemes
        pieces = iter_query(address, source.query)
    else:
        pieces = iter_query(_find_sqlite_file(address, to), source.query)
    with closing(pieces):
        write_pieces(pieces, to, strip_login(address), source.max_unpacked)


def _find_sqlite_file(address: str, to: Path) -> str:
    """Return the local path of an SQLite file, downloading it next to `to` if it is remote."""
    file = find_files(address)[0]
    with file.open() as content:
        if not bytes(content.read(len(_SQLITE))) == _SQLITE:
            raise SourceError(
                f"{address}: the file is not an SQLite database, and `query` applies only to"
                " databases",
                hint="remove `query`",
                code="NotADatabase",
            )
        if "://" not in address:
            return address
        content.seek(0)
        copy = to.with_name(f"{to.name}.db")
        with copy.open("wb") as target:
            shutil.copyfileobj(content, target)
    return str(copy)


def iter_query(
    address: str, query: str | None, *, own_names: bool = False
) -> Generator[pa.Table, None, None]:
    """Yield the result of a query in chunks.

    Args:
        address: The database URL, with variables instead of passwords, or an SQLite file's path.
        query: A SELECT statement or a table name.
        own_names: Whether to name the columns as the database does, so that they can be quoted.
            SQLAlchemy converts the upper-case names of Snowflake and Oracle to lower case.

    Raises:
        SourceError: The database rejects the login or the query.
        StoreUnavailableError: The database does not respond.
    """
    name = strip_login(address)
    engine = create_engine(address, name)
    try:
        with connect(engine, name) as connection:
            query = query or _ask_for_query(connection, name)
            yield from _iter_rows(connection, query, name, own_names=own_names)
    except DBAPIError as error:
        raise _build_error(error, name) from None
    finally:
        engine.dispose()


def _knows_dialect(address: str) -> bool:
    scheme = _POSTGRES.sub("postgresql", address).partition("://")[0]
    try:
        sa.make_url(f"{scheme}://").get_dialect()
    except (ArgumentError, NoSuchModuleError):
        return False
    return True


def create_engine(address: str, name: str) -> sa.Engine:
    """Create an engine for a database or a read-only SQLite file. `name` is for messages."""
    if "://" not in address:
        file = quote(str(Path(address).resolve()))
        return sa.create_engine(  # SQLAlchemy 2.1 would decode the path in a string
            sa.URL.create("sqlite", database=f"file:{file}", query={"mode": "ro", "uri": "true"})
        )
    url = _POSTGRES.sub("postgresql+psycopg", fill_variables(address, in_address=True))
    try:
        parsed = sa.make_url(url)
        if parsed.get_dialect().is_async:
            raise SourceError(
                f"{name}: the driver {parsed.get_driver_name()} is asynchronous",
                hint="remove it from the URL, or name another driver, as in postgresql+psycopg://",
                code="UnsupportedDatabaseDriver",
            )
        if parsed.get_driver_name() == "pg8000":
            return _create_pg8000_engine(parsed)
        is_timed = parsed.get_driver_name() in _TIMED_DRIVERS
        needs_timeout = is_timed and "connect_timeout" not in parsed.query
        patience = {"connect_timeout": _CONNECT_SECONDS} if needs_timeout else {}
        return sa.create_engine(parsed, connect_args=patience)
    except ModuleNotFoundError as error:
        raise SourceError(
            f"{name}: this database needs the Python package {error.name}",
            hint=_INSTALL,
            code="MissingDatabaseDriver",
        ) from None
    except NoSuchModuleError:
        package = _DIALECT_PACKAGES.get(parsed.get_backend_name())
        needed = f"the Python package {package}" if package else "a dialect of SQLAlchemy"
        raise SourceError(
            f"{name}: {parsed.drivername}:// needs {needed}",
            hint=f"check the scheme, or {_INSTALL}",
            code="MissingDatabaseDriver",
        ) from None
    except (ArgumentError, ValueError):
        raise SourceError(
            f"{name}: invalid database URL",
            hint="use a URL such as postgresql://reader:$SHOP_PASSWORD@db.example/shop",
            code="InvalidAddress",
        ) from None


def _create_pg8000_engine(url: sa.URL) -> sa.Engine:
    """Limit only the time to connect. The `timeout` of pg8000 also applies to each query."""
    options = {name: values[-1] for name, values in url.normalized_query.items()}
    for_queries = float(options.get("timeout", 0)) or None
    to_connect = float(options.get("connect_timeout", for_queries or _CONNECT_SECONDS)) or None
    engine = sa.create_engine(
        url.difference_update_query(["timeout", "connect_timeout"]),
        connect_args={"timeout": to_connect},
    )

    def reset_timeout(connection: Any, _: object) -> None:
        connection._usock.settimeout(for_queries)  # noqa: SLF001 - there is no public way

    sa.event.listen(engine, "connect", reset_timeout)
    return engine


def connect(engine: sa.Engine, name: str) -> sa.Connection:
    """Connect, or raise an error that names the database and the cause."""
    try:
        return engine.connect()
    except TypeError as error:  # SQLAlchemy passes the URL's options as keyword arguments
        raise SourceError(
            f"{name}: the driver {engine.driver} does not accept this URL: {error}",
            hint="correct its user and options",
            code="InvalidAddress",
        ) from None
    except Exception as error:  # noqa: BLE001 - not every driver follows the DB-API
        said = _format_cause(error)
        is_refused = bool(_REFUSED.search(said)) or _find_status(said) in _HTTP_REFUSALS
        raise _build_access_error(name, said, is_refused=is_refused) from None


def _build_access_error(name: str, *causes: str, is_refused: bool) -> SourceError:
    if is_refused:
        return SourceError(
            *(f"{name}: the database rejected the login: {one}" for one in causes),
            hint="check the URL and the environment variable with the password",
            code="AuthenticationFailed",
        )
    return StoreUnavailableError(
        *(f"{name}: the database is unavailable: {one}" for one in causes),
        hint="check the host and port, and that it is running",
        code="DatabaseUnavailable",
    )


def expand_query(query: str, dialect: sa.Dialect) -> str:
    """Return a SELECT statement without a semicolon, also for a table name."""
    text = query.strip().rstrip(";")
    if not _TABLE.fullmatch(text):
        return text
    quoted = map(dialect.identifier_preparer.quote, text.split("."))
    return f"select * from {'.'.join(quoted)}"  # noqa: S608 - the query is the user's own


def _iter_rows(
    connection: sa.Connection, query: str, name: str, *, own_names: bool
) -> Iterator[pa.Table]:
    text = expand_query(query, connection.dialect)
    is_described = keep_server_texts(connection)
    # Send the text verbatim. SQLAlchemy would treat `:` as a parameter, and drivers `%`.
    with _explain_failure(name):
        found = connection.execution_options(
            stream_results=True, max_row_buffer=ROWS, no_parameters=True
        ).exec_driver_sql(text)
    if not found.returns_rows:
        raise SourceError(
            f"{name}: the query does not return a table",
            hint="use a SELECT statement in `query`",
            code="QueryReturnsNoTable",
        )
    is_renamed = own_names and connection.dialect.requires_name_normalize
    names = [one[0] for one in found.cursor.description] if is_renamed else list(found.keys())
    described = list(found.cursor.description) if is_described else None
    fetch = _explain_failure(name)(found.fetchmany)
    while rows := fetch(ROWS):
        yield build_chunk(names, rows, described)


@contextmanager
def _explain_failure(name: str) -> Iterator[None]:
    """Convert any error of a driver, because not every driver follows the DB-API."""
    try:
        yield
    except MemoryError:
        raise
    except Exception as error:  # noqa: BLE001 - see above
        raise _build_error(error, name) from None


def _ask_for_query(connection: sa.Connection, name: str) -> NoReturn:
    tables = ", ".join(sorted(sa.inspect(connection).get_table_names())[:_SHOWN])
    raise SourceError(
        f"{name}: no table is selected; set `query` to a table name or a SELECT statement"
        + (f"; available tables: {tables}" if tables else ""),
        code="MissingQuery",
    )


def _build_error(failed: Exception, name: str) -> SourceError:
    """Build the error for a failed query. Some drivers connect only when they send one."""
    cause = getattr(failed, "orig", failed)
    causes = _format_cause(failed), format_fault(cause)
    if getattr(failed, "connection_invalidated", False):
        return StoreUnavailableError(
            *(f"{name}: the connection was lost: {one}" for one in causes), code="ConnectionLost"
        )
    chain = cause, cause.__cause__, cause.__context__
    is_network = any(isinstance(one, OSError) for one in chain)
    if not _find_state(cause) and ((status := _find_status(causes[0])) or is_network):
        return _build_access_error(name, *causes, is_refused=status in _HTTP_REFUSALS)
    if _find_state(cause) in _CANCELLED:
        return StoreUnavailableError(
            *(f"{name}: the database cancelled the query: {one}" for one in causes),
            hint="try again, and on a replica raise `max_standby_streaming_delay`",
            code="DatabaseUnavailable",
        )
    return SourceError(
        *(f"{name}: the query failed: {one}; correct `query`" for one in causes), code="QueryFailed"
    )


def _format_cause(failed: Exception) -> str:
    """Return the database's message, without the statement that SQLAlchemy appends."""
    cause = getattr(failed, "orig", failed)
    return " ".join(str(_find_fields(cause).get("M", cause)).split())[:_LONGEST]


def _find_status(message: str) -> str:
    return found[1] if (found := _HTTP_STATUS.search(message)) else ""


def _find_fields(cause: Any) -> dict[str, Any]:
    """Return the fields of a pg8000 error, keyed by the letters of PostgreSQL's protocol."""
    return next((part for part in cause.args if isinstance(part, dict)), {})


def _find_state(cause: Any) -> str:
    """Return the SQLSTATE of an error of psycopg, psycopg2 or pg8000, or ""."""
    states = getattr(cause, "sqlstate", None), getattr(cause, "pgcode", None)
    return str(next(filter(None, states), _find_fields(cause).get("C", "")))


def format_fault(cause: Any) -> str:
    """Describe a database error without the data values that its message may quote."""
    fields = _find_fields(cause)
    if (report := getattr(cause, "diag", None)) is not None:
        fields = {"C": report.sqlstate, "M": report.message_primary, "W": report.context}
    state = _find_state(cause)
    # Inside a database function, even a name may come from the data.
    if fields and state[:2] in _WITHOUT_DATA and not fields.get("W"):
        return str(fields.get("M"))
    if _ABSENT_NAME.match(str(cause)):
        return str(cause)
    number = next((str(part) for part in cause.args if isinstance(part, int)), "")
    kind = " ".join(filter(None, (type(cause).__name__, state or number)))
    return (
        f"{kind} (the message is hidden because it may contain personal data; run the query on "
        "the database to see it)"
    )
