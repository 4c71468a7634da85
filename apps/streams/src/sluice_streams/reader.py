"""Reads one topic in a consumer group, in batches, and reports its lag and what happens to it.

A value from Kafka Connect or Debezium is unwrapped to its row.
"""

import hashlib
import os
import socket
import threading
import time
from collections.abc import Generator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from typing import Any, Final

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, TopicPartition
from sluice_core.text import format_count
from sluice_topics.address import Brokers
from sluice_topics.changes import UNCHANGED, WRITES, detect_format, read_value
from sluice_topics.cluster import Cluster, TopicState, explain_error
from sluice_topics.connect import is_wrapped
from sluice_topics.errors import TopicError
from sluice_topics.formats import VALUE_SCHEMA, BadRecord, Decoded, Decoder
from sluice_topics.metadata import read_header
from sluice_topics.settings import build_consumer_settings, read_timeout

from sluice_streams.worker import Context, WorkerStatus

CHECK_SECONDS = 2.0
SESSION_SECONDS = 10
"""After this long, the group gives the partitions of a dead consumer to the others."""
_EVENTS_AT_CLOSE = 100
_RESTART_CODES = frozenset(
    {"ILLEGAL_GENERATION", "UNKNOWN_MEMBER_ID", "REBALANCE_IN_PROGRESS", "_ASSIGNMENT_LOST"}
)
_FENCED_CODES = frozenset({"FENCED_INSTANCE_ID", "PRODUCER_FENCED", "_FENCED"})
_TOO_LARGE_CODES = frozenset({"MSG_SIZE_TOO_LARGE", "RECORD_LIST_TOO_LARGE"})

_DELETED: Final = BadRecord(
    code="RowDeleted", reason="The change event is a deletion without a row"
)


@dataclass(slots=True)
class _Progress:
    """The offsets of one assigned partition."""

    read: int
    """The offset after the last record that was returned."""
    done: int
    """Everything before this has been processed."""
    end: int = 0
    """The last end that was reached. Transaction markers can put it beyond the last record."""
    waiting_since: float | None = None
    """The time of the first unprocessed record, or of the one before it."""
    read_until: float | None = None
    """The time of the last record that was returned."""


