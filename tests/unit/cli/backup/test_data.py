"""`sluice backup` with real PostgreSQL, MLflow and S3. tests/apiserver covers the cluster."""

import hashlib
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import threading
import tracemalloc
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path

import duckdb
import pytest
from mlflow import MlflowClient
from sluice import Client, SluiceError
from sluice.services.backup.buckets import BucketStore
from sluice.services.backup.catalog import open_backup
from sluice.services.backup.manifest import dump_manifest, parse_manifest
from sluice.services.backup.repository import open_repository
from sluice.services.backup.s3 import Bucket
from sluice.services.backup.tasks import create_backup, restore_backup
from sluice_ledger.archive.policy import ArchivePolicy
from sluice_ledger.audit import AuditKind, AuditQuery, list_entries
from sluice_ledger.audit.log_file import export_pages
from sluice_ledger.audit.verify import verify_log
from sluice_ledger.postgres.store import PostgresLedger
from sluice_ledger.queries import RequestQuery
from sluice_ledger.served_rows import digest_entity
from support.cli.backup_site import (
    BUCKET,
    PASSWORD,
    Site,
    connect_store,
    create_database,
    database_server,
    new_site,
    store_variables,
    write_answers,
)
from support.cli.command_line import sluice
from support.cli.printed import assert_code, assert_error, assert_line, find_numbers
from support.eventually import eventually
from support.ledger.audit import SECRET, build_event, list_ids
from support.ledger.inputs import POLICY, record_inputs
from support.ledger.outcomes import arm_outcomes
from support.ledger.rows import answered, served
from support.messages import assert_message

pytestmark = pytest.mark.integration

NO_CLUSTER = ("--skip", "kubernetes")
ONLY_BUCKETS = (*NO_CLUSTER, "--skip", "ledger", "--skip", "mlflow")
PACKAGE = "artifacts/1/model/model.pkl"
BACKUP_NAME = r"\d{8}-\d{6}-\d{3}"
VOLATILE = (
    BACKUP_NAME,
    r"(?<=@)[\w.:<>/]+|127\.0\.0\.1[\w:<>/]*",
    r"\b(?!99\b)\d+(\.\d+)*(-(dev|rc)\d+)?\b",
)
"""Masks for backup names, database addresses, sizes and versions."""
ODD_KEY = f"raw/März 100% +{'x' * 150}.csv"


@pytest.fixture(scope="module")
def server():
    with database_server() as found:
        yield found


@pytest.fixture(scope="module")
def installed(server, tmp_path_factory):
    """The tables that the ledger and MLflow create on their first start."""
    with new_site(server, tmp_path_factory.mktemp("installed")) as site:
        with site.open_ledger() as ledger:
            ledger.maintain_partitions(30)
        client = connect_mlflow(site)
        client.search_registered_models()
        client._tracking_client.store.engine.dispose()
        client._get_registry_client().store.engine.dispose()
        yield site


@pytest.fixture(scope="module")
def source(server, installed, tmp_path_factory):
    with new_site(server, tmp_path_factory.mktemp("source"), installed) as site:
        with site.open_ledger() as ledger:
            write_answers(ledger, range(3000))
            ledger.append_served([served("r1", keys=["7"])])
            ledger.append_audit(map(build_event, range(3)))
            ledger.sign_checkpoint([SECRET])
        client = connect_mlflow(site)
        client.create_registered_model("churn")
        client.create_model_version("churn", site.store.put(BUCKET, PACKAGE, b"a model"))
        client.set_registered_model_alias("churn", "champion", "1")
        site.store.put(BUCKET, "empty", b"")
        described = {"ContentType": "text/csv", "Metadata": {"owner": "jo"}}
        connect_store(site.store).put_object(Bucket=BUCKET, Key=ODD_KEY, Body=b"a,b", **described)
        yield site


@pytest.fixture(scope="module")
def made(source, tmp_path_factory) -> Path:
    """A folder with one backup of the source."""
    folder = tmp_path_factory.mktemp("backups")
    done = create(source, folder)
    assert done.returncode == 0, done.stderr
    return folder


