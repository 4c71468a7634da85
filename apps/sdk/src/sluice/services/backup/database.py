"""Backs up the ledger or MLflow database as a pg_dump archive.

A new installation has already created its tables, and its services are running. A restore therefore
locks the tables, checks that they are still empty, drops them and loads the archive in one
transaction. The services never see a partial restore, and an interruption changes nothing.
"""

import math
import os
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import IO, Any, Final
from urllib.parse import quote, urlencode

import psycopg
from psycopg.conninfo import conninfo_to_dict, make_conninfo
from psycopg.sql import SQL, Composed, Identifier, Literal
from sluice_base.processes import Child
from sluice_base.text import Option, Text
from sluice_core.text import format_count
from sluice_ledger.audit.records import STARTUP_KINDS
from sluice_ledger.postgres.migrate import migrations

from sluice.services.backup import database_objects, postgres_tools
from sluice.services.backup.catalog import Backup
from sluice.services.backup.choices import Part
from sluice.services.backup.database_objects import Connection, Relation
from sluice.services.backup.errors import BackupError, DamagedError, LiveDataError
from sluice.services.backup.manifest import Contents, File
from sluice.services.backup.postgres_tools import is_session_shared
from sluice.services.backup.restore_plan import Archive, Plan, plan_restore
from sluice.services.backup.store import Restored
from sluice.services.backup.streams import copy

LOCK_SECONDS: Final = 60
"""How long a dump or a restore waits for a table that is locked."""
SPARE_LOCKS: Final = 1500
"""Extra locks for the empty tables that a restore drops, and for other sessions."""
_MARK: Final = "Sluice is restoring backup "
"""The prefix of the version table's comment from the commit of its restore until all parts are
restored."""
_CONNECT: Final = "connect_timeout=10 keepalives_idle=30 keepalives_interval=5"
"""Keepalives detect a primary that has failed over. By default, Linux would wait two hours."""
_NO_TIMEOUTS: Final = """
SELECT set_config(name, '0', false) FROM pg_settings WHERE name IN
('statement_timeout', 'transaction_timeout', 'idle_in_transaction_session_timeout')
"""
_SAVE_SETTINGS: Final = """SELECT coalesce(json_object_agg(name, setting), '{}') AS sluice_settings
FROM pg_settings WHERE source = 'session' \\gset
"""
_RESET_SETTINGS: Final = """RESET ALL;
SELECT set_config(key, value, false) FROM json_each_text(:'sluice_settings')"""
"""A dump's script changes the session's settings, which a pooler would pass to the next client."""
_ALREADY_EXISTS: Final = frozenset({"42710", "42723", "42P06", "42P07"})
"""Source: PostgreSQL's documentation, appendix A (`duplicate_object` and its relatives)"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Layout:
    """The schema version table and the seed rows of a service's database."""

    version_table: str
    version_column: str
    seeds: Mapping[str, str]
    """For each table that a new installation populates, a condition that matches its seed rows."""


LAYOUTS: Final = {
    Part.LEDGER: Layout(
        version_table="ledger_version",
        version_column="version",
        # The operator and the monitor register their namespaces even in an empty ledger.
        seeds=dict.fromkeys(
            ("ledger_version", "arrival", "request_index", "namespace", "deployment_owner"), "true"
        )
        | dict.fromkeys(("audit_head", "audit_body", "audit_checkpoint"), "true")
        # The ledger can rebuild its index of the archive from the files.
        | dict.fromkeys(("archive_file", "archive_key", "archive_problem"), "true")
        # The operator records the policies as soon as it starts.
        | {"audit_entry": f"kind IN {STARTUP_KINDS}", "recording": "true"},
    ),
    Part.MLFLOW: Layout(
        version_table="alembic_version",
        version_column="version_num",
        seeds={
            "alembic_version": "true",
            "experiments": "experiment_id = 0",
            "workspaces": "name = 'default'",
        },
    ),
}


