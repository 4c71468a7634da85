"""Data that is cached under a digest is the data that was hashed."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from sluice_components.errors import SourceError
from sluice_components.ingest.fingerprint import content_digests, fingerprint_plain
from sluice_components.ingest.open_source import watch_files
from sluice_components.ingest.snapshot import keep_note, keep_snapshots, read_note
from sluice_components.ingest.stage import ingest_plain
from sluice_components.project.source import Source
from support.data.tables import csv_file
from support.messages import raises

FILES = ["trees.csv", "kinds.csv"]


@pytest.fixture
def folder(tmp_path):
    csv_file(tmp_path, "trees.csv", "kind,girth", "oak,3")
    csv_file(tmp_path, "kinds.csv", "kind,age", "oak,300")
    return tmp_path


def count_rows(folder, content=""):
    joins = [{"source": {"path": "kinds.csv"}, "on": ["kind"], "columns": ["age"]}]
    schema = [{"name": "girth", "type": "integer"}, {"name": "age", "type": "integer"}]
    raw = str(folder / "raw")
    return ingest_plain(str(folder), {"path": "trees.csv"}, joins, schema, raw, content)["rows"]


def change(file):
    file.write_text(file.read_text().replace("3", "4"))


@pytest.mark.parametrize("name", FILES)
def test_a_file_that_changes_after_the_fingerprint_step_is_refused(folder, name):
    content = fingerprint_plain(str(folder), FILES)
    assert count_rows(folder, content) == 1
    change(folder / name)
    with raises(SourceError, "SourceChanged", f"{name}: "):
        count_rows(folder, content)


@pytest.mark.parametrize("name", FILES)
def test_a_file_that_changes_during_a_local_run_is_left_to_the_next_one(folder, name):
    with keep_snapshots():
        content_digests(folder, FILES)
        change(folder / name)
        with raises(SourceError, "SourceChanged", f"{name}: "):
            count_rows(folder)
    assert count_rows(folder) == 1


def test_files_that_were_missing_during_the_fingerprint_step_are_read(folder):
    assert count_rows(folder, fingerprint_plain(str(folder / "away"), FILES)) == 1


def test_a_file_added_while_its_folder_is_read_is_reported(folder):
    with (
        raises(SourceError, "SourceChanged", "woods.csv: "),
        watch_files(folder, Source(path="*.csv")),
    ):
        csv_file(folder, "woods.csv", "kind,girth", "elm,2")


def test_threads_do_not_share_snapshots():
    with keep_snapshots(), ThreadPoolExecutor(1) as pool:
        keep_note("source", "ours")
        assert pool.submit(keep_snapshots()(read_note), "source").result() == ""
        assert read_note("source") == "ours"
