"""The scripts that prepare PostgreSQL and the object store, on real servers."""

import json
import os
import pwd
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import psycopg
import pytest
from support.charts.helm import CHARTS
from support.eventually import eventually
from support.ledger.postgres_server import UNPRIVILEGED, programs
from support.servers.object_store import object_store
from support.serving.process import free_ports

PREPARE = CHARTS / "postgresql" / "files" / "prepare.sh"
HBA = CHARTS / "postgresql" / "files" / "pg_hba.conf"


@dataclass(frozen=True, slots=True, kw_only=True)
class Claim:
    """The volumes that the PostgreSQL Pod mounts."""

    folder: Path

    def secret(self, name: str, password: str) -> None:
        """A Secret with a password."""
        path = self.folder / name / "password"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(password)

    def run(self, *command: str, first: str = "") -> "subprocess.Popen[str]":
        """Run a process as the Pod's user, with `first` prepended to PATH."""
        user = pwd.getpwnam(UNPRIVILEGED) if os.geteuid() == 0 else None
        return subprocess.Popen(
            command,
            cwd=self.folder,
            env={
                "PATH": f"{first}{programs()}:{os.environ['PATH']}",
                "PGDATA": str(self.folder / "data"),
                "SLUICE_SECRETS": str(self.folder),
                "SLUICE_SOCKET": str(self.folder / "socket"),
            },
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            user=user.pw_uid if user else None,
            group=user.pw_gid if user else None,
        )

    def prepare(self, *databases: str, first: str = "") -> None:
        """Run the init container."""
        process = self.run("sh", str(self.folder / "prepare.sh"), *databases, first=first)
        said, _ = process.communicate(timeout=120)
        assert process.returncode == 0, said


@pytest.fixture
def claim() -> Iterator[Claim]:
    """A directory that the unprivileged user can access, unlike pytest's directories."""
    folder = Path(tempfile.mkdtemp(prefix="sluice-claim-"))
    shutil.copy(PREPARE, folder)
    shutil.copy(HBA, folder)
    (folder / "socket").mkdir()
    claim = Claim(folder=folder)
    claim.secret("administrator", "first")
    claim.secret("owners/ledger", "it's a $secret")
    claim.secret("owners/mlflow", "other")
    if os.geteuid() == 0:
        user = pwd.getpwnam(UNPRIVILEGED)
        for path in (folder, *folder.rglob("*")):
            os.chown(path, user.pw_uid, user.pw_gid)
    yield claim
    shutil.rmtree(folder)


@pytest.fixture
def served(claim: Claim) -> Iterator[int]:
    """The server as the chart starts it, on a loopback port."""
    claim.prepare("ledger", "mlflow")
    claim.prepare("ledger", "mlflow")  # a second start of the Pod
    (port,) = free_ports(1)
    server = claim.run(
        "postgres",
        *("-c", f"port={port}", "-c", "listen_addresses=127.0.0.1"),
        *("-c", f"hba_file={claim.folder / 'pg_hba.conf'}"),
        *("-c", f"unix_socket_directories={claim.folder / 'socket'}"),
    )
    yield port
    server.terminate()
    server.wait(timeout=60)


def logged_in(port: int, user: str, password: str) -> str:
    """Log in and return the name of the database, which is named after its owner."""
    with psycopg.connect(
        host="127.0.0.1", port=port, user=user, dbname=user, password=password
    ) as connection:
        row = connection.execute("SELECT current_database()").fetchone()
        assert row is not None
        connection.execute("CREATE TABLE own (one integer)")
    return str(row[0])


def refused(port: int, user: str, database: str, password: str) -> bool:
    try:
        psycopg.connect(
            host="127.0.0.1", port=port, user=user, dbname=database, password=password
        ).close()
    except psycopg.OperationalError as error:
        return "could not connect" not in str(error) and "refused" not in str(error)
    return False


def test_each_owner_opens_its_own_database_with_its_own_password(served: int) -> None:
    def opened() -> str:
        try:
            return logged_in(served, "ledger", "it's a $secret")
        except psycopg.OperationalError as error:
            raise AssertionError(str(error)) from error

    assert eventually(opened, within=60, every=0.2) == "ledger"
    assert logged_in(served, "mlflow", "other") == "mlflow"
    assert refused(served, "ledger", "ledger", "other")
    assert refused(served, "mlflow", "ledger", "other")
    assert refused(served, "postgres", "postgres", "")


