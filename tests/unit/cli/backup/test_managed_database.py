"""Backups, test restores and restores of a database that also has its provider's objects."""

import json
import os
import shutil
from dataclasses import replace
from hashlib import sha256

import psycopg
import pytest
from sluice.services.backup.manifest import dump_manifest, parse_manifest
from support.cli.backup_site import (
    OWNER,
    Site,
    create_database,
    database_server,
    new_site,
    write_answers,
)
from support.cli.command_line import sluice
from support.cli.printed import assert_code, find_line
from support.ledger.outcomes import arm_outcomes

pytestmark = pytest.mark.integration

ONLY_LEDGER = ("--skip", "kubernetes", "--skip", "mlflow", "--skip", "buckets")
PROVIDER = f"""
CREATE SCHEMA "Sealed vault"; CREATE TABLE "Sealed vault".keys AS SELECT 1 AS key;
CREATE SCHEMA watch; GRANT USAGE ON SCHEMA watch TO public;
CREATE TABLE watch.pulse (id serial PRIMARY KEY); INSERT INTO watch.pulse DEFAULT VALUES;
GRANT SELECT ON watch.pulse TO public;
CREATE TABLE public.jobs (name text); GRANT SELECT ON public.jobs TO public;
ALTER TABLE public.jobs ENABLE ROW LEVEL SECURITY;
CREATE FUNCTION watch.on_ddl() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN END';
CREATE EVENT TRIGGER audit ON ddl_command_end EXECUTE FUNCTION watch.on_ddl();
CREATE SCHEMA {OWNER} AUTHORIZATION {OWNER};
"""
"""The objects that the provider creates in every new database."""
ADDED = f"""
CREATE EXTENSION pg_buffercache; CREATE VIEW public.cache AS SELECT * FROM pg_buffercache;
CREATE EXTENSION pg_trgm;
CREATE INDEX similar_ids ON {OWNER}.label USING gin (request_id gin_trgm_ops);
CREATE PUBLICATION labels FOR TABLE {OWNER}.erased;
CREATE FUNCTION watch.on_row() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER audit AFTER INSERT ON {OWNER}.erased EXECUTE FUNCTION watch.on_row();
CREATE SCHEMA "my reports"; CREATE TABLE "my reports"."by day" AS SELECT 7 AS errors;
ALTER SCHEMA "my reports" OWNER TO {OWNER}; ALTER TABLE "my reports"."by day" OWNER TO {OWNER};
"""
"""The objects that an administrator added to the old database."""


def administer(site: Site, statements: str) -> None:
    with psycopg.connect(site.server.dsn(site.ledger), autocommit=True) as connection:
        connection.execute(statements)


def read(site: Site, query: str) -> object:
    with site.connect(site.ledger) as connection:
        return connection.execute(query).fetchone()[0]


def backup(site: Site, *words, **variables):
    return sluice(site.store.root, "backup", *words, **site.environment | variables)


def create(site: Site, location, *words):
    return backup(site, "create", location, *site.options, *ONLY_LEDGER, *words)


def restore(site: Site, location):
    return backup(site, "restore", location, "latest", *site.options, *ONLY_LEDGER)


def copy_site(site: Site, template: str) -> Site:
    return replace(site, ledger=create_database(site.server, template))


def rewrite_dump(location, **changes) -> None:
    (path,) = location.glob("*/manifest.json")
    manifest = parse_manifest(path.parent.name, path.read_bytes())
    files = (manifest.files[0].model_copy(update=changes),)
    path.write_bytes(dump_manifest(manifest.model_copy(update={"files": files})))


def list_backups(site: Site, location) -> list[dict]:
    return json.loads(backup(site, "list", location, "-o", "json").stdout)


@pytest.fixture(scope="module")
def installed(tmp_path_factory):
    """A new managed database, after the ledger's first start."""
    with database_server() as server, new_site(server, tmp_path_factory.mktemp("site")) as site:
        administer(site, PROVIDER)
        with site.open_ledger():
            pass
        yield site


@pytest.fixture(scope="module")
def made(installed, tmp_path_factory):
    source, location = copy_site(installed, installed.ledger), tmp_path_factory.mktemp("backups")
    with source.open_ledger() as ledger:
        write_answers(ledger, range(50))
    administer(source, ADDED)
    done = create(source, location, "--verify", "restore", "-o", "json")
    assert done.returncode == 0, done.stderr
    return location, json.loads(done.stdout)


@pytest.fixture
def saved(made, tmp_path):
    return shutil.copytree(made[0], tmp_path / "backups")


