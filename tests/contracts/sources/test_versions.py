"""Versions of Delta, Iceberg and DVC sources, and what happens if one cannot be read."""

import json
import shutil
import sys

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from deltalake import DeltaTable, write_deltalake
from pydantic import ValidationError
from pyiceberg.manifest import DataFile, DataFileContent, FileFormat
from pyiceberg.typedef import Record
from sluice_components.draft.infer import infer_project
from sluice_components.errors import SourceError, StoreUnavailableError
from sluice_components.ingest.open_source import open_source, read_source
from sluice_components.ingest.snapshot import keep_snapshots
from sluice_components.project.config import as_parameter
from sluice_components.project.source import Source
from support.data import lakes
from support.data.dvc import run_git, write_dvc
from support.messages import raises

FIRST = pa.table({"id": [1, 2, 3], "shop": ["a b/%é", "north", None]})
SECOND = pa.table({"id": [4], "shop": ["north"]})
VARYING = [r"\d{15,19}", r"[0-9a-f]{8}-[0-9a-f-]{27}"]


def read(base, column="id", **keys):
    cells = read_source(base, Source(**{"path": "t", **keys}), [column]).table[column]
    return cells.sort().to_pylist()


@pytest.fixture
def delta(tmp_path):
    lakes.write_delta(tmp_path, FIRST)
    lakes.write_delta(tmp_path, SECOND)
    return DeltaTable(tmp_path / "t")


@pytest.fixture
def iceberg(tmp_path):
    lakes.write_iceberg(tmp_path, FIRST)
    with lakes.open_catalog(tmp_path) as catalog:
        yield catalog.load_table("shop.t")


def test_source_without_new_keys_is_serialized_as_before():
    assert Source(path="t.csv").location == "t.csv"
    assert as_parameter(Source(path="t.csv")).keys() == {"path", "missing"}


@pytest.mark.parametrize(
    ("keys", "cause"),
    [
        ({"kind": "delta", "query": "t"}, "`query` does not apply to `kind: delta`"),
        ({"kind": "files", "version": 1}, "`version` does not apply to `kind: files`"),
        ({"catalog": "lake", "repo": "a"}, "`repo` does not apply to `kind: iceberg`"),
        ({"catalog": {"token": "abc"}}, "token contains a secret"),
        ({"catalog": {"uri": "postgresql://a:b@c/d"}}, "uri contains a secret"),
        ({"catalog": {"py-catalog-impl": "a.b"}}, "would import code"),
        ({"repo": "https://token@example.org/a"}, "contains credentials"),
        ({"version": True}, "version"),
        ({"version": 1.1}, "version"),
    ],
)
def test_invalid_keys_are_rejected(keys, cause):
    with pytest.raises(ValidationError, match=cause):
        Source(path="t", **keys)


def test_version_of_plain_files_is_an_error(tmp_path):
    with raises(SourceError, "UnknownTableVersion", "t.csv@3"):
        read(tmp_path, **lakes.write_csv(tmp_path, FIRST), version=3)


@pytest.mark.parametrize("kind", ["delta", "iceberg"])
def test_folder_without_a_table_is_an_error(kind, tmp_path):
    with raises(SourceError, "TableNotFound", "/t: "):
        read(tmp_path, kind=kind)


def test_missing_extra_names_the_command_that_installs_it(tmp_path, monkeypatch):
    monkeypatch.setitem(sys.modules, "deltalake", None)
    monkeypatch.delitem(sys.modules, "sluice_components.ingest.kinds.delta", raising=False)
    with raises(SourceError, "MissingExtra", "sluice[delta]"):
        read(tmp_path, kind="delta")


def test_version_is_pinned_until_the_run_ends(tmp_path, delta):
    with keep_snapshots():
        assert read(tmp_path) == [4]
        write_deltalake(delta, SECOND, mode="append")
        assert read(tmp_path) == [4]
    assert read(tmp_path) == [4, 4]


def test_draft_states_the_kind_and_no_file_format(tmp_path):
    lakes.write_delta(
        tmp_path, pa.table({"x": range(40), "y": [0, 1, 1, 0] * 10, "z": [0.5, 2] * 20})
    )
    text = infer_project("a", Source(path="t"), tmp_path, "y").text
    assert "source:\n  kind: delta\n  path: t\n\n" in text


def test_delta_partition_values_and_added_columns(tmp_path, delta):
    assert read(tmp_path, "shop", version=0) == ["a b/%é", "north", None]
    write_deltalake(delta, SECOND.append_column("age", [[7]]), mode="append", schema_mode="merge")
    assert read(tmp_path, "age") == [7, None]


def test_delta_commit_without_new_data_keeps_the_snapshot_and_the_order(tmp_path, delta):
    write_deltalake(delta, FIRST, mode="append")
    before = open_source(tmp_path, Source(path="t"))
    delta.alter.set_table_description("Orders")
    delta.create_checkpoint()
    after = open_source(tmp_path, Source(path="t"))
    assert (before.version, after.version) == ("2", "3")
    assert after.snapshot() == before.snapshot()
    assert [file.name for file in after.files] == [file.name for file in before.files]