class DatabaseStore:
    """See `Store`."""

    def __init__(self, part: Part, url: str, title: str = "") -> None:
        """Take the password from the URL, `SLUICE_BACKUP_PART_PASSWORD` or libpq's defaults."""
        self.part, self.file_name, self._layout = part, f"{part}.dump", LAYOUTS[part]
        self._variable = f"SLUICE_BACKUP_{part.upper()}_PASSWORD"
        settings = _parse_url(part, url)
        self._password = str(settings.pop("password", "") or os.environ.get(self._variable, ""))
        self._address = make_conninfo(_CONNECT, **settings)
        name, host = settings.get("dbname", part), settings.get("host", "PGHOST")
        self._title = title or f"Database {name} at {host}"

    @property
    def url(self) -> str:
        """The URL for SQLAlchemy, with the password."""
        options = {key: str(value) for key, value in conninfo_to_dict(self._address).items()}
        user, name = options.pop("user", ""), options.pop("dbname", "")
        login = quote(user, safe="") + (self._password and f":{quote(self._password, safe='')}")
        return f"postgresql+psycopg://{login and f'{login}@'}/{quote(name)}?{urlencode(options)}"

    def select(self, query: str) -> list[tuple[Any, ...]]:
        """Return the rows of a constant query."""
        with self._connect() as connection:
            return connection.execute(query.encode()).fetchall()

    def dump(self, target: IO[bytes]) -> Contents:
        """Dump a consistent snapshot without blocking readers or writers, and count its rows."""
        with self._connect() as connection:
            version, server = self._check_source(connection), _read_major_version(connection)
            # An older pg_dump rejects the server. A newer one writes dumps that it cannot load.
            context = f"{self._title} runs on PostgreSQL {server}"
            pg_dump = postgres_tools.find_program("pg_dump", server, server, context)
            connection.execute(_NO_TIMEOUTS)
            relations = self._list_relations(connection)
            command = [pg_dump, *self._list_dump_options(connection, relations)]
            tables = [one for one in relations if one.is_table and one.is_readable]
            count, size = database_objects.measure_database(connection)
            with connection.transaction():
                command.append(f"--snapshot={_export_snapshot(connection, tables)}")
                with postgres_tools.run(self._title, command, self._password, subprocess.PIPE) as p:
                    assert p.stdout is not None
                    copy(p.stdout, target)
                rows = database_objects.count_rows(connection, tables)
        return Contents(
            counts={"tables": len(tables)},
            postgresql=server,
            schema_version=version,
            relations=count,
            database_bytes=size,
            rows=rows,
            excluded=tuple(one.title for one in relations if one.is_table and not one.is_readable),
        )

    def check(self, backup: Backup, file: File) -> None:
        """See `Store`."""
        with self._connect() as connection:
            if self._read_mark(connection) == self._build_mark(backup):
                return
            self._find_program("psql", file, connection)
            version, tables = self._read_schema_version(connection), self._list_tables(connection)
            if tables and not version:
                raise self._explain_wrong_database()
            self._check_schema(backup, file, version)
            self._check_locks(connection, file)
            for table in tables:
                if connection.execute(self._select_data(table)).fetchone() is not None:
                    raise LiveDataError(f"{self._title} has rows in {table.name}", self.part)
            _, plan = self._open(connection, backup, file)
            self._check_rights(connection, plan)
            self._check_search_path(connection, file, plan.version_table.schema)

    def plan(self, backup: Backup, file: File) -> Plan:
        """Return what `restore` would do with each object of the dump."""
        with self._connect() as connection:
            return self._open(connection, backup, file)[1]

    def restore(self, backup: Backup, file: File) -> Restored:
        """Load the archive, and commit only after all of it is read and its checksum matches."""
        with self._connect() as connection:
            if self._read_mark(connection) == self._build_mark(backup):
                return Restored(summary="restored by an earlier run")
            archive, plan = self._open(connection, backup, file)
            psql = self._find_program("psql", file, connection)
            tables = self._list_tables(connection)
            lost = database_objects.list_dependents(connection, tables)
            prelude = self._build_prelude(connection, tables).as_bytes(connection)
            ending = self._build_ending(backup, plan).as_bytes(connection)
        errors = self._load(psql, archive, plan, (prelude, ending))
        with self._connect() as connection:
            lost -= database_objects.list_dependents(connection, self._list_tables(connection))
        count = file.counts["tables"] - sum(entry.kind == "TABLE" for entry in plan.skipped)
        notes = (f"{file.name}: {note}" for note in _list_notes(plan, errors, lost))
        return Restored(summary=f"{format_count(count, 'table')} restored", notes=tuple(notes))

    def finish(self) -> None:
        """See `Store`."""
        with self._connect() as connection:
            connection.execute(_build_comment(Identifier(self._layout.version_table), None))

    @contextmanager
    def _connect(self) -> Iterator[Connection]:
        """Connect without prepared statements, which a pooler may not support."""
        try:
            with psycopg.connect(
                self._address,
                password=self._password or None,
                autocommit=True,
                prepare_threshold=None,
            ) as connection:
                yield connection
        except psycopg.Error as error:
            cause = " ".join(str(error).split())
            advice: str = Text("check {} and {}", Option(f"--{self.part}"), self._variable)
            if "certificate" in cause:
                advice = f"add sslrootcert=FILE to the URL, or set {self.part}.database.ca"
            raise BackupError(
                f"{self._title}: {cause}", hint=advice, code="DatabaseFailure"
            ) from error

    def _check_source(self, connection: Connection) -> str:
        """Check that the database can be dumped safely, and return its schema version."""
        if is_session_shared(connection, self._connect):
            raise BackupError(
                f"{self._title} is behind a connection pooler in transaction mode, such as"
                " PgBouncer, where pg_dump would break the connections of other clients. Set"
                + Text(" {}", Option(f"--{self.part}"))
                + f", or backup.databases.{self.part} in the chart, to the server"
                " itself or to a pool in session mode",
                code="TransactionPooler",
            )
        if mark := self._read_mark(connection):
            raise BackupError(
                f"{self._title}: {mark}", hint="finish the restore first", code="RestoreInProgress"
            )
        if not (version := self._read_schema_version(connection)):
            raise self._explain_wrong_database()
        return version

    def _list_dump_options(
        self, connection: Connection, relations: Sequence[Relation]
    ) -> Iterator[str]:
        """Yield the options of pg_dump, which exclude the objects that the role cannot read."""
        # -B omits large objects, whose script has its own COMMIT. Neither service uses them.
        yield from ("--format=custom", "-B", f"--lock-wait-timeout={LOCK_SECONDS}s")
        info = connection.info  # the snapshot exists only on this server
        place = {"host": info.host, "hostaddr": info.hostaddr, "port": str(info.port)}
        yield from ("--no-password", f"--dbname={make_conninfo(self._address, **place)}")
        for schema in database_objects.list_schemas(connection):
            if not schema.is_usable:
                yield f"--exclude-schema={Identifier(schema.name).as_string(connection)}"
        for relation in (one for one in relations if not one.is_readable):
            if relation.is_required and not relation.is_extension_member:
                raise BackupError(
                    f"{self._title}: {info.user} cannot read all of {relation.title}",
                    hint="log in as its owner, or grant SELECT on all tables and sequences",
                    code="TableNotReadable",
                )
            option = "--exclude-table-data" if relation.kind == "S" else "--exclude-table"
            yield f"{option}={relation.identifier.as_string(connection)}"

    def _open(self, connection: Connection, backup: Backup, file: File) -> tuple[Archive, Plan]:
        pg_restore = self._find_program("pg_restore", file, connection)
        archive = Archive(backup=backup, file=file, pg_restore=pg_restore)
        to = database_objects.read_destination(connection, self._list_relations(connection))
        if (plan := plan_restore(archive.list_entries(), self._layout.version_table, to)) is None:
            cause = f"{file.name} has no table {self._layout.version_table}"
            raise DamagedError(backup.name, cause, code="UnreadableArchive")
        return archive, plan

    def _load(
        self, program: str, archive: Archive, plan: Plan, frame: tuple[bytes, bytes]
    ) -> list[tuple[str, str]]:
        """Run the script between a prelude and an ending, and return the tolerated errors."""
        options = ("--no-psqlrc", "--quiet", "--no-password", "--set=ON_ERROR_STOP=1")
        session = (program, *options, "--file=-", "--dbname", self._address)
        errors: list[tuple[str, str]] = []
        with postgres_tools.run(self._title, session, self._password, tolerated=errors) as psql:
            assert psql.stdin is not None
            psql.stdin.write(frame[0])
            try:
                archive.write_script(plan, psql.stdin)
            except BackupError:
                if not _has_failed(psql):  # otherwise psql reports the cause
                    raise
            else:
                psql.stdin.write(frame[1])
        return errors

    def _list_relations(self, connection: Connection) -> list[Relation]:
        return database_objects.list_relations(connection, self._layout.version_table)

    def _list_tables(self, connection: Connection) -> list[Relation]:
        """List the tables that a restore replaces."""
        relations = self._list_relations(connection)
        return [one for one in relations if one.is_table and one.is_replaceable]

    def _build_mark(self, backup: Backup) -> str:
        return f"{_MARK}{backup.name}, part {self.part}"

    def _read_mark(self, connection: Connection) -> str:
        query = "SELECT obj_description(to_regclass(%s), 'pg_class')"
        ((comment,),) = connection.execute(query, (self._layout.version_table,)).fetchall()
        return str(comment) if str(comment).startswith(_MARK) else ""

    def _read_schema_version(self, connection: Connection) -> str:
        table, column = self._layout.version_table, self._layout.version_column
        if connection.execute("SELECT to_regclass(%s)", (table,)).fetchone() == (None,):
            return ""
        query = SQL("SELECT max({}) FROM {}").format(Identifier(column), Identifier(table))
        return str(connection.execute(query).fetchall()[0][0] or "")

    def _explain_wrong_database(self) -> BackupError:
        return BackupError(
            f"{self._title} has no version in {self._layout.version_table}, so it is not the"
            f" {self.part} database",
            hint=Text("check {}, and that the service has started", Option(f"--{self.part}")),
            code="WrongDatabase",
        )

    def _find_program(self, name: str, file: File, connection: Connection) -> str:
        """Return a client program that can read the dump and whose SQL the server accepts."""
        if (server := _read_major_version(connection)) < file.postgresql:
            raise BackupError(
                f"{file.name} is from a newer version: PostgreSQL {file.postgresql}. {self._title}"
                f" runs on PostgreSQL {server}",
                hint=f"restore into version {file.postgresql} or later",
                code="PostgresServerTooOld",
            )
        context = (
            f"{self._title} runs on PostgreSQL {server} and {file.name} is from version"
            f" {file.postgresql}"
        )
        return postgres_tools.find_program(name, file.postgresql, server, context)

    def _check_schema(self, backup: Backup, file: File, present: str) -> None:
        """Require matching schema versions, because a service migrates only at startup."""
        saved = file.schema_version
        if self.part is Part.LEDGER and int(saved) > int(present or max(migrations())):
            raise BackupError(
                f"{file.name} is from a newer version: it has schema {saved}, and this ledger"
                f" has {present or max(migrations())}. Upgrade Sluice first",
                code="SchemaTooNew",
            )
        if present and present != saved:
            raise BackupError(
                f"{self._title} has schema {present}, but {file.name} has {saved}. Install the"
                f" release that made the backup ({backup.manifest.version}), restore, then upgrade",
                code="SchemaMismatch",
            )

    def _check_locks(self, connection: Connection, file: File) -> None:
        """Check that the server has enough locks for the restore.

        The transaction locks every relation that it creates, and the ledger has tables for each
        day.

        Source: PostgreSQL's documentation, "Lock Management"
        """
        names = ("max_locks_per_transaction", "max_connections")
        each, sessions = (
            int(connection.execute(f"SHOW {n}".encode()).fetchall()[0][0]) for n in names
        )
        if (needed := math.ceil((file.relations + SPARE_LOCKS) / sessions)) > each:
            raise BackupError(
                f"{self._title} has too few locks for the {file.relations} tables and indexes of"
                f" {file.name}: set max_locks_per_transaction to {needed} or more, and restart"
                " PostgreSQL",
                code="TooFewLocks",
            )

    def _check_rights(self, connection: Connection, plan: Plan) -> None:
        """Check that the plan skips none of the service's own tables."""
        schema, owner = plan.version_table.schema, plan.version_table.owner
        for entry in plan.skipped:
            if (entry.kind, entry.schema, entry.owner) == ("TABLE", schema, owner):
                raise BackupError(
                    f"{self._title}: {connection.info.user} cannot create or replace the table"
                    f" {schema}.{entry.name}",
                    hint=f"log in as the owner of the database, or of the schema {schema} and its"
                    " tables",
                    code="NotDatabaseOwner",
                )

    def _check_search_path(self, connection: Connection, file: File, schema: str) -> None:
        """Check that the service will use the restored tables instead of creating new ones."""
        if any(
            (one.schema, one.name) == (schema, self._layout.version_table)
            for one in self._list_relations(connection)
        ):
            return
        with connection.transaction(force_rollback=True):
            if all(one.name != schema for one in database_objects.list_schemas(connection)):
                connection.execute(SQL("CREATE SCHEMA {}").format(Identifier(schema)))
            query = "SELECT current_schema(), current_user, current_database()"
            ((current, user, database),) = connection.execute(query).fetchall()
        if current != schema:
            names = map(Identifier, (user, database, schema))
            fix = SQL("ALTER ROLE {} IN DATABASE {} SET search_path = {}").format(*names)
            raise BackupError(
                f"{file.name} has its tables in the schema {schema}, but {self._title} uses"
                f" {current}. Run `{fix.as_string(connection)}`, restart the service, and restore"
                " again",
                code="SearchPathMismatch",
            )

    def _select_data(self, table: Relation) -> Composed:
        seed = SQL(self._layout.seeds.get(table.name, "false"))
        return SQL("SELECT 1 FROM {} WHERE NOT ({}) LIMIT 1").format(table.identifier, seed)

    def _build_prelude(self, connection: Connection, tables: Sequence[Relation]) -> Composed:
        begin = SQL("BEGIN;\n") + SQL(_SAVE_SETTINGS)
        statements = [begin + SQL("SET LOCAL lock_timeout = {}").format(f"{LOCK_SECONDS}s")]
        statements.append(SQL("SET LOCAL client_min_messages = {}").format("error"))
        statements += [SQL("LOCK TABLE {}").format(table.identifier) for table in tables]
        for table in tables:
            refusal = f"Cannot restore over live data: rows have just arrived in {table.name}"
            guard = SQL("BEGIN IF EXISTS ({}) THEN RAISE USING MESSAGE = {}; END IF; END")
            body = guard.format(self._select_data(table), refusal).as_string(connection)
            statements.append(SQL("DO {}").format(body))
        functions = database_objects.list_trigger_functions(connection, self._layout.version_table)
        for kind, names in (("TABLE", [one.identifier for one in tables]), ("FUNCTION", functions)):
            statements += [SQL("DROP {} {} CASCADE").format(SQL(kind), name) for name in names]
        return SQL(";\n").join(statements) + SQL(";\n")

    def _build_ending(self, backup: Backup, plan: Plan) -> Composed:
        mark = _build_comment(Identifier(*plan.version_table.key), self._build_mark(backup))
        analyze = SQL("SET LOCAL client_min_messages = error; ANALYZE")
        return SQL(";\n").join((mark, analyze, SQL(_RESET_SETTINGS), SQL("COMMIT;\n")))


