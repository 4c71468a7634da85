"""A topic of a real broker as a source."""

import json
from contextlib import closing
from datetime import UTC, datetime
from decimal import Decimal

import pandas as pd
import pyarrow as pa
import pytest
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource
from sluice_components.errors import SourceError, StoreUnavailableError
from sluice_components.ingest.fingerprint import fingerprint_plain
from sluice_components.ingest.kinds import kafka
from sluice_components.ingest.open_source import open_source, read_source
from sluice_components.ingest.stage import ingest_plain
from sluice_components.project.config import as_parameter
from sluice_components.project.source import Source
from sluice_components.table.origin import read_origin
from sluice_components.table.topic_file import list_warnings
from sluice_topics.address import Topic
from sluice_topics.cluster import Cluster
from sluice_topics.errors import TopicError
from sluice_topics.ranges import TopicVersion
from sluice_topics.reading import iter_records
from support.eventually import eventually
from support.kafka.broker import PASSWORD, USERNAME, Broker, Record
from support.kafka.registry import encode_avro, run_registry
from support.serving.process import free_ports

DAY = 86_400_000
SCHEMA = [{"name": "n", "type": "integer"}]


class Orders:
    """A new topic."""

    def __init__(self, broker: Broker, partitions: int = 1) -> None:
        self.broker, self.name = broker, broker.create_topic("orders", partitions)
        self.path = f"{broker.url}/{self.name}"

    def add(self, *values, producer=None, **metadata) -> None:
        """Write records. A number is short for a record with the field `n`."""
        fields = ({"n": one} if isinstance(one, int) else one for one in values)
        self.broker.produce(self.name, (Record(one, **metadata) for one in fields), producer)

    def open(self, **keys):
        return open_source("", Source.model_validate({"path": self.path} | keys))

    def read(self, **keys) -> list:
        return list_cells(self.open(**keys))

    def fail(self, code: str, **keys) -> str:
        with pytest.raises(SourceError) as raised:
            self.read(**keys)
        assert (raised.value.code, self.name in str(raised.value)) == (code, True)
        return str(raised.value)

    def wait_for_end(self, end: int) -> None:
        """The broker writes a transaction's marker shortly after it has confirmed the commit."""
        cluster = Cluster(Topic.parse(self.path).brokers, {})
        eventually(lambda: cluster.describe(self.name).offsets[0][1] == end)


def list_cells(opened, column: str = "n") -> list:
    return [cell for batch in opened.batches([column]) for cell in batch.table[column].to_pylist()]


def ingest(folder, source: dict, content: str = "", schema=SCHEMA, joins=()):
    raw, stated = folder / "raw", as_parameter(Source.model_validate(source))
    found = ingest_plain(str(folder), stated, list(joins), schema, str(raw), content)
    return found, pd.read_parquet(raw)


@pytest.fixture
def orders(broker) -> Orders:
    return Orders(broker)


def test_rows_have_fields_metadata_and_origins(broker, tmp_path, monkeypatch):
    monkeypatch.setattr(kafka, "_PIECE_RECORDS", 2)
    orders = Orders(broker, partitions=3)
    orders.add({"n": 3, "price": 0.5}, partition=2, key=b"\0\7", timestamp=DAY)
    orders.add({"n": 1, "price": 2, "shop": {"id": "007"}}, {}, 2, partition=0, key="ada")
    opened = orders.open()
    metadata = ("_kafka_key", "_kafka_timestamp", "_kafka_partition", "_kafka_offset")
    assert set(opened.columns()) == {"n", "price", "shop.id", *metadata}
    whole = read_source("", opened.source, opened.columns()).table
    assert pa.concat_tables(one.table for one in opened.batches(opened.columns())).equals(whole)
    assert whole["_kafka_timestamp"][3].as_py().isoformat() == "1970-01-02T00:00:00"
    assert whole.drop_columns("_kafka_timestamp").to_pydict() == {
        "n": [1, None, 2, 3],
        "price": [2.0, None, None, 0.5],
        "shop.id": ["007", None, None, None],
        "_kafka_key": ["ada", "ada", "ada", "0007"],
        "_kafka_partition": [0, 0, 0, 2],
        "_kafka_offset": [0, 1, 2, 0],
    }
    _, frame = ingest(tmp_path, {"path": orders.path})
    places = ["[0]:0", "[0]:1", "[0]:2", "[2]:0"]
    assert read_origin(frame).tolist() == [orders.name + place for place in places]
    assert read_origin(frame, []).tolist() == []


