"""Reads a pg_dump archive, and decides which entries a restore requires, attempts and skips.

A dump also has objects of the database's administrator, such as extensions, monitoring schemas,
event triggers and publications. The new database may already have them, or its owner may not be
allowed to create them. Neither must prevent the restore of the service's data.
"""

import re
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import IO, Final

from sluice.services.backup import postgres_tools
from sluice.services.backup.catalog import Backup
from sluice.services.backup.database_objects import Destination
from sluice.services.backup.manifest import File
from sluice.services.backup.streams import BLOCK_BYTES, copy

_RELATIONS: Final = frozenset({"TABLE", "SEQUENCE"})
_DATA: Final = frozenset({"TABLE DATA", "SEQUENCE SET"})
_TABLE_PARTS: Final = frozenset(
    {"SEQUENCE OWNED BY", "DEFAULT", "TABLE ATTACH", "INDEX", "INDEX ATTACH", "TRIGGER"}
    | {"CONSTRAINT", "CHECK CONSTRAINT", "FK CONSTRAINT"}
)
_STRUCTURE: Final = _RELATIONS | _DATA | _TABLE_PARTS
_IGNORED: Final = frozenset(
    {"ENCODING", "STDSTRINGS", "SEARCHPATH", "DATABASE", "DATABASE PROPERTIES"}
    | {"COMMENT", "ACL", "DEFAULT ACL"}
)
_KINDS: Final = sorted(
    {*_STRUCTURE, *_IGNORED, "SCHEMA", "EXTENSION", "FUNCTION"}, key=len, reverse=True
)
_ENTRY: Final = re.compile(
    rf"(?m)^(?P<id>\d+); \d+ \d+ (?:(?P<kind>{'|'.join(_KINDS)}) )?(?P<rest>.*)"
    r"(?:\n;\s*depends on:(?P<needs>[ \d]*))?"
)

_PORTABLE: Final = ("--no-owner", "--no-privileges", "--no-comments", "--no-tablespaces")
_TOLERANT: Final = b"\\set ON_ERROR_STOP off\n\\set ON_ERROR_ROLLBACK on\n\\set VERBOSITY verbose\n"
"""psql wraps each statement in a savepoint, and prints the SQLSTATE of each error."""
_STRICT: Final = b"\\set ON_ERROR_STOP on\n\\set ON_ERROR_ROLLBACK off\n\\set VERBOSITY default\n"


@dataclass(frozen=True, slots=True, kw_only=True)
class Entry:
    """One object in the table of contents of an archive."""

    id: int
    kind: str
    """Empty for the kinds that the plan does not distinguish, whose names are not parsed."""
    schema: str
    name: str
    owner: str
    needs: frozenset[int]

    @property
    def key(self) -> tuple[str, str]:
        """The schema and name."""
        return self.schema, self.name


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """The entries to restore, in three passes of one transaction."""

    version_table: Entry
    """The service's version table, which identifies its schema and owner."""
    before: tuple[Entry, ...]
    """Schemas, and the functions, types and extensions that tables need. They may already exist."""
    required: tuple[Entry, ...]
    """Tables with their data, indexes, constraints and triggers. Any error fails the restore."""
    after: tuple[Entry, ...]
    """All other objects. Errors are only reported."""
    skipped: tuple[Entry, ...]
    """Tables and sequences that belong to another role or to an extension."""


def _parse_entries(listing: str) -> list[Entry]:
    """Parse the output of `pg_restore --list --verbose`.

    Its names are not quoted and can contain spaces. The schemas are therefore read first, and an
    owner is assumed to be one word.
    """
    matches = [match for match in _ENTRY.finditer(listing) if match["kind"] not in _IGNORED]
    named = (one["rest"][2:].rpartition(" ")[0] for one in matches if one["kind"] == "SCHEMA")
    schemas = sorted(named, key=len, reverse=True)
    entries = []
    for match in matches:
        rest, _, owner = match["rest"].rpartition(" ")
        schema = next((one for one in schemas if rest.startswith(f"{one} ")), rest.split(" ")[0])
        entries.append(
            Entry(
                id=int(match["id"]),
                kind=match["kind"] or "",
                schema=schema,
                name=rest[len(schema) + 1 :],
                owner=owner,
                needs=frozenset(map(int, (match["needs"] or "").split())),
            )
        )
    return entries


