"""Run MLflow's migrations once for each process, and copy the result into later SQLite stores.

They take more than a second for each new store. Sluice's own code for creating a store still runs.
"""

import sqlite3
import sys
from collections.abc import Callable
from contextlib import closing
from functools import partial
from typing import Any

import pytest

_migrated: list[bytes] = []


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup() -> None:
    """Wait until a test has imported MLflow, because the import takes longer than it saves."""
    module: Any = sys.modules.get("mlflow.store.db.utils")
    if module is not None and not isinstance(module._initialize_tables, partial):
        module._initialize_tables = partial(_copy_tables, module._initialize_tables)


def _copy_tables(migrate: Callable[[Any], None], engine: Any) -> None:
    if engine.dialect.name != "sqlite":
        migrate(engine)
        return
    with closing(engine.raw_connection()) as pooled:
        store = pooled.driver_connection
        is_empty = not store.execute("SELECT 1 FROM sqlite_master").fetchall()
        if is_empty and _migrated:
            with closing(sqlite3.connect(":memory:")) as source:
                source.deserialize(_migrated[0])
                source.backup(store)
            return
    migrate(engine)
    if is_empty:
        with closing(engine.raw_connection()) as pooled:
            _migrated.append(pooled.driver_connection.serialize())
