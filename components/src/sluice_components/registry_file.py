"""Routine reads and writes of a workspace's registry, directly in its SQLite file.

MLflow's client takes seconds to import, and would double the memory of `sluice up`. Each method
returns None or False for a case that it does not cover, which the caller then passes to MLflow.

Source: `mlflow/store/model_registry/sqlalchemy_store.py` of MLflow 3.17.
"""

import sqlite3
from collections.abc import Callable
from contextlib import closing
from functools import cache
from typing import Any, Final

from sluice_components.registry import (
    DIGEST_TAG,
    RegisteredVersion,
    newest_version,
    update_paths,
    version_by_alias,
    version_by_number,
)
from sluice_components.registry_address import find_addresses, find_local_path, sqlite_file

_MAX_TAG_LENGTH: Final = 5_000
_BUSY_SECONDS: Final = 20
_ALIASES: Final = "FROM registered_model_aliases WHERE workspace = 'default'"
_EXISTS: Final = "workspace = 'default' AND current_stage != 'Deleted_Internal'"
_VERSION: Final = f"FROM model_versions WHERE {_EXISTS} AND name = ? AND version = ?"
_SAME: Final = "USING (workspace, name, version)"
_SELECT_VERSIONS: Final = (
    "SELECT name, version, run_id, source, value FROM model_versions LEFT JOIN"  # noqa: S608 - constants
    f" (SELECT * FROM model_version_tags WHERE key = '{DIGEST_TAG}')"
    f" {_SAME} WHERE {_EXISTS}"
)
_TAGS: Final = "FROM model_version_tags WHERE workspace = 'default' AND name = ? AND version = ?"


class RegistryFile:
    """Opens the file for each statement, because it can be replaced at any time."""

    def __init__(self, uri: str) -> None:
        self._file = sqlite_file(uri)
        self._has_runs = find_addresses(uri).tracking == uri

    def list_aliases(self) -> dict[tuple[str, str], str] | None:
        """Return the version of each model and alias."""
        rows = self._run(f"SELECT name, alias, version {_ALIASES}")
        return None if rows is None else {(name, alias): str(one) for name, alias, one in rows}

    def find_alias(self, name: str, alias: str) -> str | None:
        """Return the number of the version that has an alias."""
        rows = self._run(f"SELECT version {_ALIASES} AND name = ? AND alias = ?", name, alias)
        return str(rows[0][0]) if rows else None

    def find_version(self, name: str, number: str) -> RegisteredVersion | None:
        """Return a version whose source is a local directory."""
        rows = self._run(f"{_SELECT_VERSIONS} AND name = ? AND version = ?", name, number)
        return _to_version(rows[0]) if rows else None

    def list_versions(self) -> list[RegisteredVersion] | None:
        """Return all versions, newest first within each name, if all are in local directories."""
        rows = self._run(f"{_SELECT_VERSIONS} ORDER BY name, version DESC")
        found = [one for one in map(_to_version, rows or ()) if one]
        return found if rows is not None and len(found) == len(rows) else None

    def list_texts(self, run_tag: str) -> list[tuple[str, str, str]] | None:
        """Return the owner, name and text of each version's tags and description, and a run tag."""
        versions = "SELECT 'models:/' || name || '/' || version, {} FROM model_versions {} WHERE {}"
        parts = (
            versions.format("'tag ' || key, value", f"JOIN model_version_tags {_SAME}", _EXISTS),
            versions.format("'description', description", "", _EXISTS),
            "SELECT 'the run ' || run_uuid, 'tag ' || key, value FROM tags WHERE key = ?",
        )
        return self._run(" UNION ALL ".join(parts), run_tag) if self._has_runs else None

    def lacks_experiment(self, name: str) -> bool:
        """Return whether the file is known to have no such experiment."""
        return self._has_runs and self._run("SELECT 1 FROM experiments WHERE name = ?", name) == []

    def set_alias(self, name: str, alias: str, version: str) -> bool:
        """Move a valid alias to an existing version."""
        statement = (
            "INSERT OR REPLACE INTO registered_model_aliases (workspace, name, version, alias)"
            f" SELECT workspace, name, version, ? {_VERSION} RETURNING 1"
        )
        return bool(self._run(statement, alias, name, version))

    def set_tag(self, name: str, version: str, key: str, value: str) -> bool:
        """Set a tag with a valid key on an existing version."""
        statement = (
            "INSERT OR REPLACE INTO model_version_tags (workspace, name, version, key, value)"
            f" SELECT workspace, name, version, ?, ? {_VERSION} RETURNING 1"
        )
        return len(value) <= _MAX_TAG_LENGTH and bool(
            self._run(statement, key, value, name, version)
        )

    def read_tags(self, name: str, version: str) -> dict[str, str] | None:
        """Return the tags of a version."""
        rows = self._run(f"SELECT key, value {_TAGS}", name, version)
        return None if rows is None else dict(rows)

    def list_numbers(self, name: str, key: str | None = None, value: str = "") -> list[str] | None:
        """Return the numbers of a model's versions, or of those with a tag, newest first."""
        tagged = f"JOIN model_version_tags {_SAME} WHERE key = ? AND value = ? AND"
        rows = self._run(
            f"SELECT version FROM model_versions {tagged if key else 'WHERE'} {_EXISTS}"  # noqa: S608 - constants
            " AND name = ? ORDER BY version DESC",
            *((key, value, name) if key else (name,)),
        )
        return None if rows is None else [str(number) for (number,) in rows]

    def _run(self, statement: str, *values: str) -> list[Any] | None:
        if self._file is None:
            return None
        address = f"{self._file.absolute().as_uri()}?mode=rw"
        try:
            with (
                closing(sqlite3.connect(address, timeout=_BUSY_SECONDS, uri=True)) as database,
                database,
            ):
                update_paths(database, self._file)
                return database.execute(statement, values).fetchall()
        except (sqlite3.Error, OSError):  # MLflow explains a missing file or another schema
            return None