class Reader:
    """A member of a worker's consumer group. After an error, close it and open another.

    A new group starts at the first record. The eager rebalance protocol revokes partitions only
    inside `read`, so a batch either commits under its generation or is refused by the broker.
    """

    def __init__(self, context: Context, status: WorkerStatus, topic: str, *others: str) -> None:
        """Connect and subscribe. Use `open_reader`, which converts errors and closes the reader."""
        self._status, self._topic, self._others = status, topic, others
        self.brokers = Brokers.parse(context.stream.brokers)
        self._cluster = Cluster(self.brokers, os.environ)
        self._state, *_ = map(self._cluster.describe, (topic, *others))
        self._note_identity()
        self._problem: TopicError | None = None
        self._failure: Exception | None = None
        self._progress: dict[int, _Progress] = {}
        self._offsets: dict[int, int] = {}
        self.group_metadata: Any = None
        """The generation in which the partitions were assigned, which fences a late commit."""
        group = context.group(status.name)
        settings = build_consumer_settings(self.brokers, os.environ, group=group) | {
            "group.protocol": "classic",
            "partition.assignment.strategy": "range",
            "session.timeout.ms": SESSION_SECONDS * 1000,
            "heartbeat.interval.ms": 1000,
            "topic.metadata.refresh.interval.ms": 3000,
            "enable.partition.eof": True,
            # A small record takes about 500 bytes in the queue, which the limit in bytes ignores.
            "queued.min.messages": 15_000,
            "fetch.max.bytes": 1 << 20,
        }
        if context.settings.stream_home:
            settings["group.instance.id"] = _name_member(context, self._state)
        self._closing = threading.Event()
        self._lock = threading.Lock()
        self._consumer = Consumer(settings)
        self._consumer.subscribe([topic], on_assign=self._on_assign, on_revoke=self._revoke)
        threading.Thread(target=self._check, name=f"{status.name}-check", daemon=True).start()

    @property
    def offsets(self) -> list[TopicPartition]:
        """The offsets to commit for the last batch, with the topic's ID as their metadata."""
        return [TopicPartition(self._topic, *one, self._state.id) for one in self._offsets.items()]

    @property
    def lasting_problem(self) -> TopicError | None:
        """Why this reader cannot continue, such as a deleted topic."""
        return problem if (problem := self._problem) and not problem.is_temporary else None

    def read(self, limit: int, seconds: float) -> list[Message]:
        """Return up to `limit` records within `seconds`. Commit them before the next call."""
        if problem := self.lasting_problem:
            raise problem
        messages = self._consumer.consume(limit, seconds)
        if self._failure is not None:
            raise self._failure
        batch = self._accept(messages)
        if not batch:
            self.mark_done()
        self._report_lag()
        return batch

    def commit(self) -> None:
        """Commit the last batch, for a worker that has no transaction."""
        self._consumer.commit(offsets=self.offsets, asynchronous=False)
        self.mark_done()

    def mark_done(self) -> None:
        """Report that the last batch has been committed."""
        for progress in self._progress.values():
            progress.done = max(progress.read, progress.end)
            progress.waiting_since = None if progress.end >= progress.read else progress.read_until
        self._report_lag()
        is_settled = bool(self._offsets) or not self._status.lag_records
        if problem := self._problem:
            self._status.report_waiting(problem.code, str(problem))
        elif self.group_metadata is not None and is_settled:  # not between two failing attempts
            self._status.report_running()

    def close(self) -> None:
        """Leave the group without committing.

        A pending assignment is served first. If `close` finds one, librdkafka 2.16 adds a
        revocation, whose callback can hold the GIL forever while it waits for the ended group.
        """
        self._closing.set()
        with suppress(KafkaException):
            self._consumer.consume(_EVENTS_AT_CLOSE, 0)
        with suppress(KafkaException):
            self._consumer.close()

    def _note_identity(self) -> None:
        known = self._status.topic_ids
        if self._state.id in known:
            return
        known.append(self._state.id)
        if len(known) > 1:
            self._status.partitions = 0
            self._status.report_notice(
                code="TopicRecreated",
                message=f"{self._topic} was deleted and created again, and is read from its start."
                " Records of the old topic that had not been read are lost",
            )

    def _accept(self, messages: list[Message]) -> list[Message]:
        """Drop what a rebalance during the call has outdated, and what it makes arrive twice."""
        batch: list[Message] = []
        last: dict[int, Any] = {}
        for message in messages:
            if (error := message.error()) is not None:
                self._handle_event(error, message)
                continue
            record: Any = message
            partition, offset = record.partition(), record.offset()
            progress = self._progress.get(partition)
            if progress is None or offset < progress.read:
                continue
            if partition not in last:
                progress.waiting_since = _read_time(message)
            progress.read, last[partition] = offset + 1, message
            batch.append(message)
        for partition, message in last.items():
            self._progress[partition].read_until = _read_time(message)
        self._offsets = {partition: self._progress[partition].read for partition in last}
        return batch

    def _handle_event(self, error: KafkaError, event: Any) -> None:
        if error.name() == "_PARTITION_EOF":
            if progress := self._progress.get(event.partition()):
                progress.end = event.offset()
        elif error.name() == "_AUTO_OFFSET_RESET":
            self._refresh()  # raises if the cause is a recreated topic
            raise TopicError(
                f"The next record of partition {event.partition()} of {self._topic} no longer"
                " exists. Reading continues with the oldest one",
                code="OffsetsRemoved",
            )
        else:
            raise KafkaException(error)

    def _on_assign(self, consumer: Consumer, partitions: list[TopicPartition]) -> None:
        """Keep an error for `read`, because the client garbles one that a callback raises."""
        try:
            if self._closing.is_set():
                consumer.assign([])
            else:
                self._assign(consumer, partitions)
        except (KafkaException, TopicError) as error:
            self._failure = error

    def _assign(self, consumer: Consumer, partitions: list[TopicPartition]) -> None:
        """Start at the committed offsets, which waits for the last owner's open transaction."""
        self.group_metadata = consumer.consumer_group_metadata()
        committed = self._fetch_committed(consumer, partitions) if partitions else []
        if failed := [one.error for one in committed if one.error]:
            raise KafkaException(failed[0])
        state = self._refresh()
        starts = self._find_starts(committed, state)
        consumer.assign([TopicPartition(self._topic, *one) for one in starts.items()])
        self._progress = {one: _Progress(read=start, done=start) for one, start in starts.items()}

    def _fetch_committed(
        self, consumer: Consumer, partitions: list[TopicPartition]
    ) -> list[TopicPartition]:
        try:
            return consumer.committed(partitions, read_timeout(os.environ))
        except KafkaException as error:
            if error.args[0].name() != "_TIMED_OUT":
                raise
        self._refresh()  # raises if the broker is unavailable
        raise TopicError(
            f"{self.brokers} responds, but does not return the committed offsets of {self._topic}."
            " If this lasts, check the group's coordinator, and look for a hanging transaction"
            " with `kafka-transactions.sh find-hanging`",
            code="OffsetsPending",
        )

    def _revoke(self, *_: object) -> None:
        self._progress = {}

    def _find_starts(self, committed: list[TopicPartition], state: TopicState) -> dict[int, int]:
        """Return the first offset to read in each partition, and report those that are gone.

        Kafka deletes a topic's offsets with it, but a batch in progress can commit them again.
        An unknown ID does not prove that, because a mirrored cluster has its own IDs.
        """
        starts, removed, deleted_ids = {}, {}, self._status.topic_ids[:-1]
        for one in committed:
            first, end = state.offsets.get(one.partition, (0, 0))
            starts[one.partition] = first
            if one.offset < 0 or one.metadata in deleted_ids:
                continue
            if one.offset < first:
                removed[one.partition] = range(one.offset, first)
            elif one.offset > end and self._is_beyond_log(one):
                self._status.report_notice(
                    code="OffsetsReset",
                    message=f"The committed offset {one.offset} is beyond the end of partition"
                    f" {one.partition} of {self._topic}, so the partition is read again from its"
                    " start. Check whether it was recreated",
                )
            else:
                starts[one.partition] = one.offset
        if removed:
            self._status.report_notice("OffsetsRemoved", _describe_removed(self._topic, removed))
        return starts

    def _is_beyond_log(self, committed: TopicPartition) -> bool:
        """Count open transactions too, as Kafka's tools do when they reset a group to the end."""
        with self._lock:
            end = self._cluster.find_high_watermark(self._topic, committed.partition)
        return committed.offset > end

    def _check(self) -> None:
        """Follow the topic in the background, so that the lag grows while the worker is blocked."""
        while not self._closing.wait(CHECK_SECONDS):
            try:
                self._refresh()
                self._require_others()
            except TopicError as error:
                self._problem = error
                if not self._closing.is_set():  # the worker may be blocked in a commit
                    self._status.report_waiting(error.code, str(error))
                if not error.is_temporary:
                    return
            else:
                self._problem = None
                self._report_lag()

    def _require_others(self) -> None:
        for topic in self._others:
            with self._lock:
                self._cluster.describe(topic)

    def _refresh(self) -> TopicState:
        with self._lock:
            state = self._cluster.describe(self._topic)
            if state.id != self._state.id:
                message = f"The topic {self._topic} was deleted and created again"
                raise TopicError(message, code="TopicRecreated")
            self._state = state
            before, self._status.partitions = self._status.partitions, len(state.offsets)
        if 0 < before < len(state.offsets):
            self._status.report_notice(
                code="PartitionsAdded",
                message=f"{self._topic} has grown from {before} to"
                f" {len(state.offsets)} partitions. The new ones are read from their start",
            )
        return state

    def _report_lag(self) -> None:
        if self._closing.is_set():
            return
        records, oldest_at, ends = 0, time.time(), self._state.offsets
        for partition, progress in self._progress.items():
            waiting = max(ends.get(partition, (0, 0))[1], progress.read) - progress.done
            if waiting > 0:
                records += waiting
                oldest_at = min(oldest_at, progress.waiting_since or oldest_at)
        self._status.report_lag(records, oldest_at)


