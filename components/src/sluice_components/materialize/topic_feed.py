"""Reads the committed records of a view's topic from given offsets, without a consumer group."""

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final, Protocol, TypeAlias

from confluent_kafka import Consumer, KafkaException, TopicPartition
from sluice_topics.address import Topic
from sluice_topics.cluster import explain_error
from sluice_topics.errors import TopicError
from sluice_topics.settings import build_consumer_settings, read_timeout

from sluice_components.errors import SourceError, StoreUnavailableError
from sluice_components.materialize.topic_events import EventReader, Events
from sluice_components.materialize.views import OnlineView

Offsets: TypeAlias = dict[int, int]
BATCH_RECORDS: Final = 5000
_BATCH_BYTES: Final = 2**23
_POLL_RECORDS: Final = 500
_POLL_SECONDS: Final = 0.005
_WAIT_SECONDS: Final = 0.5
"""How long a batch waits for records that the broker has reported."""
_HARMLESS: Final = frozenset({"GROUP_AUTHORIZATION_FAILED", "_TRANSPORT", "_WAIT_COORD"})
"""The client looks for a group coordinator that it does not need, and reconnects automatically."""


class Feed(Protocol):
    """The records of one view."""

    def read(self, offsets: Offsets, ends: Offsets) -> tuple[Events, Offsets]:
        """Return one batch from `offsets`, and the offsets after it. It may end before `ends`."""

    def peek_ends(self) -> Offsets:
        """Return the last known ends of the partitions, including open transactions."""

    def close(self) -> None:
        """Release the connections."""


@contextmanager
def explain_topic_errors(view: OnlineView) -> Iterator[None]:
    """Raise the errors of a topic as those of the view's source."""
    try:
        try:
            yield
        except KafkaException as error:
            topic = Topic.parse(view.source.path)
            raise explain_error(error.args[0], topic.brokers, topic.name) from None
    except TopicError as error:
        kind = StoreUnavailableError if error.is_temporary else SourceError
        raise kind(f"view {view.spec.name}: {error}", code=error.code) from None


class ConsumerFeed:
    """A `Feed` in this process."""

    def __init__(self, view: OnlineView) -> None:
        self._topic, self._offsets = Topic.parse(view.source.path), Offsets()
        self._idle_seconds = 0.0
        with explain_topic_errors(view):
            self._reader, self._timeout = EventReader(view), read_timeout(os.environ)
            settings = build_consumer_settings(self._topic.brokers, os.environ, group="sluice-view")
            self._consumer = Consumer(settings | {"enable.partition.eof": True})

    def read(self, offsets: Offsets, ends: Offsets) -> tuple[Events, Offsets]:
        """See `Feed`. The end of a partition may be a transaction marker, which has no message."""
        if offsets != self._offsets:
            self._consumer.assign(
                [TopicPartition(self._topic.name, *one) for one in offsets.items()]
            )
        self._offsets, offsets = {}, dict(offsets)  # after an error, the next batch seeks
        records, size, deadline = list[Any](), 0, time.monotonic() + _WAIT_SECONDS
        while len(records) < BATCH_RECORDS and size < _BATCH_BYTES:
            for message in self._consumer.consume(_POLL_RECORDS, _POLL_SECONDS):
                if message.error() is None:
                    records.append(message)
                    size += len(message)
                    offsets[message.partition() or 0] = (message.offset() or 0) + 1
                else:
                    self._handle_event(message, offsets)
            if all(offsets[one] >= end for one, end in ends.items()) or time.monotonic() > deadline:
                break
        self._require_progress(not records and any(offsets[one] < ends[one] for one in ends))
        events, self._offsets = self._reader.read(records), offsets
        return events, offsets

    def peek_ends(self) -> Offsets:
        """See `Feed`."""
        places = (TopicPartition(self._topic.name, one) for one in self._offsets)
        return {
            one.partition: self._consumer.get_watermark_offsets(one, cached=True)[1]
            for one in places
        }

    def close(self) -> None:
        """See `Feed`."""
        self._consumer.close()

    def _require_progress(self, is_stalled: bool) -> None:
        self._idle_seconds = self._idle_seconds + _WAIT_SECONDS if is_stalled else 0.0
        if self._idle_seconds > self._timeout:
            raise TopicError(
                f"{self._topic} has new records, but the broker sent none for {self._timeout:g} "
                "seconds. Check that all brokers are reachable, or raise SLUICE_KAFKA_TIMEOUT",
                code="BrokerUnavailable",
            )

    def _handle_event(self, message: Any, offsets: Offsets) -> None:
        error, partition = message.error(), message.partition()
        if error.name() == "_PARTITION_EOF":
            offsets[partition] = max(offsets[partition], message.offset())
        elif error.name() == "_AUTO_OFFSET_RESET":
            raise TopicError(
                f"{self._topic}, partition {partition}: the broker no longer has the offset "
                f"{offsets.get(partition)}. If this persists, run `sluice features fill --rebuild`",
                code="OffsetsRemoved",
            )
        elif error.name() not in _HARMLESS:
            raise KafkaException(error)
