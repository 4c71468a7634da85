"""Reads and decodes the records of a view's topic with Spark Structured Streaming.

Spark's checkpoint is temporary. Each query starts at the offsets in the online store, and only the
job's write to that store makes a batch count.
"""

import json
import logging
import os
import re
from collections import deque
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

import pyarrow as pa
from sluice_topics.address import Topic
from sluice_topics.errors import TopicError
from sluice_topics.settings import build_client_settings

from sluice_components.materialize.topic_events import EventReader, Events, combine
from sluice_components.materialize.topic_feed import BATCH_RECORDS, Offsets, explain_topic_errors
from sluice_components.materialize.views import OnlineView
from sluice_components.project.spark import SparkSettings
from sluice_components.spark.session import SparkSession
from sluice_components.spark.stream import Stream

TRIGGER_RECORDS: Final = 100_000
_WAIT_SECONDS: Final = 0.5
_COLUMNS: Final = (
    "key",
    "value",
    "partition",
    "offset",
    "unix_millis(timestamp) AS milliseconds",
    "headers",
)
_SECRETS: Final = frozenset({"kafka.sasl.jaas.config", "kafka.ssl.keystore.key"})
_PROTECTED: Final = re.compile(
    r"^sc://(localhost|127\.0\.0\.1|\[::1\])([:/]|$)|;use_ssl=(?i:true)(;|$)|;token="
)
"""PySpark also uses TLS if there is a token."""
logger: Final = logging.getLogger("sluice")
_Piece = tuple[Events, Offsets]


class SparkFeed:
    """A `Feed` whose records are decoded on the workers of a cluster."""

    def __init__(self, view: OnlineView, settings: SparkSettings) -> None:
        self._view, self._topic = view, Topic.parse(view.source.path)
        with explain_topic_errors(view):
            self._nothing = EventReader(view).read([])
            self._options = build_options(self._topic, os.environ)
        if warning := describe_exposure(self._options, settings):
            logger.warning("view %s: %s", view.spec.name, warning)
        self._session = SparkSession(settings)
        self._stream: Stream | None = None
        self._offsets, self._pieces = Offsets(), deque[_Piece]()

    def read(self, offsets: Offsets, ends: Offsets) -> _Piece:
        """See `Feed`."""
        if self._stream is None or offsets != self._offsets:
            self._stream = self._restart(offsets)
        is_behind = any(offsets[one] < end for one, end in ends.items())
        if not self._pieces and (batch := self._stream.take(_WAIT_SECONDS * is_behind)):
            self._pieces.extend(piece for task in batch.results for piece in task)
            last = json.loads(batch.offsets)[self._topic.name]
            self._pieces.append((self._nothing, {int(one): end for one, end in last.items()}))
        taken, rows = [self._nothing], 0
        while self._pieces and rows < BATCH_RECORDS:
            events, after = self._pieces.popleft()
            taken.append(events)
            offsets, rows = offsets | after, rows + len(events.rows)
        self._offsets = offsets
        return combine(taken), offsets

    def peek_ends(self) -> Offsets:
        """Return nothing, because Spark does not report open transactions."""
        return {}

    def close(self) -> None:
        """Stop the query, and release the session."""
        if self._stream:
            self._stream.stop()
        self._session.close()

    def _restart(self, offsets: Offsets) -> Stream:
        if self._stream:
            self._stream.stop()
        self._pieces.clear()
        options = self._options | {
            "includeHeaders": "true",
            "assign": json.dumps({self._topic.name: sorted(offsets)}),
            "startingOffsets": json.dumps({self._topic.name: offsets}),
        }
        return self._session.start_stream("kafka", options, _COLUMNS, partial(_decode, self._view))


def build_options(topic: Topic, environment: Mapping[str, str]) -> dict[str, str]:
    """Translate the settings of Sluice's Kafka client to those of Spark's. They hold secrets."""
    ours = build_client_settings(topic.brokers, environment)
    found = {name: ours[name] for name in ("bootstrap.servers", "security.protocol")}
    found["isolation.level"] = "read_committed"  # by default, Spark also reads aborted records
    found["allow.auto.create.topics"] = "false"
    if ours.get("sasl.mechanism") == "OAUTHBEARER":
        raise TopicError(
            "Spark cannot follow a topic with OAuth or AWS IAM. Follow it without `engine.spark`",
            code="InvalidKafkaSetting",
        )
    if mechanism := ours.get("sasl.mechanism"):
        module = "plain.PlainLoginModule" if mechanism == "PLAIN" else "scram.ScramLoginModule"
        user, password = (
            json.dumps(ours[name], ensure_ascii=False)
            for name in ("sasl.username", "sasl.password")
        )
        found["sasl.mechanism"] = mechanism
        found["sasl.jaas.config"] = (
            f"org.apache.kafka.common.security.{module} required "
            f"username={user} password={password};"
        )
    for name, theirs, store in (
        ("ssl.ca.pem", "ssl.truststore.certificates", "truststore"),
        ("ssl.certificate.pem", "ssl.keystore.certificate.chain", "keystore"),
        ("ssl.key.pem", "ssl.keystore.key", "keystore"),
        ("ssl.key.password", "ssl.key.password", "keystore"),
    ):
        if name in ours:
            found |= {theirs: ours[name], f"ssl.{store}.type": "PEM"}
    options = {f"kafka.{name}": value for name, value in found.items()}
    return options | {"maxOffsetsPerTrigger": str(TRIGGER_RECORDS), "failOnDataLoss": "true"}


def describe_exposure(options: Mapping[str, str], settings: SparkSettings) -> str:
    """Return a warning if secrets in the options would cross the network unencrypted, or ""."""
    if _SECRETS.isdisjoint(options) or _PROTECTED.search(settings.address):
        return ""
    return (
        f"the Kafka password or private key is sent to {settings.title} without TLS; put a TLS"
        " proxy in front of Spark Connect, and add /;use_ssl=true to its address"
    )


@dataclass(frozen=True, slots=True)
class _Message:
    """A row of Spark's source, with the methods of the Kafka client's messages."""

    row: tuple[bytes | None, bytes | None, int, int, int, list[dict[str, Any]] | None]

    def key(self) -> bytes | None:
        return self.row[0]

    def value(self) -> bytes | None:
        return self.row[1]

    def partition(self) -> int:
        return self.row[2]

    def offset(self) -> int:
        return self.row[3]

    def timestamp(self) -> tuple[int, int]:
        return 0, self.row[4]

    def headers(self) -> list[tuple[str, bytes | None]]:
        return [(one["key"], one["value"]) for one in self.row[5] or ()]


def _decode(view: OnlineView, batches: Iterable[pa.RecordBatch]) -> list[_Piece]:
    """Runs on a worker, with a range of one partition in the order of its offsets."""
    with explain_topic_errors(view):
        reader, pieces = EventReader(view), []
        for batch in batches:
            rows = zip(*(column.to_pylist() for column in batch.columns), strict=True)
            messages = list(map(_Message, rows))
            for start in range(0, len(messages), BATCH_RECORDS):
                chosen = messages[start : start + BATCH_RECORDS]
                after = {one.partition(): one.offset() + 1 for one in chosen}
                pieces.append((reader.read(chosen), after))
        return pieces
