"""Migrates a database to the current schema version.

Each version is a numbered SQL file in `migrations`. There are no downgrades. A migration runs in
the transaction that records it, so after a crash it is either complete or not applied at all.
"""

import re
from importlib.resources import files

from sqlalchemy import Connection, text

from sluice_ledger.errors import StoreError

_LOCK = 0x534C5549  # advisory lock, so that only one replica migrates at a time
_TABLE = "CREATE TABLE IF NOT EXISTS ledger_version (version integer PRIMARY KEY)"
_FILE = re.compile(r"(\d{4})\.sql")


def migrations() -> dict[int, str]:
    """Return the SQL of each schema version, in order."""
    folder = files("sluice_ledger.postgres") / "migrations"
    found = {entry.name: entry for entry in folder.iterdir() if _FILE.fullmatch(entry.name)}
    return {int(name[:4]): found[name].read_text(encoding="utf-8") for name in sorted(found)}


def migrate(connection: Connection) -> int:
    """Apply any missing migrations and return the previous version. This is idempotent.

    Raises:
        StoreError: A newer program wrote this database.
    """
    known = migrations()
    connection.execute(text("SELECT pg_advisory_xact_lock(:lock)"), {"lock": _LOCK})
    connection.execute(text(_TABLE))
    done = set(connection.execute(text("SELECT version FROM ledger_version")).scalars())
    if done - set(known):
        raise StoreError(
            f"the ledger database has schema version {max(done)}, but this version of Sluice"
            f" supports up to {max(known)}",
            hint="upgrade Sluice, or use another database",
            code="UnsupportedSchemaVersion",
        )
    for version in sorted(set(known) - done):
        connection.exec_driver_sql(known[version])
        connection.execute(
            text("INSERT INTO ledger_version VALUES (:version)"), {"version": version}
        )
    return max(done, default=0)