SPY = """#!/bin/sh
printf '%s\\n' "$0 $*" >>"$SLUICE_SECRETS/arguments"
exec "{program}" "$@"
"""


def test_no_program_gets_a_password_as_an_argument(claim: Claim) -> None:
    names = ("initdb", "pg_ctl", "psql")
    for name in names:
        path = claim.folder / "spies" / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(SPY.format(program=programs() / name))
        path.chmod(0o755)
    claim.secret("owners/mlflow", "not 'for' \\ $others")
    claim.prepare("ledger", "mlflow", first=f"{claim.folder}/spies:")
    arguments = (claim.folder / "arguments").read_text()
    assert all(f"spies/{name} " in arguments for name in names)
    for path in claim.folder.rglob("password"):
        assert path.read_text() not in arguments


def test_a_changed_password_takes_effect_at_the_next_start(claim: Claim) -> None:
    claim.prepare("ledger")
    claim.secret("owners/ledger", "changed")
    claim.prepare("ledger", "mlflow")
    said, _ = claim.run("sh", "-c", "pg_controldata | grep 'cluster state'").communicate(timeout=60)
    assert "shut down" in said


def test_buckets_are_created_once_and_not_changed_afterwards(tmp_path: Path) -> None:
    with object_store(tmp_path) as store:
        kept = store.put("mlflow", "model.pkl", b"model")
        said = [buckets(store.environment, "mlflow", "mlpipeline") for _ in range(2)]
        assert said[0].splitlines() == ["mlflow: already exists", "mlpipeline: created"]
        assert said[1].splitlines() == ["mlflow: already exists", "mlpipeline: already exists"]
        assert (store.root / kept.removeprefix("s3://")).read_bytes() == b"model"


def buckets(environment, *names: str) -> str:
    done = subprocess.run(
        [sys.executable, str(CHARTS / "object-store" / "files" / "buckets.py"), *names],
        env={**os.environ, **environment, "S3_ENDPOINT": environment["AWS_ENDPOINT_URL"]},
        capture_output=True,
        text=True,
        check=False,
        timeout=60,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


def users(folder: Path, access_key: str, secret_key: str) -> "subprocess.CompletedProcess[str]":
    script = CHARTS / "object-store" / "files" / "users.sh"
    keys = {"AWS_ACCESS_KEY_ID": access_key, "AWS_SECRET_ACCESS_KEY": secret_key}
    return subprocess.run(
        ["sh", str(script), str(folder / "users")],
        env=os.environ | keys,
        capture_output=True,
        text=True,
        check=False,
        timeout=60,
    )


@pytest.mark.parametrize(
    ("name", "word"),
    [
        ("name", "word"),
        ('quo"te', "back\\slash \\u0041 \\"),
        ("$(id) `id` %s &", "${HOME} 'one' \"two\" %d & {[,]}"),
        ("schlüssel", "line\nbreak\ttab\x01 and a last one\n"),
    ],
)
def test_the_stores_administrator_has_the_keys_of_the_secret(
    tmp_path: Path, name: str, word: str
) -> None:
    done = users(tmp_path, name, word)
    assert (done.returncode, done.stderr) == (0, "")
    (user,) = json.loads((tmp_path / "users").read_text())["identities"]
    assert user["credentials"] == [{"accessKey": name, "secretKey": word}]
    assert (tmp_path / "users").stat().st_mode & 0o077 == 0


@pytest.mark.parametrize(
    ("name", "word", "told"),
    [
        ("", "word", "AWS_ACCESS_KEY_ID is empty"),
        ("name", "", "AWS_SECRET_ACCESS_KEY is empty"),
        ("name\n", "word", "AWS_ACCESS_KEY_ID contains a line break"),
    ],
)
def test_keys_that_no_client_could_use_are_rejected_and_named(
    tmp_path: Path, name: str, word: str, told: str
) -> None:
    done = users(tmp_path, name, word)
    assert done.returncode == 1
    assert told in done.stderr
    assert not (tmp_path / "users").exists()
