"""The worker that publishes a deployment's predictions from the ledger to a topic, each once.

The replicas form a consumer group on the topic, but read nothing. The member that is assigned
partition 0 publishes. Each page commits in one transaction with the ledger's cursor, which is
stored as that partition's offset. All replicas share a transactional ID, so a new publisher fences
the previous one and ends its transaction.

Kafka deletes the offsets of an unused group, and a restored ledger reuses sequence numbers. The
publisher therefore also writes each page's range to a ledger document before its transaction, and
an empty range after it. The offset only decides whether an interrupted page was committed.
"""

import os
import time
from collections.abc import Iterator
from contextlib import closing
from typing import Any, NamedTuple

import orjson
from confluent_kafka import OFFSET_END, Consumer, KafkaException, TopicPartition
from prometheus_client import Counter
from sluice_ledger.errors import StoreError
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import DocumentKey, DocumentKind
from sluice_ledger.prediction_log import PredictionPage
from sluice_topics.address import Brokers
from sluice_topics.cluster import Cluster
from sluice_topics.settings import build_consumer_settings, read_timeout

from sluice_streams.reader import SESSION_SECONDS, explain_group_error
from sluice_streams.scoring.messages import Outgoing
from sluice_streams.scoring.transactions import TransactionalWriter
from sluice_streams.worker import Context, WorkerStatus

POLL_SECONDS = 0.5
IDLE_SECONDS = 10.0
"""How often an idle publisher commits, which detects an unavailable broker or a restored ledger."""


class _Range(NamedTuple):
    """The ledger's cursors before and after a page."""

    start: int
    end: int


class _Checkpoint:
    """The document with the range of the latest page."""

    def __init__(self, ledger: Ledger, deployment: str, topic: str) -> None:
        self._ledger = ledger
        self._key = DocumentKey(kind=DocumentKind.LOG_CURSOR, deployment=deployment, name=topic)
        self._version = 0

    def load(self) -> _Range:
        document = self._ledger.get_document(self._key)
        self._version = document.version if document else 0
        return _Range(**orjson.loads(document.body)) if document else _Range(0, 0)

    def save(self, page: _Range) -> None:
        body = orjson.dumps(page._asdict()).decode()
        version = self._ledger.put_document(self._key, body, self._version)
        if version is None:
            raise StoreError(
                "The position of the prediction log has changed in the ledger, because another"
                " replica took over or the ledger was restored. Publishing resumes from there",
                code="LogPositionChanged",
            )
        self._version = version


class _Membership:
    """A member of the group that selects the publisher, and holds the cursor as its offset."""

    def __init__(self, brokers: Brokers, group: str, topic: str) -> None:
        self.brokers, self._topic = brokers, topic
        self.offsets: list[TopicPartition] = []
        self.group_metadata: Any = None
        """Set while this member has an assignment, and replaced by each rebalance."""
        self.is_publisher = False
        settings = build_consumer_settings(brokers, os.environ, group=group) | {
            "group.protocol": "classic",
            "partition.assignment.strategy": "range",
            "session.timeout.ms": SESSION_SECONDS * 1000,
            "heartbeat.interval.ms": 1000,
        }
        self._consumer = Consumer(settings)
        self._consumer.subscribe([topic], on_assign=self._assign, on_revoke=self._revoke)

    def poll(self, seconds: float) -> None:
        """Wait, and handle rebalances."""
        event = self._consumer.poll(seconds)
        if event is not None and (error := event.error()):
            raise KafkaException(error)

    def read_offset(self) -> int:
        """Return the committed cursor, or a negative number if there is none."""
        wanted = [TopicPartition(self._topic, 0)]
        (found,) = self._consumer.committed(wanted, read_timeout(os.environ))
        if found.error:
            raise KafkaException(found.error)
        return found.offset

    def move_to(self, cursor: int) -> None:
        """Set the cursor that the next transaction commits."""
        self.offsets = [TopicPartition(self._topic, 0, cursor)]

    def mark_done(self) -> None:
        """See `Position.mark_done`."""
        self.offsets = []

    def close(self) -> None:
        self._consumer.close()

    def _assign(self, consumer: Consumer, partitions: list[TopicPartition]) -> None:
        ends = [TopicPartition(one.topic, one.partition, OFFSET_END) for one in partitions]
        consumer.assign(ends)
        consumer.pause(ends)
        self.group_metadata = consumer.consumer_group_metadata()
        self.is_publisher = any(one.partition == 0 for one in partitions)

    def _revoke(self, *_: object) -> None:
        self.group_metadata, self.is_publisher = None, False


