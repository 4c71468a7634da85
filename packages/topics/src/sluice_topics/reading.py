"""Reads fixed ranges of offsets, without joining a consumer group or committing anything."""

import time
from collections.abc import Iterator, Mapping
from contextlib import closing
from typing import Any, Final

from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition

from sluice_topics.address import Topic
from sluice_topics.cluster import Cluster, explain_error
from sluice_topics.errors import TopicError
from sluice_topics.ranges import TopicVersion
from sluice_topics.settings import build_consumer_settings, read_timeout

_BATCH_RECORDS: Final = 500
_POLL_SECONDS: Final = 0.02
_HARMLESS: Final = frozenset({"GROUP_AUTHORIZATION_FAILED", "_TRANSPORT", "_WAIT_COORD"})
"""The client looks for a group coordinator that it does not need, and reconnects automatically."""


def iter_records(
    topic: Topic, version: TopicVersion, environment: Mapping[str, str]
) -> Iterator[list[Any]]:
    """Yield batches of the version's committed records, by partition and then by offset.

    Raises:
        TopicError: The broker fails, or records of the version no longer exist.
    """
    with closing(_RangeReader(topic, version, environment)) as reader:
        for partition in sorted(version.ranges):
            count = 0
            for batch in reader.read(partition):
                count += len(batch)
                yield batch
            if count != (expected := version.counts.get(partition, count)):
                first, end = version.ranges[partition]
                raise TopicError(
                    f"{topic}, partition {partition}: offsets {first} to {end - 1} had "
                    f"{expected:,} records, and now have {count:,}. Compaction has probably "
                    "removed records, so this version can no longer be read",
                    code="RecordsCompacted",
                )
    _require_available(topic, version, environment, ends_only=True)


def _require_available(
    topic: Topic, version: TopicVersion, environment: Mapping[str, str], *, ends_only: bool = False
) -> None:
    """With `ends_only`, retention may have removed records, because they were already read."""
    state = Cluster(topic.brokers, environment).describe(topic.name)
    kept = {n: (0 if ends_only else first, end) for n, (first, end) in state.offsets.items()}
    version.require_available(str(topic), state.id, kept)


class _RangeReader:
    def __init__(self, topic: Topic, version: TopicVersion, environment: Mapping[str, str]) -> None:
        self._topic, self._version, self._environment = topic, version, environment
        self._timeout = read_timeout(environment)
        self._errors: list[KafkaError] = []
        settings = build_consumer_settings(topic.brokers, environment, group="sluice-source")
        ends = {"enable.partition.eof": True, "fetch.wait.max.ms": 10}
        try:
            self._consumer = Consumer(settings | ends | {"error_cb": self._errors.append})
        except KafkaException as error:
            raise explain_error(error.args[0], topic.brokers, topic.name) from None

    def close(self) -> None:
        self._consumer.close()

    def read(self, partition: int) -> Iterator[list[Any]]:
        """Yield the records of one range.

        Its last offsets may be transaction markers or aborted records, which are never delivered.
        The range is then complete at the first later record, or at the end of the partition.
        """
        position, end = self._version.ranges[partition]
        self._consumer.assign([TopicPartition(self._topic.name, partition, position)])
        deadline = time.monotonic() + self._timeout
        while position < end:
            batch, before = [], position
            for message in self._consumer.consume(_BATCH_RECORDS, _POLL_SECONDS):
                error, offset = message.error(), message.offset() or 0
                if error is None and message.partition() == partition:
                    position = offset + 1
                    batch += [message] if offset < end else []
                elif error is not None and position < end:
                    position = self._handle(error, message, partition, position)
            if batch:
                yield batch
            if position > before:
                deadline = time.monotonic() + self._timeout
            elif time.monotonic() > deadline:
                raise self._explain_stall(partition, position)

    def _handle(self, error: KafkaError, message: Any, partition: int, position: int) -> int:
        """Return the position after an event, unless it means that records would be missing."""
        if error.name() == "_PARTITION_EOF":
            return max(position, message.offset()) if message.partition() == partition else position
        if error.name() in _HARMLESS:
            return position
        _require_available(self._topic, self._version, self._environment)
        cause = explain_error(error, self._topic.brokers, self._topic.name)
        if not cause.is_temporary:
            raise cause
        raise TopicError(
            f"{self._topic}, partition {partition}, offset {position}: the records cannot be read "
            f"({error.str()}). Check the broker's log, or leave them out with `offsets`",
            code="UnreadableRecords",
        )

    def _explain_stall(self, partition: int, position: int) -> TopicError:
        cause = f" ({self._errors[-1].str()})" if self._errors else ""
        return TopicError(
            f"{self._topic}, partition {partition}, offset {position}: the broker sent no records "
            f"for {self._timeout:g} seconds{cause}. Check that it is running, or raise "
            "SLUICE_KAFKA_TIMEOUT",
            code="BrokerUnavailable",
        )