def test_table_in_parts_has_the_same_rows_and_origins(orders, tmp_path):
    orders.add(1, {"n": "two"}, 3)
    source, engine = as_parameter(Source(path=orders.path)), [{"engine": {}}]
    ingest_plain(str(tmp_path), source, engine, SCHEMA, str(tmp_path / "parts"))
    (part,) = map(pd.read_parquet, (tmp_path / "parts").rglob("*.parquet"))
    assert part["n"].equals(ingest(tmp_path, source)[1]["n"])
    assert read_origin(part, [1]).tolist() == [f"{orders.name}[0]:1"]


def test_only_committed_records_are_read(broker, orders):
    orders.add(1, 2, producer=(committed := broker.begin_transaction()))
    committed.commit_transaction()
    orders.wait_for_end(3)
    orders.add(-1, producer=(aborted := broker.begin_transaction()))
    aborted.abort_transaction()
    orders.wait_for_end(5)
    assert orders.read() == [1, 2]  # the partition ends with an aborted record and a marker

    orders.add(3, producer=(pending := broker.begin_transaction()))
    orders.add(4)
    before = orders.open()
    assert list_cells(before) == [1, 2]
    pending.commit_transaction()
    orders.wait_for_end(8)
    assert orders.read() == [1, 2, 3, 4]
    assert orders.read(version=before.version) == [1, 2]


def test_topic_with_only_aborted_records_has_no_rows(broker, orders):
    assert "no committed records" in orders.fail("NoRows")
    orders.add(-1, producer=(aborted := broker.begin_transaction()))
    aborted.abort_transaction()
    orders.wait_for_end(2)
    assert "no committed records" in orders.fail("NoRows")


def test_fingerprint_reads_no_records_and_fixes_the_offsets(broker, orders, tmp_path, monkeypatch):
    orders.add(1, 2)
    with monkeypatch.context() as patch:
        patch.delattr(kafka, "iter_records")
        content = fingerprint_plain("", [orders.path])
        assert content == fingerprint_plain("", [orders.path])
    orders.add(3)
    broker.add_partitions(orders.name, 2)
    orders.add(4, partition=1)
    assert fingerprint_plain("", [orders.path]) != content

    found, frame = ingest(tmp_path, {"path": orders.path}, content)
    assert frame["n"].tolist() == [1, 2]
    assert found["versions"] == {orders.path: f"{content.partition('@')[2]}=2"}
    assert orders.read() == [1, 2, 3, 4]
    assert "add `1: [0, 1]`" in orders.fail("PartitionNotListed", offsets={0: [0, 3]})
    assert orders.read(offsets={0: [1, 2], 1: [0, 0]}) == [2]


def test_times_select_records_in_any_order(orders):
    for day in (1, 3, 9, 2, 1, 4, 3):
        orders.add(day, timestamp=day * DAY)
    assert orders.read(since="1970-01-03", until="1970-01-05") == [3, 2, 3]
    assert "within `since`" in orders.fail("NoRows", since="1971-01-01")
    assert "within `until`" in orders.fail("NoRows", until="1970-01-02")


