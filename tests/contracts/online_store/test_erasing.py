"""`sluice erase` and the fills after it, in each kind of store."""

import json
import sqlite3
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
import sluice as api
from sluice_features.online import open_store
from sluice_features.online.backend import FILL_PREFIX, STATUS
from sluice_features.online.sqlite import SqliteBackend
from support.cli.command_line import sluice
from support.eventually import eventually
from support.features.projects import write_project

ERASED, KEPT = "918273645", "546372819"


@pytest.fixture
def shop(tmp_path, monkeypatch):
    monkeypatch.chdir(folder := write_project(tmp_path / "shop"))
    (folder / ".sluice").mkdir(mode=0o700)
    with (folder / "payments.csv").open("a") as payments:
        payments.writelines(f"{one},2024-01-02T08:00:00,1\n" for one in (ERASED, KEPT))
    return folder


def erase(folder, subject=ERASED):
    done = sluice(folder, "erase", subject, "--key", "customer", "--yes", "-o", "json")
    receipt = json.loads(done.stdout)
    return receipt["status"], next(
        one for one in receipt["stores"] if one["name"] == "online store"
    )


def list_stored(store):
    return store.find_entities("customer", [ERASED, KEPT])


def fill_without_erased():
    with pytest.warns(api.SluiceWarning, match="left out 1"):
        api.Client().fill_features()


@pytest.mark.slow
def test_a_store_that_lost_its_data_is_filled_without_erased_subjects(
    shop, url, store, monkeypatch
):
    monkeypatch.setenv("SLUICE_FEATURE_STORE", url)
    api.Client().fill_features()
    assert "without leading zeros" in erase(shop, f"00{ERASED}")[1]["problem"]
    assert erase(shop)[0] == "Complete"

    for table in store.backend.list_tables(""):
        store.backend.drop(table)
    ledger = shop / ".sluice" / "ledger.db"
    intact = ledger.read_bytes()
    ledger.write_text("no database" * 20)
    assert "could bring back erased subjects" in sluice(shop, "features", "fill").stderr
    assert store.list_views() == []

    ledger.write_bytes(intact)
    fill_without_erased()
    assert list_stored(store) == {KEPT}
    ledger.write_text("no database" * 20)
    fill_without_erased()  # the store has its own erasures again
    assert list_stored(store) == {KEPT}


@pytest.mark.slow
def test_what_a_killed_fill_has_written_is_reported_and_then_deleted(shop, url, store, monkeypatch):
    monkeypatch.setenv("SLUICE_FEATURE_STORE", url)
    api.Client().fill_features()
    view = next(one for one in store.list_views() if one.spec.name == "spending")
    staged = f"{FILL_PREFIX}{view.spec.digest}:killed"
    store.backend.put(staged, [STATUS, ERASED.encode()], [view.pack(), b"values"])
    assert "unfinished fill" in erase(shop)[1]["problem"]

    store.backend.put(staged, [STATUS], [view.model_copy(update={"written_at": 1}).pack()])
    assert (erase(shop)[0], store.backend.count(staged)) == ("Complete", 0)


@pytest.mark.integration
def test_the_files_of_valkey_have_no_trace_of_an_erased_subject(shop, valkey, monkeypatch, request):
    def configure(*settings):
        valkey.call("CONFIG", "SET", *settings)

    def find_traces():
        files = [one for one in valkey.folder.rglob("*") if one.suffix in {".rdb", ".aof"}]
        content = b"".join(one.read_bytes() for one in files)
        # a snapshot stores a number in binary
        forms = {one: (one.encode(), int(one).to_bytes(4, "little")) for one in (ERASED, KEPT)}
        return {one for one, own in forms.items() if any(form in content for form in own)}

    request.addfinalizer(lambda: configure("appendonly", "no", "save", ""))
    request.addfinalizer(lambda: valkey.call("ACL", "SETUSER", "default", "+@all"))
    configure("rdbcompression", "no", "appendonly", "yes", "save", "3600 1")
    eventually(lambda: not valkey.call("INFO")["aof_rewrite_in_progress"])
    monkeypatch.setenv("SLUICE_FEATURE_STORE", valkey.url)
    api.Client().fill_features()
    valkey.call("SAVE")

    valkey.call("ACL", "SETUSER", "default", "-bgrewriteaof")
    status, part = erase(shop)
    assert (status, part["counts"], find_traces()) == ("Partial", {"entities": 1}, {ERASED, KEPT})
    assert "BGREWRITEAOF" in part["gaps"][0]

    valkey.call("ACL", "SETUSER", "default", "+@all")
    assert erase(shop)[0] == "Complete"
    eventually(lambda: len(list(valkey.folder.rglob("*.base.rdb"))) == 1)
    eventually(lambda: len(list(valkey.folder.rglob("*.incr.aof"))) == 1)
    assert find_traces() == {KEPT}


def test_a_purge_removes_the_copies_of_keys_that_sqlite_has_moved_between_pages(tmp_path):
    keys = [b"7777%04d7777" % (number * 7919 % 1000) for number in range(1000)]
    with open_store(f"sqlite:///{tmp_path}/features.db") as store:
        store.backend.put("table", keys, [b"v"] * len(keys))
        store.backend.delete("table", keys[::2])
        store.backend.purge()
        content = b"".join(one.read_bytes() for one in tmp_path.iterdir())
    assert [one for one in keys if one in content] == keys[1::2]


def test_an_erasure_that_waits_for_a_reader_of_the_file_does_not_block_writers(tmp_path):
    file, seconds = tmp_path / "features.db", []
    with (
        closing(SqliteBackend(file, 10)) as eraser,
        closing(SqliteBackend(file, 10)) as writer,
        ThreadPoolExecutor() as pool,
    ):
        eraser.put("table", [b"erased"], [b"v"])

        def write():
            began = time.monotonic()
            writer.put("table", [b"%d" % len(seconds)], [b"v"])
            seconds.append(time.monotonic() - began)
            return len(seconds) == 10

        with closing(sqlite3.connect(file)) as reader:
            reader.executescript("BEGIN; SELECT * FROM entries")
            erasing = pool.submit(lambda: (eraser.delete("table", [b"erased"]), eraser.purge()))
            eventually(write, within=60)
        erasing.result()

    assert max(seconds) < 5