def _export_snapshot(connection: Connection, tables: Sequence[Relation]) -> str:
    """Lock the tables first, so that no partition of the snapshot is dropped before it is read."""
    connection.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ, READ ONLY")
    connection.execute(SQL("SET LOCAL lock_timeout = {}").format(f"{LOCK_SECONDS}s"))
    names = SQL(", ").join(table.identifier for table in tables)
    connection.execute(SQL("LOCK TABLE {} IN ACCESS SHARE MODE").format(names))
    return str(connection.execute("SELECT pg_export_snapshot()").fetchall()[0][0])


def _list_notes(plan: Plan, errors: Sequence[tuple[str, str]], lost: set[str]) -> Iterator[str]:
    """Describe each object that the restored database lacks."""
    if plan.skipped:
        names = ", ".join(".".join(entry.key) for entry in plan.skipped)
        yield f"skipped the data that belongs to another role or to an extension: {names}"
    for text in dict.fromkeys(text for state, text in errors if state not in _ALREADY_EXISTS):
        yield f"skipped an object that Sluice does not need: {text}"
    for description in sorted(lost):
        yield f"{description} was dropped with the empty tables; create it again"


def _read_major_version(connection: Connection) -> int:
    return connection.info.server_version // 10_000


def _build_comment(table: Identifier, text: str | None) -> Composed:
    return SQL("COMMENT ON TABLE {} IS {}").format(table, Literal(text))


def _parse_url(part: Part, url: str) -> dict[str, Any]:
    """Parse a database URL. The error never quotes it, because any part may hold the password."""
    with suppress(psycopg.Error):
        settings = conninfo_to_dict(url.replace("postgresql+psycopg://", "postgresql://", 1))
        if not any("@" in str(settings.get(key)) for key in ("host", "port", "dbname")):
            return settings
    raise BackupError(
        Text("{}: invalid URL", Option(f"--{part}")),
        hint="use postgresql://HOST:PORT/DATABASE with the user before the host, and set the"
        f" password in SLUICE_BACKUP_{part.upper()}_PASSWORD, or percent-encode it",
        code="InvalidDatabaseUrl",
    )


def _has_failed(process: Child) -> bool:
    """Return whether the process fails within a second. Its stdin closes just before it exits."""
    try:
        return process.wait(timeout=1) != 0
    except subprocess.TimeoutExpired:
        return False