def test_offsets_that_do_not_exist_are_reported(broker, orders):
    orders.add(0, 1, 2, 3, timestamp=DAY)
    unread = orders.open()
    broker.delete_records(orders.name, before=2)
    expected = "partition 0: offsets 0 to 1 were removed"
    assert expected in orders.fail("OffsetsRemoved", version=unread.version)
    with pytest.raises(SourceError, match=expected):
        list_cells(unread)
    assert "end at 4" in orders.fail("UnknownOffsets", offsets={0: [2, 9]})
    assert "no partition 1" in orders.fail("UnknownOffsets", offsets={0: [2, 4], 1: [0, 1]})

    opened = orders.open(since="1970-01-01")
    assert list_cells(opened) == [2, 3]
    assert "offsets before 2 were removed" in list_warnings(opened.files)[0]


def test_compaction_is_detected_when_a_version_is_read_again(broker, orders, tmp_path):
    orders.add(1, 2, 3, key="same", timestamp=DAY)
    version = ingest(tmp_path, {"path": orders.path})[0]["versions"][orders.path]
    settings = {"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"}
    change = AlterConfigOpType.SET
    entries = [ConfigEntry(*pair, incremental_operation=change) for pair in settings.items()]
    topic = ConfigResource("topic", orders.name, incremental_configs=entries)
    broker.admin.incremental_alter_configs([topic])[topic].result()
    days = iter(range(2, 1000))

    def is_compacted() -> bool:
        orders.add(4, key="other", timestamp=next(days) * DAY)  # closes the segment
        return broker.read(orders.name)[0].offset() == 2

    eventually(is_compacted, every=0.3)
    assert "had 3 records, and now have 1" in orders.fail("RecordsCompacted", version=version)


def test_recreated_topic_is_another_source(broker, orders):
    orders.add(1)
    old = orders.open()
    broker.delete_topic(orders.name)
    assert "does not exist" in orders.fail("UnknownTopic")
    broker.create_named_topic(orders.name)
    orders.add(2)
    assert orders.open().snapshot() != old.snapshot()
    orders.fail("TopicRecreated", version=old.version)
    with pytest.raises(SourceError, match="deleted and created again"):
        list_cells(old)


def test_bad_records_fail_or_are_counted(orders, tmp_path):
    orders.add(1, b"n=2", None, {"n": 3, "x": "x" * 200}, b"", {"_kafka_key": 1}, 5)
    assert "partition 0, offset 1: The value is not valid JSON" in orders.fail("NotJson")
    assert "offset 2: The record is a tombstone" in orders.fail("Tombstone", offsets={0: [2, 7]})
    assert "`max_record`" in orders.fail("RecordTooLarge", offsets={0: [3, 7]}, max_record=100)
    assert "no other record" in orders.fail("NoRows", offsets={0: [1, 3]}, bad_records="skip")

    found, frame = ingest(tmp_path, {"path": orders.path, "bad_records": "skip"})
    assert frame["n"].tolist() == [1, 3, 5]
    assert found["versions"][orders.path].endswith("/0:0-7=7/skipped=4")
    counts = [warning.rpartition("; skipped ")[2] for warning in found["warnings"]]
    assert "changes: upsert" in counts.pop()
    assert counts == ["2 such records", "1 such record", "1 such record"]


def test_record_larger_than_a_fetch_is_read_if_allowed(broker, orders):
    name = broker.create_topic(config={"max.message.bytes": str(2**25)})
    broker.produce(name, [{"n": 1, "text": "x" * 9 * 2**20}])
    orders.name, orders.path = name, f"{broker.url}/{name}"
    assert "the limit is 1,048,576" in orders.fail("RecordTooLarge")
    assert orders.read(max_record="10MiB") == [1]


def test_renamed_field_is_reported_and_a_new_type_is_unreadable(orders, tmp_path):
    orders.add(*range(60), {"n": "many"}, *({"count": n} for n in range(60)))
    found, frame = ingest(tmp_path, {"path": orders.path})
    (warning,) = found["warnings"]
    assert "the field 'n' has no values in the 60 records after offset 60" in warning
    assert frame["unreadable:n"].dropna().to_dict() == {60: "many"}


