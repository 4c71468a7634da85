"""The forms of change events. `tools/bench/streams/debezium.py` reads those of a real connector."""

import json
from datetime import date, datetime
from decimal import Decimal

import pytest
from confluent_kafka import Message
from sluice_streams.reader import read_fields
from sluice_topics.changes import detect_format, read_change
from sluice_topics.formats import Decoder
from support.kafka.registry import encode_avro

UNCHANGED = "__debezium_unavailable_value"
ROW = {
    "amount": Decimal("-1.25"),
    "day": date(1969, 12, 31),
    "at": datetime.fromisoformat("1970-01-01T00:00:02"),
}
TIMES = {"day": "io.debezium.time.Date", "at": "io.debezium.time.MicroTimestamp"}
AMOUNT = {"name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}}
FIELDS = [{"field": "amount", **AMOUNT}, *({"field": k, "name": v} for k, v in TIMES.items())]
STORED = {"amount": "gw==", "day": -1, "at": 2_000_000}
WRAPPED = {
    "schema": {"fields": [{"field": "after", "fields": FIELDS}]},
    "payload": {"op": "u", "after": STORED, "source": {"ts_ms": 5}, "ts_ms": 6},
}


def build_message(value, key=b'{"schema": {}, "payload": {"id": 7}}'):
    encoded = json.dumps(value).encode() if isinstance(value, dict) else value
    return Message(value=encoded, key=key, timestamp=(1, 9))


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        (WRAPPED, ("upsert", ROW, 5)),
        ({"op": "d", "source": {"ts_ms": 1000}, "ts_ms": 5000}, ("delete", {}, 1999)),
        ({"op": "d", "source": {"ts_ms": 9001}, "ts_ms": 6}, ("delete", {}, 6)),
        ({"op": "d", "source": {"ts_ms": 3, "commit_ts_ms": 5}, "ts_ms": 6}, ("delete", {}, 5)),
        (
            {"op": "r", "after": {"n": 1}, "source": {"ts_ms": 0}, "ts_ms": 6},
            ("insert", {"n": 1}, 6),
        ),
        ({"op": "u", "before": {"n": "a"}, "after": {"n": UNCHANGED}}, ("upsert", {"n": "a"}, 9)),
        ({"op": "c", "after": {"n": {"scale": 2, "value": "gw=="}}}, ("insert", {"n": -1.25}, 9)),
        ({"op": "d", "before": {"n": 0}, "after": None}, ("delete", {}, 9)),
        ({"op": "t", "source": {"ts_ms": 5}}, ("truncate", {}, 5)),
        ({"n": 1, "__deleted": "false", "__source_ts_ms": 5}, ("upsert", {"n": 1}, 5)),
        ({"n": 0, "__deleted": "true"}, ("delete", {}, 9)),
        ({"n": 0, "__op": "d"}, ("delete", {}, 9)),
        ({"schema": None, "payload": None}, ("delete", {}, 9)),
        (None, ("delete", {}, 9)),
    ],
)
def test_event_is_read_as_a_change_of_its_primary_key(value, expected):
    assert read_change(build_message(value), Decoder({}), "debezium") == (*expected, "7")


def test_avro_envelope_has_the_same_row():
    def record(name, **types):
        return {
            "type": "record",
            "name": name,
            "fields": [{"name": k, "type": v} for k, v in types.items()],
        }

    amount = {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}
    times = {key: ["null", {"type": "long", "connect.name": name}] for key, name in TIMES.items()}
    row = record("Value", amount=amount | {"connect.name": AMOUNT["name"]}, **times)
    schema = record("shop.Envelope", before=["null", row], after=["null", "Value"], op="string")
    value = encode_avro(schema, {"op": "c", "after": STORED | {"amount": ROW["amount"]}})
    decoder = Decoder({}, schema=json.dumps(schema))
    assert read_change(build_message(value), decoder, "debezium").fields == ROW


@pytest.mark.parametrize(
    ("after", "key", "code"),
    [
        ({"n": 1}, None, "MissingRecordKey"),
        (None, b"7", "InvalidChange"),
        ("{}", b"7", "InvalidChange"),
    ],
)
def test_update_without_a_key_or_a_row_is_a_bad_record(after, key, code):
    message = build_message({"op": "u", "before": None, "after": after}, key)
    assert read_change(message, Decoder({}), "debezium").code == code


@pytest.mark.parametrize(
    "row", [{"op": "d", "before": 5, "after": 3}, {"op": "t", "source": "web"}]
)
def test_row_with_similar_names_is_not_an_envelope(row):
    assert detect_format(row) is None


def test_stream_gives_the_row_to_new_models_and_the_envelope_to_old_ones():
    fields = read_fields(build_message(WRAPPED), Decoder({}), keep_envelope=True)
    assert fields == ROW | {"payload": WRAPPED["payload"]}


def test_stream_rejects_a_deletion():
    assert (
        read_fields(build_message({"n": 0, "__deleted": "true"}), Decoder({})).code == "RowDeleted"
    )