@pytest.fixture
def saved(made, tmp_path) -> Path:
    """The folder of a copy of that backup."""
    return next(shutil.copytree(made, tmp_path / "backups").iterdir())


@pytest.fixture
def target(server, installed, tmp_path):
    with new_site(server, tmp_path / "target", installed) as site:
        yield site


@pytest.fixture(scope="module")
def untouched(server, installed, tmp_path_factory):
    """A new installation for restores that must change nothing."""
    with new_site(server, tmp_path_factory.mktemp("untouched"), installed) as site:
        yield site


def connect_mlflow(site: Site) -> MlflowClient:
    return MlflowClient(site.service_url(site.mlflow), site.service_url(site.mlflow))


def backup(site: Site, *words, **variables):
    return sluice(site.store.root, "backup", *words, **site.environment | variables)


def create(site: Site, location, *words, **variables):
    options = (*site.options, "--bucket", BUCKET, *NO_CLUSTER, *words)
    return backup(site, "create", location, *options, **variables)


def restore(site: Site, location, *words, name="latest", **variables):
    return backup(site, "restore", location, name, *site.options, *NO_CLUSTER, *words, **variables)


def refused(site: Site, location, *words, **options) -> str:
    """Return the error output of a restore that must fail and change nothing."""
    before = site.read_all()
    done = restore(site, location, *words, **options)
    assert done.returncode == 1, done.stdout
    assert site.read_all() == before
    return done.stderr


def rewrite_manifest(folder: Path, file: str = "", **changes) -> None:
    """Rewrite the manifest as another program would have written it."""
    path = folder / "manifest.json"
    manifest = parse_manifest(folder.name, path.read_bytes())
    if file:
        files = (f.model_copy(update=changes if f.name == file else {}) for f in manifest.files)
        changes = {"files": tuple(files)}
    path.write_bytes(dump_manifest(manifest.model_copy(update=changes)))