def test_a_new_backup_is_restored_and_names_the_tables_that_it_could_not_read(installed, made):
    location, created = made
    (dump,) = created["files"]
    assert dump["excluded"] == ["Sealed vault.keys", "public.jobs"]
    assert (dump["rows"][f"{OWNER}.prediction"], dump["rows"]["my reports.by day"]) == (50, 1)
    (listed,) = list_backups(installed, location)
    assert listed["verification"] == created["verification"]
    assert (listed["verification"]["method"], listed["verification"]["passed"]) == ("restore", True)
    rows = sum(dump["rows"].values())
    assert listed["verification"]["databases"] == [
        {"name": "ledger.dump", "tables": len(dump["rows"]), "rows": rows, "rows_compared": True}
    ]


def test_the_owner_restores_its_data_and_is_warned_about_the_rest(installed, saved):
    target = copy_site(installed, installed.ledger)
    administer(target, f"CREATE VIEW watch.recent AS SELECT * FROM {OWNER}.erased")
    administer(target, "INSERT INTO watch.pulse DEFAULT VALUES")
    done = restore(target, saved)
    assert done.returncode == 0, done.stderr
    with target.open_ledger() as ledger:
        assert arm_outcomes(ledger, "churn", "churn-a", 0).total == 50
    assert read(target, 'SELECT errors FROM "my reports"."by day"') == 7
    assert read(target, "SELECT count(*) FROM watch.pulse") == 2
    assert read(target, "SELECT count(*) FROM pg_indexes WHERE indexname = 'similar_ids'") == 1
    assert read(target, "SELECT count(*) FROM pg_publication_tables") == 1
    for name in ("watch.pulse", '"pg_buffercache"', "watch.on_row", "view watch.recent"):
        find_line(done.stderr, "ledger.dump", name)


def test_a_restore_that_the_service_would_not_see_is_refused(installed, saved):
    target = copy_site(installed, "template1")
    administer(target, f"ALTER DATABASE {target.ledger} SET search_path = public")
    assert_code(restore(target, saved).stderr, "SearchPathMismatch", f'search_path = "{OWNER}"')
    assert read(target, f"SELECT to_regnamespace('{OWNER}')") is None


def test_service_tables_that_the_role_cannot_read_or_replace_are_errors(installed, saved):
    site = copy_site(installed, installed.ledger)
    administer(site, f"ALTER TABLE {OWNER}.erased OWNER TO CURRENT_USER")
    assert_code(restore(site, saved).stderr, "NotDatabaseOwner", "erased")
    administer(site, f"REVOKE SELECT ON {OWNER}.review FROM {OWNER}")
    assert_code(create(site, saved).stderr, "TableNotReadable", "review")


def test_missing_rows_fail_the_verification_until_a_test_restore_passes(installed, made, saved):
    rewrite_dump(saved, rows=made[1]["files"][0]["rows"] | {f"{OWNER}.label": 51})
    assert_code(backup(installed, "verify", saved).stderr, "RowCountMismatch", "label", 50, 51)
    assert backup(installed, "verify", saved, "--method", "checksum").returncode == 0
    listed = backup(installed, "list", saved, "--max-age", "1")
    assert listed.stdout.split()[-1] == "failed"
    assert_code(listed.stderr, "NoRecentBackup", made[1]["name"])
    assert_code(restore(installed, saved).stderr, "BackupFailedVerification", made[1]["name"])


def test_a_dump_with_a_matching_checksum_that_cannot_be_restored_is_damaged(installed, saved):
    (dump,) = saved.glob("*/ledger.dump")
    os.truncate(dump, dump.stat().st_size - 200)
    rewrite_dump(saved, size=dump.stat().st_size, sha256=sha256(dump.read_bytes()).hexdigest())
    assert_code(backup(installed, "verify", saved).stderr, "TestRestoreFailed", "ledger.dump")


@pytest.mark.parametrize(
    ("change", "code"),
    [
        ({"postgresql": 99}, "ServerProgramsNotFound"),
        ({"database_bytes": 10**18}, "TooLittleSpace"),
    ],
)
def test_without_a_test_restore_only_checksums_are_claimed(installed, saved, change, code):
    rewrite_dump(saved, **change)
    done = backup(installed, "verify", saved, "-o", "json")
    verification = json.loads(done.stdout)["verification"]
    assert (verification["method"], verification["databases"]) == ("checksum", [])
    assert verification["problem"] in done.stderr
    assert_code(backup(installed, "verify", saved, "--method", "restore").stderr, code)