class LogPublisher:
    """Publishes the predictions that the ledger has, starting with its oldest one."""

    def __init__(self, context: Context, topic: str) -> None:
        self._topic = topic
        text = "Predictions that were published to the log topic"
        counter = Counter("sluice_stream_logged", text, ["deployment"], registry=context.registry)
        self._logged = counter.labels(context.deployment)

    def run(self, context: Context, status: WorkerStatus) -> None:
        """Publish, or stand by for another replica, until the process stops.

        Raises:
            TopicError: Kafka is unavailable. The predictions wait in the ledger.
            LedgerError: The ledger is unavailable.
        """
        brokers = Brokers.parse(context.stream.brokers)
        with closing(context.open_ledger()) as ledger:
            # Report the lag first, so that it grows while the broker is unavailable.
            latest = _Checkpoint(ledger, context.deployment, self._topic).load()
            _report_lag(status, ledger.read_predictions(context.deployment, latest.end))
            Cluster(brokers, os.environ).describe(self._topic)
            try:
                with closing(
                    _Membership(brokers, context.group(status.name), self._topic)
                ) as group:
                    self._take_turns(group, ledger, context, status)
            except KafkaException as error:
                raise explain_group_error(error.args[0], brokers) from None

    def _take_turns(
        self, group: _Membership, ledger: Ledger, context: Context, status: WorkerStatus
    ) -> None:
        while not context.stop.is_set():
            group.poll(POLL_SECONDS)
            if group.is_publisher:
                self._publish(group, ledger, context, status)
            elif group.group_metadata is not None:
                status.report_lag(0)
                status.report_running()

    def _publish(
        self, group: _Membership, ledger: Ledger, context: Context, status: WorkerStatus
    ) -> None:
        """Publish until the next rebalance."""
        generation = group.group_metadata
        writer = TransactionalWriter(group, context.group(status.name))
        checkpoint = _Checkpoint(ledger, context.deployment, self._topic)
        latest = checkpoint.load()
        cursor = latest.end if group.read_offset() >= latest.end else latest.start
        # This fails if another publisher has started since, and replaces an outdated offset.
        group.move_to(cursor)
        writer.commit({})
        idle_until = 0.0
        while group.group_metadata is generation and not context.stop.is_set():
            page = ledger.read_predictions(context.deployment, cursor)
            _report_lag(status, page)
            if page.predictions or time.monotonic() > idle_until:
                checkpoint.save(_Range(cursor, page.cursor))
                group.move_to(page.cursor)
                writer.commit({self._topic: _encode(page, context.deployment)})
                self._logged.inc(len(page.predictions))
                cursor, idle_until = page.cursor, time.monotonic() + IDLE_SECONDS
                checkpoint.save(_Range(cursor, cursor))
            status.report_running()
            if not page.has_more:
                status.report_lag(0)
            group.poll(0 if page.has_more else POLL_SECONDS)


def _report_lag(status: WorkerStatus, page: PredictionPage) -> None:
    """Report one page at most, because the ledger does not count the rest."""
    status.report_lag(len(page.predictions), page.predictions[0].at if page.predictions else None)


def _encode(page: PredictionPage, deployment: str) -> Iterator[Outgoing]:
    for one in page.predictions:
        fields = {name: getattr(one, name) for name in one.__dataclass_fields__}
        yield Outgoing(one.request_id.encode(), orjson.dumps({"deployment": deployment, **fields}))
