"""Tables from real databases keep their types. Each failure gives one error with a remedy."""

import sqlite3
import sys
from types import ModuleType

import psycopg
import pytest
from sluice_components.errors import SecretError, SourceError, StoreUnavailableError
from sluice_components.ingest import database
from sluice_components.ingest.fingerprint import content_digests
from sluice_components.ingest.open_source import column_names, read_source
from sluice_components.ingest.stage import ingest
from sluice_components.project.source import Source
from sqlalchemy.dialects.sqlite.base import SQLiteDialect
from support.data.tables import contract
from support.ledger.postgres_server import postgres
from support.messages import raises
from support.serving.process import free_ports

SHOP = """
create table orders (
  id bigint, paid numeric(10, 2), at timestamptz, gift boolean, extra jsonb, note varchar, day date
);
insert into orders values
  (9007199254740993, 12.50, '2026-03-01 12:00+02', true, '{"plan": "pro", "seats": 3}', 'a%b',
   '2026-03-01'),
  (9007199254740994, null, null, null, null, null, null),
  (9007199254740995, 0.10, '2026-03-02 00:30+02', false, '{"plan": "free"}', '007', '2026-03-02');
create table nothing (id int);
create function conflict() returns int language plpgsql as 'begin raise serialization_failure; end';
create role reader login password 'p@ss/word';
grant select on all tables in schema public to reader;
"""
VOLATILE = (r"ledger_\d+", r"connection failed: [^;]*", r"LINE 1: [^;]*")
"""The name of the test database, and driver texts that include a port or a cursor name."""


@pytest.fixture(scope="module")
def shop():
    with postgres() as server:
        url = server.database().replace("+psycopg", "")
        with psycopg.connect(url, autocommit=True) as connection:
            connection.execute(SHOP)
            rules = server.folder / "data" / "pg_hba.conf"
            asks = "host all reader 127.0.0.1/32 scram-sha-256\n"
            rules.write_text(asks + rules.read_text())
            connection.execute("select pg_reload_conf()")
        yield url.replace("sluice@", "reader:$SHOP_PASSWORD@")


@pytest.fixture(autouse=True)
def password(monkeypatch, tmp_path):
    (tmp_path / "password").write_text("p@ss/word\n")
    monkeypatch.setenv("SHOP_PASSWORD_FILE", str(tmp_path / "password"))


def rows(source, *columns):
    return read_source("", source, columns).table.to_pydict()


@pytest.mark.integration
def test_a_table_keeps_the_types_of_the_database(shop, monkeypatch):
    monkeypatch.setattr(database, "ROWS", 1)  # the all-null second row is a separate chunk
    source = Source(path=shop, query="orders")
    assert column_names("", source) == (
        *("id", "paid", "at", "gift", "extra.plan", "extra.seats", "note", "day"),
    )
    found = read_source("", source, column_names("", source)[:-1])
    assert [str(field.type) for field in found.table.schema] == [
        *("int64", "double", "timestamp[us]", "bool", "string", "int64", "string"),
    ]
    table = found.table.to_pydict()
    assert table["id"] == [9007199254740993, 9007199254740994, 9007199254740995]
    assert table["paid"] == [12.5, None, 0.1]
    assert [at and at.isoformat() for at in table["at"]] == [
        *("2026-03-01T10:00:00", None, "2026-03-01T22:30:00"),
    ]
    assert table["extra.plan"] == ["pro", None, "free"]
    assert table["note"] == ["a%b", None, "007"]
    assert "word" not in found.names[0]


@pytest.mark.integration
def test_a_query_may_contain_special_characters(shop):
    query = "select id, to_char(at, 'HH24:MI') as hour from orders where note like 'a%';"
    assert len(rows(Source(path=shop, query=query), "id")["id"]) == 1


@pytest.mark.integration
def test_a_changed_table_has_another_digest(shop):
    source = Source(path=shop, query="select id from orders where id > 9007199254740993")
    more = source.model_copy(update={"query": "select id from orders"})
    first = content_digests("", [source])
    assert content_digests("", [source]) == first
    assert set(content_digests("", [more]).values()) != set(first.values())