@contextmanager
def open_reader(
    context: Context, status: WorkerStatus, topic: str, *others: str
) -> Generator[Reader]:
    """Yield a reader, and convert the errors of all Kafka clients in the block.

    `others` are the topics that the worker writes to, which must exist too.

    Raises:
        TopicError: The topic cannot be read, or a commit has failed.
    """
    brokers = Brokers.parse(context.stream.brokers)
    reader = None
    try:
        with closing(reader := Reader(context, status, topic, *others)):
            yield reader
    except KafkaException as error:
        # A write to a deleted topic only times out.
        known = reader.lasting_problem if reader else None
        raise known or explain_group_error(error.args[0], brokers) from None


def name_instance(context: Context) -> str:
    """Return a name that a restart keeps: that of the Pod, or one for the state directory."""
    home, host = context.settings.stream_home, socket.gethostname()
    return _digest(f"{host}:{home.resolve()}") if home else host


def _name_member(context: Context, state: TopicState) -> str:
    """Return a static member ID, with which a restarted process resumes at once.

    The group returns a static member's old assignment, so the ID changes with the partitions. Pods
    have no such ID, because a static member keeps its partitions for a while after it has stopped.
    """
    return _digest(f"{name_instance(context)}:{state.id}:{len(state.offsets)}")