def flip_a_bit(path: Path) -> None:
    content = bytearray(path.read_bytes())
    content[len(content) // 2] ^= 1
    path.write_bytes(content)


def is_waiting_for_a_lock(site: Site) -> bool:
    with site.connect(site.ledger) as connection:
        return bool(connection.execute("SELECT 1 FROM pg_locks WHERE NOT granted").fetchone())


def test_services_that_run_during_a_restore_continue_with_all_data(source, made, target):
    registry = connect_mlflow(target)
    for _ in range(7):  # often enough for the driver to prepare the statement
        assert not registry.search_registered_models()
    with target.open_ledger() as ledger:
        assert not arm_outcomes(ledger.in_namespace("shop"), "churn", "churn-a", 0).total
        ledger.append_audit([build_event(9, kind=AuditKind.POLICY)])
        done = restore(target, made, "-o", "json")
        assert done.returncode == 0, done.stderr
        assert list_ids(ledger) == ["e0", "e1", "e2", "3", json.loads(done.stdout)["name"], "e9"]
        verdict = verify_log(export_pages(ledger), [ledger.get_checkpoint()])
        assert (verdict.problems, verdict.confirmed) == ((), 4)
        assert "Entry 4 records a restore" in verdict.warnings[0]
        assert target.read_all() == source.read_all()
        write_answers(ledger, range(2990, 3010))
        counted = arm_outcomes(ledger, "churn", "churn-a", 0)
        assert ledger.erase("7").served_rows == 1
    assert (counted.total, counted.wrong) == (3010, 301)
    assert [one.name for one in registry.search_registered_models()] == ["churn"]
    assert registry.get_model_version_by_alias("churn", "champion").source.endswith(PACKAGE)
    assert registry.create_experiment("next") == "1"
    head = connect_store(target.store).head_object(Bucket=BUCKET, Key=ODD_KEY)
    assert (head["ContentType"], *head["Metadata"].values()) == ("text/csv", "jo")
    names = [file["name"] for file in json.loads(done.stdout)["files"]]
    assert names == ["bucket-mlflow.tar", "ledger.dump", "mlflow.dump"]
    assert_code(refused(target, made), "LiveData")


@pytest.mark.load
def test_a_backup_under_load_is_a_consistent_snapshot(server, target, tmp_path):
    stop = threading.Event()

    def write() -> None:
        for start in range(0, 10**6, 10):
            write_answers(ledger, range(start, start + 10))
            if stop.is_set():
                return

    with target.open_ledger() as ledger, ThreadPoolExecutor() as pool:
        writing = pool.submit(write)
        eventually(ledger.last_arrival)
        done = create(target, tmp_path / "backups", "--skip", "mlflow")
        stop.set()
        writing.result()
        written = ledger.last_arrival()
    assert done.returncode == 0, done.stderr
    with new_site(server, tmp_path / "without-tables") as other:
        assert restore(other, tmp_path / "backups", "--skip", "mlflow").returncode == 0
        rows = other.read_rows(other.ledger)
        with other.open_ledger() as ledger:
            assert 0 < ledger.last_arrival() < written
            assert ledger.last_arrival() == len(rows["prediction"]) + len(rows["label"])
            assert arm_outcomes(ledger, "churn", "churn-a", 0).total == len(rows["label"])


@pytest.mark.parametrize(
    ("damage", "code", "names"),
    [
        (lambda at: (at / "manifest.json").unlink(), "BackupIncomplete", ["manifest.json"]),
        (lambda at: (at / "manifest.json").write_text("[]"), "InvalidManifest", ["manifest.json"]),
        (lambda at: (at / "mlflow.dump").unlink(), "BackupFileMissing", ["mlflow.dump"]),
        (lambda at: os.truncate(at / "ledger.dump", 99), "SizeMismatch", ["ledger.dump", " 99 "]),
        (lambda at: flip_a_bit(at / "bucket-mlflow.tar"), "ChecksumMismatch", ["mlflow.tar"]),
        (lambda at: rewrite_manifest(at, version="99.0"), "BackupTooNew", ["99.0"]),
        (lambda at: rewrite_manifest(at, format=2), "BackupTooNew", ["format 2"]),
    ],
)
def test_a_bad_backup_is_neither_verified_nor_restored(saved, untouched, damage, code, names):
    damage(saved)
    assert_error(refused(untouched, saved.parent, name=saved.name), code, *names, mask=VOLATILE)
    verified = backup(untouched, "verify", saved.parent, saved.name)
    assert verified.returncode == 1
    assert_code(verified.stderr, code, *names)


def test_a_manifest_with_a_missing_file_entry_is_damaged(saved, untouched):
    fields = json.loads((saved / "manifest.json").read_text())
    (saved / "manifest.json").write_text(json.dumps(fields | {"files": fields["files"][1:]}))
    assert_code(refused(untouched, saved.parent), "ChecksumMismatch", "manifest.json")


@pytest.mark.parametrize(
    ("file", "change", "cause"),
    [
        ("ledger.dump", {"postgresql": 99}, ("PostgresServerTooOld", "PostgreSQL 99")),
        ("ledger.dump", {"schema_version": "99"}, ("SchemaTooNew", " 99")),
        ("ledger.dump", {"relations": 10_500}, ("TooFewLocks", "max_locks_per_transaction", 200)),
        ("mlflow.dump", {"schema_version": "abc"}, ("SchemaMismatch", " abc")),
    ],
)
def test_a_dump_that_the_installation_cannot_use_is_refused(saved, untouched, file, change, cause):
    rewrite_manifest(saved, file, **change)
    assert_code(refused(untouched, saved.parent), *cause)


def test_live_data_in_any_part_blocks_the_whole_restore_unless_it_is_skipped(source, made, target):
    target.store.put(BUCKET, PACKAGE, b"a modem")
    assert_code(refused(target, made), "LiveData", PACKAGE)
    with target.open_ledger() as ledger:
        write_answers(ledger, range(1))
    assert_code(
        refused(target, made, "--skip", "buckets"), "LiveData", "prediction", "--skip ledger"
    )
    assert restore(target, made, "--skip", "buckets", "--skip", "ledger").returncode == 0
    assert target.read_rows(target.mlflow) == source.read_rows(source.mlflow)
    assert len(target.read_rows(target.ledger)["prediction"]) == 1


def test_a_restore_does_not_replace_an_audit_log_with_history(made, target):
    with target.open_ledger() as ledger:
        ledger.append_audit([build_event(9)])
        assert_code(refused(target, made), "LiveData", "audit_entry")
        assert list_ids(ledger) == ["e9"]


def test_a_restore_repeats_the_erasures_that_followed_its_backup(
    server, installed, target, tmp_path
):
    only_ledger, location = ("--skip", "mlflow", "--skip", "buckets"), tmp_path / "backups"
    with new_site(server, tmp_path / "lost", installed) as lost, lost.open_ledger() as ledger:
        ledger.append_predictions(answered(f"of-{one}", subject=one) for one in ("ann", "bob"))
        subjects = [[None, digest_entity("ann"), digest_entity("bob")]]
        record_inputs(
            ledger, "churn", {"age": [1, 2, 3]}, ids=["of-ann", "a", "b"], subjects=subjects
        )
        assert create(lost, location, *only_ledger).returncode == 0
        (first,) = location.iterdir()
        ledger.erase_subjects(["ann"])
        assert create(lost, location, *only_ledger).returncode == 0
    with target.open_ledger() as ledger:
        ledger.set_recording("churn", POLICY)

    done = restore(target, location, *only_ledger, name=first.name)

    assert "1 subject erased again" in done.stdout, done.stderr
    with target.open_ledger() as ledger:
        ledger.append_predictions([answered("late", subject="ann")])
        rows = ledger.read_predictions("churn", 0).predictions
        assert [one.request_id for one in rows] == ["of-bob"]
        record_inputs(ledger, "churn", {"age": [4]}, ids=["c"])
        assert ledger.read_inputs("churn", 0).blocks[0].columns == {"age": [3, 4]}
        assert [one.kind for one in list_entries(ledger, AuditQuery())] == ["restore", "erasure"]


def test_a_restore_repeats_an_erasure_that_no_backup_has_followed(
    server, installed, target, tmp_path
):
    only_ledger, location = ("--skip", "mlflow", "--skip", "buckets"), tmp_path / "backups"
    with new_site(server, tmp_path / "lost", installed) as lost, lost.open_ledger() as ledger:
        ledger.append_predictions(answered(f"of-{one}", subject=one) for one in ("eva", "jan"))
        assert create(lost, location, *only_ledger).returncode == 0
        ledger.erase_subjects(["eva"])
        assert backup(lost, "copy-erasures", location, *lost.options[:2]).returncode == 0

    assert "1 subject erased again" in restore(target, location, *only_ledger).stdout
    with target.open_ledger() as ledger:
        rows = ledger.read_predictions("churn", 0).predictions
    assert [one.request_id for one in rows] == ["of-jan"]


def test_a_restore_has_each_archived_prediction_once_and_repeats_erasures(
    server, installed, target, tmp_path, monkeypatch
):
    def open_ledger(site):
        for name, value in {**site.store.environment, "AWS_EC2_METADATA_DISABLED": "true"}.items():
            monkeypatch.setenv(name, value)
        policy = ArchivePolicy(location=f"s3://{BUCKET}/predictions", sample_rate=0.1)
        return PostgresLedger(site.service_url(site.ledger), archive=policy)

    names, location = [f"user-{one}" for one in range(400)], tmp_path / "backups"
    rows = [answered(one, subject=one) for one in names]
    with new_site(server, tmp_path / "lost", installed) as lost, open_ledger(lost) as ledger:
        ledger.append_predictions(rows[:200])
        ledger.flush_archive()
        ledger.append_predictions(rows[200:])  # these still wait in the database
        assert create(lost, location, "--skip", "mlflow").returncode == 0
        (first,) = location.iterdir()
        ledger.erase_subjects([names[0], names[-1]])
        assert create(lost, location, "--skip", "mlflow").returncode == 0

    done = restore(target, location, "--skip", "mlflow", name=first.name)

    assert done.returncode == 0, done.stderr
    with open_ledger(target) as ledger:
        ledger.flush_archive()
        assert ledger.query(RequestQuery(deployment="churn", request=names[1])).parts
        status = ledger.read_archive()
    files = duckdb.sql(f"SELECT request_id FROM '{target.store.root}/*/predictions/*/*.parquet'")
    assert sorted(one for (one,) in files.fetchall()) == sorted(names[1:-1])
    assert (status.archived, status.waiting, status.problem) == (398, 0, "")


def test_rows_that_arrive_after_the_check_are_not_dropped(made, target):
    with target.connect(target.ledger) as writer, ThreadPoolExecutor() as pool:
        writer.execute("BEGIN; INSERT INTO erased VALUES ('x', '2026-01-01')")
        pool.submit(
            lambda: eventually(lambda: is_waiting_for_a_lock(target)) and writer.execute("COMMIT")
        )
        done = restore(target, made, "--skip", "mlflow")
    assert_code(done.stderr, "ProgramFailed", " erased")
    seeded = {"arrival", "audit_head", "ledger_version", "request_index"}
    assert target.read_rows(target.ledger).keys() == {"erased", *seeded}


def test_a_restore_that_was_killed_is_completed_by_the_next(source, made, target, tmp_path):
    words = ("backup", "restore", made, "latest", *target.options, *NO_CLUSTER)
    with target.connect(target.mlflow) as reader:
        reader.execute("BEGIN; SELECT FROM experiments")
        first = subprocess.Popen(
            [Path(sys.executable).with_name("sluice"), *words],
            env=os.environ | target.environment,
            process_group=0,
        )
        try:
            eventually(lambda: is_waiting_for_a_lock(target), within=60)
        finally:
            os.killpg(first.pid, signal.SIGKILL)
            first.wait()
    assert "registered_models" not in target.read_rows(target.mlflow)
    assert_code(create(target, tmp_path / "of-half").stderr, "RestoreInProgress")
    swapped = ("--mlflow", target.url(target.ledger), "--skip", "ledger")
    assert_code(refused(target, made, *swapped), "WrongDatabase", "mlflow")
    (target.store.root / BUCKET / PACKAGE).unlink()
    done = restore(target, made)
    assert_message(
        done.stdout, "ledger.dump", mask=[r"(?m)^(?!ledger\.dump|bucket).*\n?", r"[\d.]+ \w*B\b"]
    )
    assert [1, 2] in [find_numbers(line) for line in done.stdout.splitlines()]
    with target.open_ledger() as ledger:
        assert len(list_ids(ledger, kinds=(AuditKind.RESTORE,))) == 1
    assert target.read_all() == source.read_all()


def test_an_interrupted_load_leaves_the_database_unchanged(saved, untouched):
    dump = saved / "ledger.dump"
    os.truncate(dump, dump.stat().st_size - 2000)
    digest = hashlib.sha256(dump.read_bytes()).hexdigest()
    rewrite_manifest(saved, "ledger.dump", size=dump.stat().st_size, sha256=digest)
    assert_code(refused(untouched, saved.parent, "--skip", "buckets"), "ProgramFailed")


@pytest.mark.parametrize(
    ("words", "variables", "cause"),
    [
        (
            (),
            {"SLUICE_BACKUP_LEDGER_PASSWORD": "wrong"},
            ("DatabaseFailure", "password authentication failed"),
        ),
        (
            (),
            {"SLUICE_STORE_SECRET_ACCESS_KEY": "wrong"},
            ("ObjectStoreRefused", "SLUICE_STORE_ACCESS_KEY_ID"),
        ),
        ((), {"PATH": ""}, ("ProgramNotFound", "pg_dump", "PATH")),
        (("--bucket", "absent"), {}, ("BucketNotFound", "/absent")),
        (("--ledger", ""), {}, ("MissingOption", "--ledger URL", "--skip ledger")),
        (
            ("--ledger", f"mysql://jo:{PASSWORD}@db/x"),
            {},
            ("InvalidDatabaseUrl", "--ledger", "postgresql://"),
        ),
        (
            ("--ledger", f"postgresql://jo:{PASSWORD}@127.0.0.1/x"),
            {},
            ("InvalidDatabaseUrl", "SLUICE_BACKUP_LEDGER_PASSWORD"),
        ),
    ],
)
def test_a_backup_that_fails_leaves_nothing_and_deletes_nothing(
    source, saved, words, variables, cause
):
    done = create(source, saved.parent, "--keep", "1", "--skip", "mlflow", *words, **variables)
    assert done.returncode == 1
    assert_code(done.stderr, *cause)
    assert PASSWORD not in done.stderr
    assert list(saved.parent.iterdir()) == [saved]


def test_the_tables_of_another_service_are_not_dropped(made, untouched):
    other = untouched.url(untouched.mlflow)
    assert_code(refused(untouched, made, "--ledger", other), "SharedDatabase")
    told = refused(untouched, made, "--ledger", other, "--skip", "mlflow")
    assert_code(told, "WrongDatabase", "--ledger")


def test_a_wrong_database_or_pg_dump_version_is_refused(server, source, tmp_path):
    other = source.url(create_database(server))
    assert_code(create(source, tmp_path, "--mlflow", other).stderr, "WrongDatabase", "--mlflow")
    (tmp_path / "pg_dump").write_text("#!/bin/sh\necho 'pg_dump (PostgreSQL) 14.9'\n")
    (tmp_path / "pg_dump").chmod(0o755)
    done = create(source, tmp_path, PATH=str(tmp_path))
    assert_code(done.stderr, "PostgresClientMismatch", "pg_dump", " 14")


@pytest.mark.parametrize("is_bucket", [False, True])
def test_old_and_abandoned_backups_expire_and_nothing_else(source, target, is_bucket):
    folder = target.store.root / "safe" / "prod"
    location = "s3://safe/prod" if is_bucket else folder
    variables = store_variables("SLUICE_BACKUP", target.store)
    running = f"{datetime.now(UTC):%Y%m%d}-000000-000"
    for name in ("20200101-000000-000", running, "notes"):
        target.store.put("safe", f"prod/{name}/ledger.dump", b"half")
    stale = backup(source, "list", location, "--max-age", "1", **variables)
    assert_error(stale.stderr, "NoRecentBackup", 1)
    options = (*ONLY_BUCKETS, "--keep", "2", "-o", "json")
    told = [json.loads(create(source, location, *options, **variables).stdout) for _ in range(3)]
    assert [one["deleted"] for one in told] == [["20200101-000000-000"], [], [told[0]["name"]]]
    listed = backup(source, "list", location, "--max-age", "1", "-o", "json", **variables)
    assert listed.returncode == 0
    assert [(one["name"], one["state"]) for one in json.loads(listed.stdout)] == [
        (running, "incomplete"),
        *((one["name"], "complete") for one in told[1:]),
    ]
    assert (folder / "notes" / "ledger.dump").exists()
    verified = backup(source, "verify", location, **variables)
    assert verified.returncode == 0
    assert_line(verified.stdout, told[2]["name"], mask=VOLATILE)


def test_a_partial_backup_neither_replaces_a_full_one_nor_restores_as_one(target, saved):
    done = create(target, saved.parent, *ONLY_BUCKETS, "--keep", "1")
    lacks = ("mlflow.dump", "ledger.dump", "bucket-mlflow.tar")
    assert_line(done.stderr, saved.name, *lacks, mask=[BACKUP_NAME])
    assert saved.exists()
    assert_code(refused(target, saved.parent), "PartNotInBackup", "--skip mlflow --skip ledger")


def test_a_backup_with_a_missing_file_is_damaged_but_its_other_parts_are_restored(target, saved):
    (saved / "mlflow.dump").unlink()
    listed = backup(target, "list", saved.parent, "--max-age", "1")
    assert (listed.returncode, "damaged" in listed.stdout) == (1, True)
    (saved.parent / "29990101-000000-000").mkdir()
    done = restore(target, saved.parent, "--skip", "mlflow")
    assert done.returncode == 0
    assert_line(done.stderr, "29990101-000000-000", saved.name, mask=[BACKUP_NAME])


def test_an_s3_url_with_one_slash_is_not_treated_as_a_folder(source):
    assert_error(
        create(source, "s3:/safe/prod").stderr, "InvalidBackupLocation", "s3://BUCKET/PATH"
    )


def test_backups_cannot_be_stored_in_a_bucket_that_is_backed_up(source):
    done = create(source, f"s3://{BUCKET}/b", **store_variables("SLUICE_BACKUP", source.store))
    assert_error(done.stderr, "InvalidBackupLocation", BUCKET)


@pytest.mark.load
def test_a_multipart_object_is_streamed_with_little_memory(target, monkeypatch):
    variables = target.environment | store_variables("SLUICE_BACKUP", target.store)
    variables |= {"SLUICE_BACKUP_PART_MIB": "12", "SLUICE_STORE_PART_MIB": "12"}
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    content = os.urandom((24 << 20) + 1)
    target.store.put(BUCKET, "large", content)
    for name in ("safe", "other"):
        (target.store.root / name).mkdir()
    repository, there, back = (
        open_repository("s3://safe"),
        BucketStore(BUCKET),
        BucketStore("other"),
    )
    tracemalloc.start()
    try:
        manifest = create_backup(repository, [there], lambda: datetime.now(UTC), print)
        restore_backup(open_backup(repository, "latest", print), [(manifest.files[0], back)])
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert (target.store.root / "other" / "large").read_bytes() == content
    assert peak < 12 << 20


def test_listings_are_paginated_and_interrupted_downloads_resume(target, monkeypatch):
    for name, value in target.environment.items():
        monkeypatch.setenv(name, value)
    for number in range(1001):
        target.store.put(BUCKET, f"many/{number}", b"")
    content = os.urandom(16 << 20)
    target.store.put(BUCKET, "large", content)
    bucket = Bucket(BUCKET, "SLUICE_STORE")
    assert len(set(bucket.list_keys("many/"))) == 1001
    with bucket.read("large") as download:
        first, broken = download.read(1000), download._body
        with socket.socket(fileno=os.dup(broken._raw_stream.fileno())) as connection:
            connection.shutdown(socket.SHUT_RDWR)
        assert first + download.read() == content
        assert download._body is not broken


def test_the_python_api_backs_up_verifies_and_restores(source, target, tmp_path, monkeypatch):
    def use(site: Site) -> dict[str, str]:
        for name, value in site.environment.items():
            monkeypatch.setenv(name, value)
        return {
            "ledger": site.url(site.ledger),
            "mlflow": site.url(site.mlflow),
            "skip": "kubernetes",
        }

    client, folder = Client(), tmp_path / "backups"
    created = client.backup(folder, buckets=BUCKET, keep=1, **use(source))
    assert (created.parts, created.verified) == (("mlflow", "ledger", "buckets"), None)
    verified = client.verify_backup(folder, method="checksum")
    assert verified.verified == "checksum"
    assert client.backups(folder) == [verified]
    with pytest.raises(SluiceError, match="`skip"):
        client.restore(folder, "latest", **use(source))
    restored = client.restore(folder, "latest", **use(target))
    assert restored.name in restored._repr_html_()
    assert target.read_all() == source.read_all()
