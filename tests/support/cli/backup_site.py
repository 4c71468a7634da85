"""Real databases and buckets of an installation, for backup and restore tests."""

import os
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from typing import Any

import boto3
import psycopg
from sluice_ledger.postgres.store import PostgresLedger
from sluice_ledger.records import Label, Prediction

from support.ledger.postgres_server import PostgresServer, _environment, postgres, programs
from support.memory_folder import find_memory_folder
from support.servers.object_store import KEY, SECRET, ObjectStore, object_store

PASSWORD = "p@ss/word 1"
OWNER = "owner"
"""Has a password, owns its databases and may do nothing else, as in the chart."""
BUCKET = "mlflow"
_NUMBERS = count()


@dataclass(frozen=True, slots=True, kw_only=True)
class Site:
    """One installation."""

    server: PostgresServer
    store: ObjectStore
    ledger: str
    mlflow: str

    def url(self, database: str) -> str:
        """The URL without the password."""
        return f"postgresql://{OWNER}@127.0.0.1:{self.server.port}/{database}"

    def service_url(self, database: str) -> str:
        """The URL in the format that the ledger and MLflow accept."""
        login = f"{OWNER}:p%40ss%2Fword%201"
        return f"postgresql+psycopg://{login}@127.0.0.1:{self.server.port}/{database}"

    @property
    def options(self) -> list[str]:
        """The options for `sluice backup`."""
        return ["--ledger", self.url(self.ledger), "--mlflow", self.url(self.mlflow)]

    @property
    def environment(self) -> dict[str, str]:
        """The environment for `sluice backup`."""
        return {
            "PATH": f"{programs()}:{os.environ['PATH']}",
            "LD_LIBRARY_PATH": _environment()["LD_LIBRARY_PATH"],
            "AWS_EC2_METADATA_DISABLED": "true",
            "SLUICE_BACKUP_LEDGER_PASSWORD": PASSWORD,
            "SLUICE_BACKUP_MLFLOW_PASSWORD": PASSWORD,
            **store_variables("SLUICE_STORE", self.store),
        }

    def open_ledger(self) -> "closing[PostgresLedger]":
        return closing(PostgresLedger(self.service_url(self.ledger)))

    def connect(self, database: str) -> psycopg.Connection[Any]:
        return psycopg.connect(self.url(database), password=PASSWORD, autocommit=True)

    def read_rows(self, database: str) -> dict[str, list[str]]:
        """Every row of every non-empty table."""
        names = "SELECT tablename FROM pg_tables WHERE schemaname = 'public'"
        with self.connect(database) as connection:
            tables = [name for (name,) in connection.execute(names)]
            query = " UNION ALL ".join(f"SELECT '{t}', r::text FROM \"{t}\" r" for t in tables)
            rows: dict[str, list[str]] = {}
            for table, row in sorted(connection.execute(query)) if tables else ():
                rows.setdefault(table, []).append(row)
        return rows

    def read_all(self) -> tuple[object, ...]:
        """All rows and all objects, except for the audit log, to which a restore appends."""
        files = (path for path in self.store.root.rglob("*") if path.is_file())
        objects = {str(path.relative_to(self.store.root)): path.read_bytes() for path in files}
        ledger = self.read_rows(self.ledger)
        records = {name: rows for name, rows in ledger.items() if not name.startswith("audit_")}
        return records, self.read_rows(self.mlflow), objects


def store_variables(prefix: str, store: ObjectStore) -> dict[str, str]:
    return {
        f"{prefix}_ENDPOINT_URL": store.endpoint,
        f"{prefix}_REGION": "us-east-1",
        f"{prefix}_ACCESS_KEY_ID": KEY,
        f"{prefix}_SECRET_ACCESS_KEY": SECRET,
    }


def connect_store(store: ObjectStore) -> Any:
    keys = {"aws_access_key_id": KEY, "aws_secret_access_key": SECRET}
    return boto3.client("s3", endpoint_url=store.endpoint, region_name="us-east-1", **keys)


@contextmanager
def database_server(**settings: str) -> Iterator[PostgresServer]:
    """A server that requires the owner's password."""
    with postgres(find_memory_folder(), **settings) as server:
        rules = server.folder / "data" / "pg_hba.conf"
        rules.write_text(f"host all {OWNER} 127.0.0.1/32 scram-sha-256\n{rules.read_text()}")
        with psycopg.connect(server.dsn("postgres"), autocommit=True) as connection:
            connection.execute(f"CREATE ROLE {OWNER} LOGIN PASSWORD '{PASSWORD}'")
            connection.execute("SELECT pg_reload_conf()")
        yield server
        server.kill()  # a clean shutdown would sync every database's files


def create_database(server: PostgresServer, template: str = "template1") -> str:
    name = f"site_{next(_NUMBERS)}"
    with psycopg.connect(server.dsn("postgres"), autocommit=True) as connection:
        connection.execute(f"CREATE DATABASE {name} OWNER {OWNER} TEMPLATE {template}")
    return name


@contextmanager
def new_site(server: PostgresServer, folder: Path, like: Site | None = None) -> Iterator[Site]:
    """Create a site with an empty bucket, and databases that are empty or copied from another."""
    templates = (like.ledger, like.mlflow) if like else ("template1", "template1")
    ledger, mlflow = (create_database(server, template) for template in templates)
    with object_store(folder) as store:
        (store.root / BUCKET).mkdir()
        yield Site(server=server, store=store, ledger=ledger, mlflow=mlflow)


def write_answers(ledger: PostgresLedger, numbers: range) -> None:
    """Predictions of `churn-a` with their labels; every tenth is wrong."""
    said = {"deployment": "churn", "revision": "churn-a", "prediction": "1", "confidence": 0.9}
    ledger.append_predictions(
        Prediction(request_id=f"r{n}", row=0, mirrored=False, at=1.0, **said) for n in numbers
    )
    ledger.append_labels(
        Label(request_id=f"r{n}", row=0, label="1" if n % 10 else "0", at=2.0) for n in numbers
    )