@pytest.mark.parametrize("version", [2, "main"])
@pytest.mark.usefixtures("delta")
def test_delta_version_that_does_not_exist(version, tmp_path):
    with raises(SourceError, "UnknownTableVersion", str(version)):
        read(tmp_path, version=version)


def test_vacuumed_delta_version(tmp_path, delta):
    delta.vacuum(retention_hours=0, enforce_retention_duration=False, dry_run=False)
    with raises(SourceError, "TableVersionRemoved", "version 0", mask=[r"(?<=its file )\S+"]):
        read(tmp_path, version=0)


def test_delta_version_that_has_left_the_log(tmp_path, delta):
    delta.create_checkpoint()
    (tmp_path / "t/_delta_log" / f"{0:020}.json").unlink()
    with raises(SourceError, "TableVersionRemoved", "version 0", mask=[r"\(.*\)"]):
        read(tmp_path, version=0)


def test_delta_table_without_rows(tmp_path, delta):
    delta.delete()
    with raises(SourceError, "NoRows", "version 2"):
        read(tmp_path)


@pytest.mark.usefixtures("delta")
def test_unknown_delta_feature_is_not_ignored(tmp_path):
    features = {"readerFeatures": ["future"], "writerFeatures": ["future"]}
    protocol = {"minReaderVersion": 3, "minWriterVersion": 7, **features}
    lakes.append_delta_commit(tmp_path / "t", {"protocol": protocol})
    with pytest.raises(SourceError, match="future"):
        read(tmp_path)


@pytest.mark.usefixtures("delta")
def test_delta_column_mapping_is_ignored_if_the_protocol_lacks_it(tmp_path):
    first = (tmp_path / "t" / "_delta_log" / f"{0:020}.json").read_text()
    (action,) = (one for one in map(json.loads, first.splitlines()) if "metaData" in one)
    action["metaData"]["configuration"] = {"delta.columnMapping.mode": "name"}
    lakes.append_delta_commit(tmp_path / "t", action)
    assert read(tmp_path) == [4]


@pytest.mark.usefixtures("delta")
def test_delta_file_outside_the_folder_and_without_statistics(tmp_path):
    pq.write_table(pa.table({"ID": pa.array([8], pa.int32())}), tmp_path / "a b.parquet")
    added = {"path": (tmp_path / "a b.parquet").as_uri(), "partitionValues": {"shop": "x"}}
    facts = {"size": 1, "modificationTime": 0, "dataChange": True}
    lakes.append_delta_commit(tmp_path / "t", {"add": added | facts})
    assert read(tmp_path) == [4, 8]


@pytest.mark.parametrize(
    ("cells", "code"), [(["x"], "TableSchemaMismatch"), ([4, 5], "CorruptFile")]
)
def test_delta_file_that_contradicts_the_log(cells, code, tmp_path, delta):
    pq.write_table(pa.table({"id": cells}), delta.file_uris()[0])
    with raises(SourceError, code, "shop=north", mask=VARYING):
        read(tmp_path)


def test_iceberg_tags_branches_and_metadata_files(tmp_path, iceberg):
    first, file = iceberg.current_snapshot().snapshot_id, iceberg.metadata_location
    iceberg.manage_snapshots().create_tag(first, "v1").create_branch(first, "test").commit()
    iceberg.append(SECOND)
    iceberg.update_schema().rename_column("id", "number").commit()
    assert read(tmp_path, path="shop/t", version="v1") == [1, 2, 3]
    assert read(tmp_path, "number", path="shop/t", version="test") == [1, 2, 3]
    assert read(tmp_path, path=file.removeprefix("file://")) == [1, 2, 3]


def test_iceberg_version_includes_columns_that_changed_after_the_snapshot(tmp_path, iceberg):
    iceberg.update_schema().rename_column("id", "number").commit()
    version = open_source(tmp_path, Source(path="shop/t")).version
    iceberg.update_schema().rename_column("number", "key").commit()
    assert version == f"{iceberg.current_snapshot().snapshot_id}/1"
    assert read(tmp_path, "number", path="shop/t", version=version) == [1, 2, 3]


def test_iceberg_file_without_field_ids_is_read_by_the_name_mapping(tmp_path, iceberg):
    pq.write_table(SECOND, tmp_path / "added.parquet")
    iceberg.add_files([str(tmp_path / "added.parquet")])
    iceberg.update_schema().rename_column("id", "number").commit()
    assert read(tmp_path, "number", path="shop/t") == [1, 2, 3, 4]
    iceberg.transaction().remove_properties("schema.name-mapping.default").commit_transaction()
    with raises(SourceError, "TableSchemaMismatch", "added.parquet"):
        read(tmp_path, "number", path="shop/t")


def test_expired_iceberg_snapshot(tmp_path, iceberg):
    first = iceberg.current_snapshot().snapshot_id
    iceberg.append(SECOND)
    iceberg.maintenance.expire_snapshots().by_id(first).commit()
    with raises(SourceError, "UnknownTableVersion", str(first), mask=VARYING):
        read(tmp_path, path="shop/t", version=first)


