"""A client for a test broker, which creates topics and writes and reads their records."""

import uuid
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

import orjson
from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewPartitions, NewTopic, OffsetSpec

from support.eventually import eventually

USERNAME, PASSWORD = "analyst", "s3cret-of-kafka"
TIMEOUT_SECONDS = 120


@dataclass(frozen=True)
class Record:
    """A record with more than a value. Values other than bytes and None are written as JSON."""

    value: Any
    key: str | bytes | None = None
    partition: int = -1
    timestamp: int = 0
    """Milliseconds since 1970, or 0 for the current time."""
    headers: Mapping[str, str | bytes] | None = None


class Broker:
    """A running broker, reached on its listener without TLS or authentication."""

    def __init__(self, address: str) -> None:
        self.address = address
        self.url = f"kafka://{address}"
        self.settings: dict[str, Any] = {"bootstrap.servers": address, "log_level": 0}

    @cached_property
    def admin(self) -> AdminClient:
        return AdminClient(self.settings)

    def create_topic(
        self, prefix: str = "topic", partitions: int = 1, config: Mapping[str, str] | None = None
    ) -> str:
        """Create a topic with a unique name, and return the name."""
        name = f"{prefix}-{uuid.uuid4().hex[:8]}"
        self.create_named_topic(name, partitions, config)
        return name

    def create_named_topic(
        self, name: str, partitions: int = 1, config: Mapping[str, str] | None = None
    ) -> None:
        topic = NewTopic(name, partitions, config=dict(config or {}))
        self.admin.create_topics([topic])[name].result(TIMEOUT_SECONDS)
        self._wait_for_leaders(name, partitions)

    def add_partitions(self, topic: str, total: int) -> None:
        self.admin.create_partitions([NewPartitions(topic, total)])[topic].result(TIMEOUT_SECONDS)
        self._wait_for_leaders(topic, total)

    def delete_topic(self, topic: str) -> None:
        self.admin.delete_topics([topic])[topic].result(TIMEOUT_SECONDS)
        eventually(lambda: topic not in self.list_topics())

    def delete_records(self, topic: str, before: int, partition: int = 0) -> None:
        """Remove the start of a partition, as retention does."""
        for done in self.admin.delete_records([TopicPartition(topic, partition, before)]).values():
            done.result(TIMEOUT_SECONDS)

    def list_topics(self) -> Mapping[str, Any]:
        return self.admin.list_topics(timeout=TIMEOUT_SECONDS).topics

    def produce(self, topic: str, records: Iterable[Any], producer: Producer | None = None) -> None:
        """Write values or `Record`s, and wait until the broker has them all."""
        if producer is None:
            large = {"message.max.bytes": 2**25, "enable.idempotence": True}
            producer = Producer(self.settings | large | {"delivery.report.only.error": True})
        failures: list[KafkaError] = []

        def report(error: KafkaError | None, _: Message) -> None:
            failures.extend([error] if error else [])

        for number, one in enumerate(records, 1):
            record = one if isinstance(one, Record) else Record(one)
            is_raw = record.value is None or isinstance(record.value, bytes)
            producer.produce(
                topic,
                record.value if is_raw else orjson.dumps(record.value),
                record.key,
                record.partition,
                on_delivery=report,
                timestamp=record.timestamp,
                headers=dict(record.headers or {}),
            )
            if number % 50_000 == 0:
                producer.flush(TIMEOUT_SECONDS)
        assert (producer.flush(TIMEOUT_SECONDS), failures) == (0, [])

    def begin_transaction(self) -> Producer:
        """Return a producer for `produce`, whose transaction the caller commits or aborts."""
        name = {"transactional.id": uuid.uuid4().hex, "retry.backoff.ms": 10}
        producer = Producer(self.settings | name | {"transaction.timeout.ms": 300_000})
        producer.init_transactions(TIMEOUT_SECONDS)
        producer.begin_transaction()
        return producer

    def read(self, topic: str) -> list[Message]:
        """Return the committed records that the topic has now, by partition and offset."""
        waiting = set(self.admin.list_topics(topic, TIMEOUT_SECONDS).topics[topic].partitions)
        options = {"group.id": "test", "enable.auto.commit": False, "enable.partition.eof": True}
        consumer = Consumer(self.settings | options | {"fetch.wait.max.ms": 10})
        found: list[Message] = []

        def has_reached_end() -> bool:
            for message in consumer.consume(100_000, 0.02):
                if (error := message.error()) is None:
                    found.append(message)
                elif error.code() == KafkaError._PARTITION_EOF:
                    waiting.discard(message.partition())
            return not waiting

        try:
            consumer.assign([TopicPartition(topic, number, -2) for number in waiting])
            eventually(has_reached_end, TIMEOUT_SECONDS, every=0)
        finally:
            consumer.close()
        return sorted(found, key=lambda one: (one.partition(), one.offset()))

    def read_json(self, topic: str) -> list[Any]:
        return [orjson.loads(message.value()) for message in self.read(topic)]

    def find_listener(self, name: str) -> str:
        """Return the address of the listener SSL, SASL_SSL or SASL_PLAINTEXT."""
        listeners = self._read_setting("advertised.listeners").split(",")
        return dict(one.split("://") for one in listeners)[name]

    @cached_property
    def certificate(self) -> Path:
        """The broker's self-signed certificate. With `key.pem`, it is also a client's."""
        return Path(self._read_setting("log.dirs")).with_name("certificate.pem")

    def _read_setting(self, name: str) -> str:
        (found,) = self.admin.describe_configs([ConfigResource("broker", "1")]).values()
        return str(found.result(TIMEOUT_SECONDS)[name].value)

    def _wait_for_leaders(self, topic: str, partitions: int) -> None:
        def have_leaders() -> bool:
            if topic not in self.list_topics():
                return False
            ends = {TopicPartition(topic, one): OffsetSpec.latest() for one in range(partitions)}
            try:
                return all(one.result() for one in self.admin.list_offsets(ends).values())
            except KafkaException:
                return False

        eventually(have_leaders, TIMEOUT_SECONDS)
