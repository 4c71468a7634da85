"""The contract of all kinds of source. A new kind needs one entry in `KINDS`."""

import pickle
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import numpy as np
import pyarrow as pa
import pytest
from sluice_components.errors import SourceError
from sluice_components.ingest.fingerprint import fingerprint_plain
from sluice_components.ingest.open_source import open_source, read_source
from sluice_components.ingest.snapshot import keep_snapshots
from sluice_components.ingest.source_kind import find_kind
from sluice_components.ingest.stage import ingest_plain
from sluice_components.project.config import as_parameter
from sluice_components.project.source import Source, SourceKind
from sluice_components.table.batches import iter_batches
from support.data import lakes
from support.data.dvc import write_dvc
from support.servers.object_store import SECRET

FIRST = pa.table({"id": [1, 2, 3], "price": [0.5, None, 2.5], "shop": ["a", "a", "b"]})
SECOND = pa.table({"id": [4, 5], "price": [1.5, 3.5], "shop": ["a", "b"]})
SCHEMA = [{"name": "id", "type": "integer"}, {"name": "shop", "type": "string"}]
KINDS = {
    "files": lakes.write_csv,
    "files-partitioned": lakes.write_partitions,
    "files-partitioned-s3": lakes.write_partitions,
    "database": lakes.write_sqlite,
    "http": lakes.write_csv,
    "delta": lakes.write_delta,
    "delta-s3": lakes.write_delta,
    "iceberg": lakes.write_iceberg,
    "iceberg-s3": lakes.write_iceberg,
    "iceberg-catalog": lakes.write_iceberg_in_catalog,
    "dvc": write_dvc,
}
CASES = [
    pytest.param(name, marks=[pytest.mark.integration] * ("s3" in name or name == "dvc"))
    for name in KINDS
]


@dataclass(frozen=True)
class Table:
    kind: SourceKind
    base: str
    source: Source
    replace: Callable[[pa.Table], object]


@pytest.fixture(params=CASES)
def table(request, tmp_path):
    name, folder, base = request.param, tmp_path, str(tmp_path)
    if "s3" in name or name == "http":
        folder, base = request.getfixturevalue("bucket" if "s3" in name else "server")
    if name == "dvc":
        request.getfixturevalue("dvc")
    write = partial(KINDS[name], folder)
    return Table(SourceKind(name.partition("-")[0]), base, Source(**write(FIRST)), write)


def list_ids(batches):
    return sorted(int(cell) for batch in batches for cell in batch.table["id"].to_pylist())


def test_every_kind_is_covered():
    """A topic only grows and needs a broker, so its tests are in `tests/contracts/streams`."""
    assert {name.partition("-")[0] for name in KINDS} == set(SourceKind) - {SourceKind.KAFKA}


def test_source_has_columns_and_batches_with_origins(table):
    with keep_snapshots():
        opened = open_source(table.base, table.source)
        batches = list(opened.batches(["shop", "id"]))
        whole = read_source(table.base, table.source, ["shop", "id"])
        assert find_kind(table.base, table.source) is table.kind
        assert opened.columns() == ("id", "price", "shop")
        assert list_ids(batches) == [1, 2, 3]
        assert pa.concat_tables(batch.table for batch in batches).equals(whole.table)
        origins = [
            (one.names[at], line)
            for one in batches
            for at, line in zip(one.file, one.line, strict=True)
        ]
        assert len(set(origins)) == 3
        assert np.concatenate([one.line for one in batches]).tolist() == whole.line.tolist()

        with pytest.raises(SourceError, match="did you mean 'price'") as error:
            list(opened.batches(["prize"]))
        assert error.value.code == "UnknownColumn"

        sent = pickle.dumps(opened.files)  # as for a Spark worker
        assert SECRET.encode() not in sent
        assert list_ids(iter_batches(pickle.loads(sent), table.source, ["id"])) == [1, 2, 3]


def test_snapshot_changes_with_the_rows_and_a_version_is_read_again(table, tmp_path_factory):
    content = fingerprint_plain(table.base, [table.source.location])
    before = open_source(table.base, table.source)
    digest = before.snapshot()
    assert content.split(",")[1] == "@".join(filter(None, (digest, before.version)))
    assert bool(before.version) is table.kind.has_versions

    table.replace(SECOND)
    after = open_source(table.base, table.source)
    assert list_ids(after.batches(["id"])) == [4, 5]
    assert after.snapshot() != digest
    if not table.kind.has_versions:
        return

    earlier = open_source(table.base, table.source.model_copy(update={"version": before.version}))
    assert earlier.snapshot() == digest
    assert list_ids(earlier.batches(["id"])) == list_ids(before.batches(["id"])) == [1, 2, 3]
    # In a cluster, the fingerprint and `ingest` run in different Pods.
    raw = str(Path(tmp_path_factory.mktemp("raw"), "raw"))
    found = ingest_plain(table.base, as_parameter(table.source), [], SCHEMA, raw, content)
    assert (found["rows"], found["versions"]) == (3, {table.source.title: before.version})