@pytest.mark.parametrize(
    ("content", "form"),
    [
        (DataFileContent.EQUALITY_DELETES, FileFormat.PARQUET),
        (DataFileContent.DATA, FileFormat.ORC),
    ],
)
def test_unsupported_iceberg_files_are_not_ignored(content, form, tmp_path, iceberg):
    facts = {"partition": Record(), "record_count": 1, "file_size_in_bytes": 1}
    file = DataFile.from_args(content=content, file_path="x", file_format=form, **facts)
    file.spec_id = 0
    with iceberg.transaction() as change, change.update_snapshot().fast_append() as append:
        append.append_data_file(file)
    with raises(SourceError, "UnsupportedTableFeature", "rewrite_data_files"):
        read(tmp_path, path="shop/t")


def test_iceberg_folder_of_a_table_that_was_created_again(tmp_path, iceberg):
    iceberg.append(SECOND)
    iceberg.catalog.drop_table("shop.t")
    named = lakes.write_iceberg_in_catalog(tmp_path, SECOND)
    with raises(SourceError, "AmbiguousTable", "`catalog`", mask=VARYING):
        read(tmp_path, path="shop/t")
    assert read(tmp_path, **named) == [4]
    with raises(SourceError, "TableNotFound", "shop.other"):
        read(tmp_path, **named | {"path": "shop.other"})


def test_corrupt_iceberg_metadata(tmp_path, iceberg):
    (tmp_path / "shop/t/metadata/v9.metadata.json").write_text('{"format-version": 2')
    with raises(SourceError, "UnreadableTable", "shop/t", mask=[r"(?<=be read: ).*(?=; check)"]):
        read(tmp_path, path="shop/t")
    for manifest in tmp_path.rglob("*-m0.avro"):
        manifest.write_bytes(manifest.read_bytes()[:-30])
    with pytest.raises(SourceError):
        read(tmp_path, path=iceberg.metadata_location.removeprefix("file://"))


def test_iceberg_rest_catalog(tmp_path, iceberg, server, monkeypatch):
    monkeypatch.setenv("CATALOG_TOKEN", "abc")
    metadata = json.loads(iceberg.metadata.model_dump_json())
    (tmp_path / "v1/namespaces/shop/tables").mkdir(parents=True)
    (tmp_path / "v1/config").write_text('{"defaults": {}, "overrides": {}}')
    (tmp_path / "v1/namespaces/shop/tables/t").write_text(json.dumps({"metadata": metadata}))
    catalog = {"uri": server[1], "token": "$CATALOG_TOKEN"}
    assert Source(path="shop.t", catalog=catalog).variables == ("CATALOG_TOKEN",)
    assert read(tmp_path, path="shop.t", catalog=catalog) == [1, 2, 3]
    (tmp_path / "v1/config").unlink()
    with raises(SourceError, "CatalogUnavailable", "shop.t", mask=[r"(?<=be read: ).*(?=; check)"]):
        read(tmp_path, path="shop.t", catalog=catalog)


@pytest.mark.integration
@pytest.mark.parametrize("kind", ["delta", "iceberg"])
def test_wrong_credentials_are_reported(kind, bucket, monkeypatch):
    folder, base = bucket
    keys = getattr(lakes, f"write_{kind}")(folder, FIRST)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "wrong")
    with pytest.raises(StoreUnavailableError, match="AWS_SECRET_ACCESS_KEY"):
        read(base, kind=kind, **keys)


def test_dvc_source_without_the_program_or_the_revision(tmp_path, monkeypatch):
    with raises(SourceError, "TableNotFound", "`repo`"):
        read(tmp_path, kind="dvc")
    run_git(tmp_path, "init", "-q")
    run_git(tmp_path, "commit", "-qm", "Start", "--allow-empty")
    for keys in ({"kind": "dvc"}, {"repo": str(tmp_path)}):
        with raises(SourceError, "UnknownTableVersion", "'--v9'"):
            read(tmp_path, version="--v9", **keys)
    (tmp_path / "git").symlink_to(shutil.which("git"))
    monkeypatch.setenv("PATH", str(tmp_path))
    with raises(SourceError, "MissingProgram", "uv tool install dvc"):
        read(tmp_path, kind="dvc")


@pytest.mark.integration
@pytest.mark.usefixtures("dvc")
def test_dvc_tag_in_another_repository_and_after_its_data_is_removed(tmp_path):
    write_dvc(tmp_path, FIRST)
    run_git(tmp_path, "tag", "-am", "First", "v1")
    opened = open_source("", Source(path="t.csv", repo=str(tmp_path), version="v1"))
    assert opened.version == run_git(tmp_path, "rev-parse", "HEAD")
    assert [one.names for one in opened.batches(["id"])] == [(f"t.csv in {tmp_path}@v1",)]
    shutil.rmtree(tmp_path / ".dvc/cache")
    with raises(SourceError, "DvcFailed", "t.csv@v1", mask=[r"(?<=of commit ).*(?=; check)"]):
        read(tmp_path, path="t.csv", version="v1")
