"""Reads PostgreSQL's catalog to separate a service's objects from those of the provider.

A managed database also has schemas, tables and extensions that belong to its administrator. The
service's objects are identified by the owner and the schema of its version table.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

import psycopg
from psycopg.sql import SQL, Identifier

Connection = psycopg.Connection[tuple[Any, ...]]

_USER_SCHEMA: Final = "n.nspname <> 'information_schema' AND n.nspname !~ '^pg_'"
_SERVICE: Final = """
service AS (
    SELECT coalesce(max(relowner::bigint), to_regrole(quote_ident(current_user))::bigint) AS owner,
        coalesce(max(relnamespace::bigint), to_regnamespace(quote_ident(current_schema()))::bigint)
        AS schema
    FROM pg_class WHERE oid = to_regclass(%s)
)"""
"""The owner and schema of the version table, or those that a new table would have."""
_RELATIONS: Final = f"""
WITH {_SERVICE}
SELECT n.nspname, o.relname, o.relkind, o.relispartition,
    EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = o.oid
        AND deptype = 'e'),
    has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(o.oid, 'SELECT')
        AND NOT row_security_active(o.oid),
    root.relowner::bigint = service.owner AND root.relnamespace::bigint = service.schema,
    pg_has_role(root.relowner, 'USAGE') AND (root.relowner::bigint = service.owner
        OR root.relnamespace::bigint = service.schema)
FROM service, pg_class o JOIN pg_namespace n ON n.oid = o.relnamespace
JOIN pg_class root ON root.oid = coalesce(
    (SELECT max(refobjid::bigint)::oid FROM pg_depend WHERE o.relkind = 'S' AND objid = o.oid
        AND classid = 'pg_class'::regclass AND refclassid = classid AND deptype IN ('a', 'i')),
    pg_partition_root(o.oid)::oid,
    o.oid
)
WHERE o.relkind IN ('r', 'p', 'S') AND {_USER_SCHEMA} ORDER BY o.oid
"""  # noqa: S608 - built from constants
"""`root` is the table that a sequence or partition belongs to, or else the relation itself."""
_FUNCTIONS: Final = f"""
WITH {_SERVICE}
SELECT n.nspname, o.proname FROM service, pg_proc o JOIN pg_namespace n ON n.oid = o.pronamespace
WHERE o.prorettype = 'trigger'::regtype AND o.proowner::bigint = service.owner
AND n.oid::bigint = service.schema AND NOT EXISTS (
    SELECT FROM pg_depend WHERE classid = 'pg_proc'::regclass AND objid = o.oid AND deptype = 'e'
)
"""  # noqa: S608 - built from constants
_SCHEMAS: Final = f"""
SELECT nspname, has_schema_privilege(oid, 'USAGE'), has_schema_privilege(oid, 'CREATE')
FROM pg_namespace n WHERE {_USER_SCHEMA}
"""  # noqa: S608 - built from constants
_DEPENDENTS: Final = """
SELECT DISTINCT replace(pg_describe_object(classid, objid, 0), 'rule _RETURN on ', '')
FROM pg_depend WHERE refclassid = 'pg_class'::regclass AND refobjid = ANY(%s::regclass[])
AND classid = ANY('{pg_rewrite,pg_publication_rel,pg_trigger,pg_policy}'::regclass[])
"""


class Relation(NamedTuple):
    """A table or sequence, and the rights of the connected role on it."""

    schema: str
    name: str
    kind: str
    """PostgreSQL's `relkind`."""
    is_partition: bool
    is_extension_member: bool
    is_readable: bool
    """Whether the role can read all its rows."""
    is_required: bool
    """Whether it belongs to the service."""
    is_replaceable: bool
    """Whether a restore may drop it if it is empty."""

    @property
    def is_table(self) -> bool:
        """Whether it is a table that is neither a partition nor part of an extension."""
        return self.kind != "S" and not self.is_partition and not self.is_extension_member

    @property
    def identifier(self) -> Identifier:
        """The qualified name for use in SQL."""
        return Identifier(self.schema, self.name)

    @property
    def title(self) -> str:
        """The qualified name for messages and manifests."""
        return f"{self.schema}.{self.name}"


class Schema(NamedTuple):
    """A schema, and the rights of the connected role on it."""

    name: str
    is_usable: bool
    is_writable: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Destination:
    """The properties of a database that determine what can be restored into it."""

    kept: frozenset[tuple[str, str]] = frozenset()
    """The schema and name of each table and sequence that the restore does not drop."""
    schemas: tuple[Schema, ...] = ()
    current_schema: str = "public"
    can_create_schemas: bool = True
    extensions: frozenset[str] = frozenset()

    def is_writable(self, schema: str) -> bool:
        """Return whether the role can create tables in a schema, which may not exist yet."""
        present = (one.is_usable and one.is_writable for one in self.schemas if one.name == schema)
        return next(present, self.can_create_schemas)


def list_relations(connection: Connection, version_table: str) -> list[Relation]:
    """List all tables and sequences except PostgreSQL's own, oldest first."""
    return [Relation(*row) for row in connection.execute(_RELATIONS.encode(), (version_table,))]


def list_schemas(connection: Connection) -> list[Schema]:
    """List all schemas except PostgreSQL's own."""
    return [Schema(*row) for row in connection.execute(_SCHEMAS.encode())]


def list_trigger_functions(connection: Connection, version_table: str) -> list[Identifier]:
    """List the service's trigger functions."""
    return [Identifier(*row) for row in connection.execute(_FUNCTIONS.encode(), (version_table,))]


def list_dependents(connection: Connection, tables: Iterable[Relation]) -> set[str]:
    """Describe the views, publications, triggers and policies that depend on the tables."""
    names = [table.identifier.as_string(connection) for table in tables]
    return {text for (text,) in connection.execute(_DEPENDENTS, (names,))}


def read_destination(connection: Connection, relations: Iterable[Relation]) -> Destination:
    """Read the properties of a database that is about to be restored."""
    query = "SELECT current_schema(), has_database_privilege(current_database(), 'CREATE')"
    ((current, can_create),) = connection.execute(query).fetchall()
    extensions = connection.execute("SELECT extname FROM pg_extension")
    return Destination(
        kept=frozenset(
            (one.schema, one.name)
            for one in relations
            if one.is_extension_member or not one.is_replaceable
        ),
        schemas=tuple(list_schemas(connection)),
        current_schema=current or "",
        can_create_schemas=can_create,
        extensions=frozenset(name for (name,) in extensions),
    )


def count_rows(connection: Connection, tables: Iterable[Relation]) -> dict[str, int]:
    """Count the rows of each table, including its partitions."""
    counts = {}
    for table in tables:
        only = SQL("ONLY" if table.kind == "r" else "")
        query = SQL("SELECT count(*) FROM {} {}").format(only, table.identifier)
        counts[table.title] = int(connection.execute(query).fetchall()[0][0])
    return counts


def measure_database(connection: Connection) -> tuple[int, int]:
    """Return the number of relations, including indexes and TOAST tables, and the size in bytes."""
    query = """
        SELECT count(*), pg_database_size(current_database()) FROM pg_class
        WHERE oid >= 16384  -- lower OIDs are PostgreSQL's own
    """
    ((relations, size),) = connection.execute(query).fetchall()
    return relations, size
