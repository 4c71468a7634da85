"""Decoding record values. The registry is a double, and the serializer is Confluent's own."""

import json
from datetime import UTC, datetime
from uuid import UUID

import pytest
from sluice_topics.errors import TopicError
from sluice_topics.formats import Decoder
from support.kafka.registry import LOGIN, encode_avro, run_registry

TIME = {"type": "long", "logicalType": "timestamp-millis"}


def build_schema(name="Order", /, **fields):
    listed = [{"name": key, "type": kind} for key, kind in fields.items()]
    return {"type": "record", "name": name, "namespace": "shop", "fields": listed}


def frame(schema_id: int, payload: bytes) -> bytes:
    return b"\0" + schema_id.to_bytes(4) + payload


@pytest.fixture
def registry():
    with run_registry() as running:
        yield running


@pytest.mark.parametrize(
    ("value", "code"),
    [
        (None, "Tombstone"),
        (b"", "NotJson"),
        (b"secret,2", "NotJson"),
        (b'{"a": "secret\xff"}', "NotJson"),
        (b'{"a": "secret"} {}', "NotJson"),
        (b'["secret"]', "NotAnObject"),
        (b'{"a": "%s"}' % (b"secret" * 20), "RecordTooLarge"),
        (frame(1, b"secret"), "NoSchemaRegistry"),
    ],
)
def test_bad_value_has_a_reason_without_its_data(value, code):
    bad = Decoder({}, max_bytes=100).decode(value)
    assert bad.code == code
    assert "secret" not in bad.reason


def test_long_integers_keep_their_digits():
    fields = {"sim": 89014103211118510720, "low": -(2**63) - 1, "nanos": 2**63 - 1, "x": 0.5}
    expected = fields | {"sim": "89014103211118510720", "low": "-9223372036854775809"}
    assert Decoder({}).decode(json.dumps(fields).encode()) == expected


def test_avro_of_another_schema_is_refused():
    old, new = build_schema(n="long"), build_schema(n="long", shop="string")
    assert Decoder({}, schema=json.dumps(old)).decode(encode_avro(old, {"n": 3})) == {"n": 3}
    for reader, value in ((old, encode_avro(new, {"n": 3, "shop": "a"})), (new, b"\x06")):
        assert Decoder({}, schema=json.dumps(reader)).decode(value).code == "NotAvro"


def test_deeply_nested_avro_is_a_bad_record():
    decoder = Decoder({}, schema=json.dumps(build_schema(next=["null", "Order"])))
    assert decoder.decode(b"\2\0") == {"next": {"next": None}}
    assert "nested too deeply" in decoder.decode(b"\2" * 500_000 + b"\0").reason


def test_invalid_schema_is_an_error():
    with pytest.raises(TopicError, match="Avro schema is invalid"):
        Decoder({}, schema=json.dumps(build_schema(n="lung")))


@pytest.mark.slow
def test_each_record_is_read_with_its_own_schema_which_is_fetched_once(registry):
    first, second = {"n": 1}, {"n": 2, "at": datetime(2026, 1, 2, tzinfo=UTC)}
    values = [
        registry.build_serializer(build_schema(n="long"))(first),
        registry.build_serializer(build_schema(at=TIME, n="long"))(second),
    ]
    registry.requests.clear()
    decoder = Decoder(registry.environment)
    assert [decoder.decode(value) for value in values * 2] == [first, second] * 2
    assert registry.requests == ["/schemas/ids/1", "/schemas/ids/2"]


def test_schema_can_refer_to_another_subject(registry):
    registry.add("shop/place", {"schema": json.dumps(build_schema("Place", floor="int"))})
    reference = {"name": "shop.Place", "subject": "shop/place", "version": 1}
    order = json.dumps(build_schema(place="shop.Place"))
    registry.add("orders", {"schema": order, "references": [reference]})
    assert Decoder(registry.environment).decode(frame(2, b"\x06")) == {"place": {"floor": 3}}