class LazyClient:
    """An MLflow client that connects on first use. Its own lookups try the file first."""

    def __init__(self, uri: str, connect: Callable[[], Any]) -> None:
        self._file, self._connect = RegistryFile(uri), cache(connect)

    def __getattr__(self, name: str) -> Any:
        """Return an attribute of MLflow's client."""
        return getattr(self._connect(), name)

    def find_version(self, name: str, number: str) -> RegisteredVersion | None:
        """Return the version with this number, if it exists."""
        found = self._file.find_version(name, number)
        return found or version_by_number(self._connect(), name, number)

    def find_alias(self, name: str, alias: str) -> RegisteredVersion | None:
        """Return the version with this alias, if there is one."""
        if (aliases := self._file.list_aliases()) is None:
            return version_by_alias(self._connect(), name, alias)
        return self.find_version(name, aliases[name, alias]) if (name, alias) in aliases else None

    def find_newest(self, name: str) -> RegisteredVersion | None:
        """Return the most recently registered version, if there is one."""
        if (numbers := self._file.list_numbers(name)) is None:
            return newest_version(self._connect(), name)
        return self.find_version(name, numbers[0]) if numbers else None

    def find_tagged(self, name: str, key: str, value: str) -> dict[str, dict[str, str]]:
        """Return the number and all tags of each version that has this tag, newest first."""
        if (numbers := self._file.list_numbers(name, key, value)) is not None:
            return {one: self._file.read_tags(name, one) or {} for one in numbers}
        chosen = f"name='{name}' and tag.`{key}` = '{value}'"
        found = self.search_model_versions(chosen, order_by=["version_number DESC"])
        return {str(one.version): one.tags for one in found}


def _to_version(row: tuple[Any, ...]) -> RegisteredVersion | None:
    name, version, run, source, digest = row
    if not (source and (path := find_local_path(source)) and path.is_absolute()):
        return None
    return RegisteredVersion(
        name=name, version=str(version), run=run or "", source=str(path), digest=digest or ""
    )