@pytest.mark.integration
@pytest.mark.parametrize(
    ("query", "code", "names"),
    [
        ("nothing", "NoRows", ()),
        ("order", "QueryFailed", ('relation "order" does not exist', "`query`")),
        (None, "MissingQuery", ("`query`", "nothing, orders")),
    ],
)
def test_a_query_without_a_usable_result_is_reported_with_a_remedy(shop, query, code, names):
    with raises(SourceError, code, *names, mask=VOLATILE) as error:
        rows(Source(path=shop, query=query), "id")
    error.match(r"^postgresql://127\.0\.0\.1:\d+/ledger_\d+: ")


@pytest.mark.integration
@pytest.mark.parametrize(
    ("query", "names"),
    [
        ("select note::int as note from orders", ("InvalidTextRepresentation 22P02",)),
        ("select mail from orders", ('column "mail" does not exist', "`query`")),
    ],
)
def test_a_failed_query_is_reported_without_personal_values(shop, tmp_path, query, names):
    columns = contract(note={"type": "string", "personal": True}).columns
    with raises(SourceError, "QueryFailed", *names, mask=VOLATILE) as error:
        ingest(Source(path=shop, query=query), [], columns, base="", raw=tmp_path / "raw")
    assert "a%b" not in str(error.value)


@pytest.mark.integration
def test_a_query_that_a_replica_cancels_may_be_retried(shop):
    with pytest.raises(StoreUnavailableError, match="cancelled the query"):
        rows(Source(path=shop, query="select conflict() as id"), "id")


@pytest.mark.integration
def test_a_wrong_or_missing_password_names_the_variable(shop, monkeypatch):
    source = Source(path=shop, query="orders")
    monkeypatch.delenv("SHOP_PASSWORD_FILE")
    with raises(SecretError, "MissingVariable", "SHOP_PASSWORD"):
        rows(source, "id")
    monkeypatch.setenv("SHOP_PASSWORD", "sesame")
    with raises(SourceError, "AuthenticationFailed", mask=VOLATILE) as error:
        rows(source, "id")
    assert "sesame" not in str(error.value)


def test_an_unavailable_database_is_reported():
    with raises(StoreUnavailableError, "DatabaseUnavailable", "refused", mask=VOLATILE):
        rows(
            Source(path=f"postgres://reader@127.0.0.1:{free_ports(1)[0]}/shop", query="orders"),
            "id",
        )


@pytest.mark.integration
def test_a_query_result_is_limited_in_size(shop):
    query = "select * from generate_series(1, 100000) id"
    source = Source(path=shop, query=query, max_unpacked=10**5)
    with raises(SourceError, "SizeLimitExceeded", "97.7 KiB", "`max_unpacked", mask=VOLATILE):
        rows(source, "id")


@pytest.mark.parametrize("path", ["shop.db", "sqlite:///shop.db"])
def test_an_sqlite_file_is_read_but_never_created(tmp_path, path):
    source = Source(path=path, query="orders")
    with raises(SourceError, "FileNotFound", "shop.db: "):
        read_source(tmp_path, source, ["id"])
    with sqlite3.connect(tmp_path / "shop.db") as connection:
        connection.execute("create table orders (id integer, plan text)")
        connection.execute("insert into orders values (1, 'pro')")
    assert read_source(tmp_path, source, ["plan"]).table["plan"].to_pylist() == ["pro"]
    with raises(SourceError, "NotATable", "SQLite", "`query`"):
        read_source(tmp_path, Source(path=path), ["id"])


def test_a_query_of_a_text_file_is_refused(tmp_path):
    (tmp_path / "shop.csv").write_text("id\n1\n")
    with raises(SourceError, "NotADatabase", "SQLite", "`query`"):
        read_source(tmp_path, Source(path="shop.csv", query="orders"), ["id"])


def test_a_missing_database_driver_is_reported():
    with raises(SourceError, "MissingDatabaseDriver", "MySQLdb"):
        rows(Source(path="mysql://reader@127.0.0.1/shop", query="orders"), "id")


@pytest.fixture
def pg8000(monkeypatch):
    """A module with part of the signature of pg8000's `connect`, which records its calls."""
    module = ModuleType("pg8000")

    class Error(Exception):
        pass

    def connect(user, host=None, database=None, timeout=None):
        module.timeouts.append(timeout)
        raise Error({"C": "28P01", "M": "password authentication failed"})

    vars(module).update(
        __version__="1.31.2", paramstyle="format", Error=Error, InterfaceError=Error
    )
    vars(module).update(connect=connect, timeouts=[])
    monkeypatch.setitem(sys.modules, "pg8000", module)
    return module