def _describe_removed(topic: str, removed: dict[int, range]) -> str:
    """List the offsets last, because the status shortens a long message."""
    records = format_count(sum(map(len, removed.values())), "record")
    places = (f"{gap[0]} to {gap[-1]} of partition {one}" for one, gap in removed.items())
    return (
        f"Retention removed up to {records} of {topic} before they were read. Increase the"
        f" topic's retention, or add replicas. The offsets were {', '.join(places)}"
    )


def _digest(text: str) -> str:
    return hashlib.sha256(os.fsencode(text)).hexdigest()[:16]


def _read_time(message: Message) -> float:
    milliseconds = message.timestamp()[1]
    return milliseconds / 1000 if milliseconds > 0 else time.time()


def explain_group_error(error: KafkaError, brokers: Brokers) -> TopicError:
    """Convert an error of a group member or of its transactional producer."""
    name, detail = error.name(), error.str().rstrip(". ")
    if name in _RESTART_CODES or name == "_MAX_POLL_EXCEEDED":
        message = f"The consumer lost its partitions ({detail}), and is joining its group again"
        return TopicError(message, code="PartitionsLost")
    if name in _FENCED_CODES or name == "_FATAL":
        return TopicError(
            f"The broker has fenced this client ({detail}). If this recurs, check whether two"
            " processes use the same state directory",
            code="ClientFenced",
        )
    if name in _TOO_LARGE_CODES or name == "INVALID_RECORD":
        return TopicError(
            f"{brokers} refuses a record ({detail}). Check that the topics to write to accept"
            " 1 MB (max.message.bytes), and that they are compacted only if all records have keys",
            code="RecordRefused",
        )
    return explain_error(error, brokers)


def read_fields(message: Any, decoder: Decoder, *, keep_envelope: bool = False) -> Decoded:
    """Return the fields of a message's row. A value that Debezium has left out is absent.

    With `keep_envelope`, a model that was trained without `changes` still finds its inputs.

    Raises:
        TopicError: The schema registry is unavailable.
    """
    fields = decoder.decode(message.value(), read_header(message, VALUE_SCHEMA))
    if isinstance(fields, BadRecord) or (kind := detect_format(fields)) is None:
        return fields
    change = read_value(message, decoder, kind)
    if isinstance(change, BadRecord):
        return change
    if change.operation not in WRITES:
        return _DELETED
    row = change.fields
    if keep_envelope and is_wrapped(fields):
        row = {"payload": fields["payload"]} | row
    elif keep_envelope:
        row = fields | row
    return {name: cell for name, cell in row.items() if cell != UNCHANGED}