def plan_restore(entries: Sequence[Entry], version_table: str, to: Destination) -> Plan | None:
    """Plan a restore, or return None if the archive does not have the version table."""
    found = [one for one in entries if one.kind == "TABLE" and one.name == version_table]
    if not found:
        return None
    anchor = max(found, key=lambda one: (one.schema == to.current_schema, one.schema == "public"))
    by_id = {one.id: one for one in entries}
    needs = {one.id: list(_follow_needs(one, by_id)) for one in entries}
    relations = [one for one in entries if one.kind in _RELATIONS]
    tables = {one.key for one in relations if _is_restorable(one, needs[one.id], anchor, to)}
    skipped = [one for one in entries if one.kind in _RELATIONS | _DATA and one.key not in tables]
    omitted = {one.id for one in (*skipped, *_list_parts(skipped, entries, tables))}
    kept = [one for one in entries if one.id not in omitted]
    required = {one.id for one in kept if _is_required(one, needs[one.id], anchor, omitted)}
    needed = {need.id for one in required for need in needs[one]} - omitted
    before = {
        one.id
        for one in kept
        if one.kind == "SCHEMA"
        or (one.id in needed and all(n.kind not in _STRUCTURE for n in (one, *needs[one.id])))
    }
    required = (required | needed) - before
    return Plan(
        version_table=anchor,
        before=tuple(one for one in kept if one.id in before),
        required=tuple(one for one in kept if one.id in required),
        after=tuple(one for one in kept if one.id not in before and one.id not in required),
        skipped=tuple({one.key: one for one in reversed(skipped)}.values())[::-1],
    )


def _follow_needs(entry: Entry, by_id: Mapping[int, Entry]) -> Iterator[Entry]:
    """Yield the entries that an entry depends on, directly or indirectly."""
    seen, waiting = {entry.id}, list(entry.needs)
    while waiting:
        if (number := waiting.pop()) not in seen and number in by_id:
            seen.add(number)
            waiting += by_id[number].needs
            yield by_id[number]


def _is_restorable(relation: Entry, needs: Sequence[Entry], anchor: Entry, to: Destination) -> bool:
    if relation.key in to.kept or not to.is_writable(relation.schema):
        return False
    missing = (one.kind == "EXTENSION" and one.name not in to.extensions for one in needs)
    return relation.owner == anchor.owner or not any(missing)


def _list_parts(
    skipped: Sequence[Entry], entries: Sequence[Entry], tables: set[tuple[str, str]]
) -> list[Entry]:
    """List the indexes, constraints and other parts that concern only skipped tables."""
    absent = {one.id for one in skipped}
    present = {one.id for one in entries if one.kind == "TABLE" and one.key in tables}
    parts = (one for one in entries if one.kind in _TABLE_PARTS)
    return [one for one in parts if one.needs & absent and not one.needs & present]


def _is_required(entry: Entry, needs: Sequence[Entry], anchor: Entry, omitted: set[int]) -> bool:
    """Require all data, and each part of a table that needs nothing from the administrator."""
    if entry.kind not in _TABLE_PARTS:
        return entry.kind in _STRUCTURE
    inherited = {number for one in needs if one.kind == "TABLE" for number in one.needs}
    return all(
        one.id not in omitted
        and (
            one.kind in _STRUCTURE | {"SCHEMA"}
            or one.id in inherited
            or (one.kind == "FUNCTION" and one.owner == anchor.owner)
        )
        for one in needs
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class Archive:
    """A database dump in a backup. Each method may raise `BackupError`."""

    backup: Backup
    file: File
    pg_restore: str
    """The path of a pg_restore that can read the archive."""

    def list_entries(self) -> list[Entry]:
        """Read the table of contents, which is at the start of the archive."""
        with tempfile.TemporaryFile() as listing, self.backup.read(self.file) as source:
            self._convert(source, ("--list", "--verbose"), listing)
            listing.seek(0)
            return _parse_entries(listing.read().decode(errors="replace"))

    def write_script(self, plan: Plan, script: IO[bytes]) -> None:
        """Write the SQL of a plan, and return only if the archive matches its checksum."""
        for entries in filter(None, (plan.before, plan.required, plan.after)):
            is_required = entries is plan.required
            script.write(_STRICT if is_required else _TOLERANT)
            script.flush()
            with self.backup.read(self.file) as source, tempfile.NamedTemporaryFile("w") as chosen:
                chosen.writelines(f"{entry.id};\n" for entry in entries)
                chosen.flush()
                self._convert(source, (*_PORTABLE, f"--use-list={chosen.name}", "--file=-"), script)
                while is_required and source.read(BLOCK_BYTES):  # pg_restore may stop early
                    pass
        script.write(_STRICT)

    def _convert(self, source: IO[bytes], options: Sequence[str], output: IO[bytes]) -> None:
        command = (self.pg_restore, *options)
        with postgres_tools.run(self.file.name, command, output=output) as process:
            assert process.stdin is not None
            copy(source, process.stdin)