def test_a_driver_gets_only_the_arguments_that_it_accepts(pg8000):
    address = "postgresql+pg8000://reader@127.0.0.1/shop"
    with raises(SourceError, "AuthenticationFailed", "password authentication failed"):
        rows(Source(path=address, query="orders"), "id")
    assert pg8000.timeouts == [10]
    with raises(SourceError, "InvalidAddress", "pg8000", "sslmode"):
        rows(Source(path=f"{address}?sslmode=require", query="orders"), "id")


@pytest.mark.parametrize(("option", "seconds"), [("connect_timeout=3", 3), ("timeout=2.5", 2.5)])
def test_the_url_sets_the_timeout_of_pg8000(pg8000, option, seconds):
    source = Source(path=f"postgresql+pg8000://reader@127.0.0.1/shop?{option}", query="orders")
    with pytest.raises(SourceError, match="authentication"):
        rows(source, "id")
    assert pg8000.timeouts == [seconds]


def test_an_asynchronous_driver_is_refused():
    with raises(SourceError, "UnsupportedDatabaseDriver", "asyncpg"):
        rows(Source(path="postgresql+asyncpg://reader@127.0.0.1/shop", query="orders"), "id")


def test_a_port_that_is_no_number_is_an_invalid_address():
    with raises(SourceError, "InvalidAddress", "invalid database URL"):
        rows(Source(path="postgresql://reader@127.0.0.1:port/shop"), "id")


class HttpError(Exception):
    """Like the errors of drivers that use HTTP, it is outside the DB-API hierarchy."""


def build_lost_connection():
    error = sqlite3.OperationalError("failed to execute")
    error.__cause__ = ConnectionRefusedError(111, "Connection refused")
    return error


@pytest.mark.parametrize("method", ["connect", "do_execute_no_params"])
@pytest.mark.parametrize(
    ("error", "code"),
    [
        (HttpError("error 502: bad gateway"), "DatabaseUnavailable"),
        (HttpError("error 429"), "DatabaseUnavailable"),
        (HttpError("error 401: b'Unauthorized'"), "AuthenticationFailed"),
        (build_lost_connection(), "DatabaseUnavailable"),
    ],
)
def test_a_driver_may_fail_at_any_time_with_any_error(monkeypatch, method, error, code):
    def fail(*_args, **_options):
        raise error

    monkeypatch.setattr(SQLiteDialect, method, fail)
    with pytest.raises(SourceError) as caught:
        list(database.iter_query("sqlite+pysqlite://", "SELECT 1"))
    is_retried = isinstance(caught.value, StoreUnavailableError)
    assert (caught.value.code, is_retried) == (code, code == "DatabaseUnavailable")


@pytest.mark.parametrize(
    ("message", "code"),
    [
        ("Unable to connect: the server is unavailable or does not exist", "DatabaseUnavailable"),
        ("SQL Server does not exist or access denied", "DatabaseUnavailable"),
        ("Login failed for user 'reader'", "AuthenticationFailed"),
        ('FATAL: database "shop" does not exist', "AuthenticationFailed"),
    ],
)
def test_a_stopped_server_is_not_a_rejected_login(monkeypatch, message, code):
    def fail(*_args, **_options):
        raise sqlite3.OperationalError(message)

    monkeypatch.setattr(SQLiteDialect, "connect", fail)
    with pytest.raises(SourceError) as caught:
        list(database.iter_query("sqlite+pysqlite://", "SELECT 1"))
    assert caught.value.code == code


@pytest.mark.parametrize(
    ("scheme", "advice"), [("snowflake", "snowflake-sqlalchemy"), ("unheard", "check the scheme")]
)
def test_a_missing_dialect_is_not_an_invalid_url(scheme, advice):
    with pytest.raises(SourceError, match=advice) as caught:
        database.create_engine(f"{scheme}://reader@warehouse/shop", "shop")
    assert caught.value.code == "MissingDatabaseDriver"