def test_other_schema_types_and_unknown_ids(registry):
    registry.add("a", {"schemaType": "JSON", "schema": "{}"})
    registry.add("b", {"schemaType": "PROTOBUF", "schema": "message A {}"})
    decoder = Decoder(registry.environment)
    assert decoder.decode(frame(1, b'{"n": 1}')) == {"n": 1}
    assert decoder.decode(frame(2, b"\0")).code == "UnsupportedSchema"
    assert decoder.decode(frame(3, b"\0")).code == "UnknownSchema"


def test_registry_outage_does_not_blame_the_record(registry):
    registry.add("a", {"schema": json.dumps(build_schema(n="long"))})
    decoder, registry.is_failing = Decoder(registry.environment), True
    with pytest.raises(TopicError) as raised:
        decoder.decode(frame(1, b"\2"))
    assert raised.value.is_temporary
    registry.is_failing = False
    assert decoder.decode(frame(1, b"\2")) == {"n": 1}


@pytest.mark.parametrize(
    ("name", "code"),
    [("PASSWORD", "SchemaRegistryAuthentication"), ("URL", "SchemaRegistryUnavailable")],
)
def test_wrong_registry_setting_does_not_blame_the_record(registry, name, code):
    settings, variable = registry.environment, f"SLUICE_KAFKA_REGISTRY_{name}"
    with pytest.raises(TopicError) as raised:
        Decoder(settings | {variable: f"{settings[variable]}/wrong"}).decode(frame(1, b"\2"))
    assert raised.value.code == code
    assert "s3cret" not in str(raised.value)


@pytest.mark.parametrize("prefix", [frame(3, b""), b"\1" + UUID(int=3).bytes])
def test_union_of_nested_references_is_found_by_id_or_guid_in_prefix_or_header(registry, prefix):
    place, order = ({"name": f"shop.{n}", "subject": n, "version": 1} for n in ("Place", "Order"))
    registry.add("Place", {"schema": json.dumps(build_schema("Place", floor="int"))})
    registry.add("Order", {"schema": json.dumps(build_schema(to="Place")), "references": [place]})
    registry.add("all", {"schema": '["shop.Order", "shop.Place"]', "references": [order, place]})
    decoder = Decoder(registry.environment)
    assert decoder.decode(prefix + b"\0\6") == {"to": {"floor": 3}}
    assert decoder.decode(b"\2\6", prefix) == {"floor": 3}


@pytest.mark.slow
@pytest.mark.parametrize("place", ["prefix", "header"])
def test_protobuf_of_confluents_serializer_is_read(registry, place):
    from confluent_kafka import schema_registry  # noqa: PLC0415 - slow
    from confluent_kafka.schema_registry.protobuf import ProtobufSerializer  # noqa: PLC0415 - slow
    from confluent_kafka.serialization import SerializationContext  # noqa: PLC0415 - slow
    from google.rpc.context.attribute_context_pb2 import AttributeContext  # noqa: PLC0415 - slow

    fields = {"size": 2**60 + 1, "headers": {"a": "b"}, "time": datetime(2026, 1, 2, tzinfo=UTC)}
    client = schema_registry.SchemaRegistryClient(
        {"url": registry.url, "basic.auth.user.info": LOGIN}
    )
    options = {"schema.id.serializer": getattr(schema_registry, f"{place}_schema_id_serializer")}
    context, nested = SerializationContext("orders", "value", []), AttributeContext.Response
    value = ProtobufSerializer(nested, client, options)(nested(**fields), context)
    decoder, header = Decoder(registry.environment), dict(context.headers).get("__value_schema_id")
    assert decoder.decode(value, header) == fields | {"code": 0, "backend_latency": None}
    assert decoder.decode(value[:-1], header).code == "NotProtobuf"


def test_nan_outside_strings_can_be_a_missing_value():
    value = rb'{"a": NaN, "b": "\" NaN"}'
    assert Decoder({}, allow_nan=True).decode(value) == {"a": None, "b": '" NaN'}
    assert Decoder({}).decode(value).code == "NotJson"
