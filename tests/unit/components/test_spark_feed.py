"""The parts of Structured Streaming that need no cluster. See tools/bench/streams/features.py."""

import pyarrow as pa
import pytest
from sluice_components.materialize.spark_feed import _decode, build_options, describe_exposure
from sluice_components.materialize.views import OnlineView
from sluice_components.project.source import Source
from sluice_components.project.spark import SparkSettings
from sluice_topics.address import Topic
from support.features.oracle import make_spec

TOPIC = "kafkas://broker.invalid:9092/payments"


def test_spark_reads_committed_records_with_the_same_login():
    login = {"SLUICE_KAFKA_USERNAME": "analyst", "SLUICE_KAFKA_PASSWORD": 'a"b\\'}
    options = build_options(Topic.parse(TOPIC), login)
    assert options["kafka.isolation.level"] == "read_committed"
    assert options["kafka.security.protocol"] == "SASL_SSL"
    assert options["kafka.sasl.jaas.config"].endswith(r'username="analyst" password="a\"b\\";')


@pytest.mark.parametrize(
    ("address", "is_exposed"),
    [
        ("sc://spark:15002", True),
        ("sc://localhost.example/;use_ssl=false", True),
        ("sc://spark:443/;use_ssl=True", False),
        ("sc://spark/;token=$SPARK_TOKEN", False),
        ("sc://localhost:15002", False),
    ],
)
def test_a_password_that_would_travel_without_tls_gets_a_warning(address, is_exposed):
    login = {"SLUICE_KAFKA_USERNAME": "analyst", "SLUICE_KAFKA_PASSWORD": "sesame"}
    settings, topic = SparkSettings(address=address), Topic.parse(TOPIC)
    assert (
        "use_ssl=true" in describe_exposure(build_options(topic, login), settings)
    ) == is_exposed
    assert not describe_exposure(build_options(topic, {}), settings)


def test_a_task_returns_rows_skipped_records_and_the_next_offset():
    spec = make_spec(known_at="_kafka_timestamp")
    spec = spec.model_copy(update={"types": spec.types | {"_kafka_timestamp": "timestamp"}})
    values = [b'{"customer_id": 1, "paid_at": "2024-01-01T00:00:00Z"}', None]
    batch = pa.record_batch(
        [[None, b"k"], values, [3, 3], [7, 9], [5, 6], [[{"key": "a", "value": b"b"}], None]],
        names=list("abcdef"),
    )
    (((rows, skipped, _), after),) = _decode(
        OnlineView(spec=spec, source=Source(path=TOPIC)), [batch]
    )
    assert rows["_kafka_timestamp"].cast(pa.int64()).to_pylist() == [5000]
    assert ([one[:3] for one in skipped], after) == ([(3, 9, "Tombstone")], {3: 10})