def test_avro_with_a_schema_or_a_registry(broker, orders, monkeypatch):
    price = {"type": "bytes", "logicalType": "decimal", "precision": 6, "scale": 2}
    time = {"type": "long", "logicalType": "timestamp-millis"}
    fields = [{"name": n, "type": t} for n, t in (("n", "long"), ("price", price), ("at", time))]
    old, new = ({"type": "record", "name": "Order", "fields": one} for one in (fields[:1], fields))
    record = {"n": 2, "price": Decimal("9.95"), "at": datetime(2026, 1, 2, tzinfo=UTC)}
    orders.add(encode_avro(old, {"n": 1}), encode_avro(new, record))
    assert "set `avro_schema`" in orders.fail("NotJson")
    assert "offset 1: The value does not" in orders.fail("NotAvro", avro_schema=json.dumps(old))
    assert orders.read(avro_schema=json.dumps(new), offsets={0: [1, 2]}) == [2]

    with run_registry() as registry:
        framed = Orders(broker)
        framed.add(registry.build_serializer(old)({"n": 1}), registry.build_serializer(new)(record))
        assert "SLUICE_KAFKA_REGISTRY_URL" in framed.fail("NoSchemaRegistry")
        for name, value in registry.environment.items():
            monkeypatch.setenv(name, value)
        opened = framed.open()
        assert (list_cells(opened), list_cells(opened, "price")) == ([1, 2], [None, 9.95])
        assert list_cells(opened, "at") == [None, record["at"].replace(tzinfo=None)]


def test_records_are_read_with_tls_and_a_password(broker, orders, monkeypatch):
    orders.add(1)
    orders.path = f"kafkas://{broker.find_listener('SASL_SSL')}/{orders.name}"
    monkeypatch.setenv("SLUICE_KAFKA_CA_FILE", str(broker.certificate))
    monkeypatch.setenv("SLUICE_KAFKA_USERNAME", USERNAME)
    monkeypatch.setenv("SLUICE_KAFKA_PASSWORD", PASSWORD)
    assert orders.read() == [1]
    monkeypatch.setenv("SLUICE_KAFKA_PASSWORD", "wrong")
    orders.fail("KafkaAuthentication")


def test_unavailable_broker_is_a_temporary_error(monkeypatch):
    monkeypatch.setenv("SLUICE_KAFKA_TIMEOUT", "0.2")
    path = f"kafka://127.0.0.1:{free_ports(1)[0]}/orders"
    with pytest.raises(StoreUnavailableError):
        open_source("", Source(path=path))
    version, short = TopicVersion.parse("id/0:7-9"), {"SLUICE_KAFKA_TIMEOUT": "0.2"}
    reading = closing(iter_records(Topic.parse(path), version, short))
    with reading as records, pytest.raises(TopicError, match="partition 0, offset 7: the broker"):
        next(records)


@pytest.mark.parametrize(("keys", "total"), [({}, 1), ({"known_at": "paid_at"}, 3)])
def test_view_does_not_see_an_event_before_its_record_was_written(orders, tmp_path, keys, total):
    for amount, written in ((1, 2), (2, 9)):
        orders.add({"n": 7, "paid_at": "1970-01-02", "amount": amount}, timestamp=written * DAY)
    (tmp_path / "rows.csv").write_text("n,at\n7,1970-01-05\n")
    schema = [*SCHEMA, {"name": "at", "type": "timestamp"}, {"name": "total", "type": "float"}]
    view = {"name": "paid", "source": {"path": orders.path}, "key": ["n"], "time": "paid_at"}
    view |= {"aggregates": [{"name": "total", "sum": "amount"}]} | keys
    joins = [{"views": [view], "time": "at"}]
    found, frame = ingest(tmp_path, {"path": "rows.csv"}, schema=schema, joins=joins)
    assert frame["total"].tolist() == [total]
    assert found["versions"][orders.path].endswith("/0:0-2=2")
