"""Looks up topics and offsets, and converts the client's errors. It reads no records."""

import os
from collections.abc import Iterable, Mapping
from concurrent.futures import Future, wait
from dataclasses import dataclass
from typing import Any, Final

from confluent_kafka import (
    IsolationLevel,
    KafkaError,
    KafkaException,
    TopicCollection,
    TopicPartition,
)
from confluent_kafka.admin import (  # type: ignore[attr-defined]
    AdminClient,
    ConfigResource,
    OffsetSpec,
)

from sluice_topics.address import Brokers
from sluice_topics.errors import TopicError
from sluice_topics.settings import PREFIX, build_client_settings, read_timeout

_ATTEMPTS: Final = 2
"""How often all brokers must refuse the connection before a request fails."""
_UNKNOWN: Final = (KafkaError.UNKNOWN_TOPIC_OR_PART, KafkaError._UNKNOWN_TOPIC)  # noqa: SLF001
_FORBIDDEN: Final = (
    KafkaError.TOPIC_AUTHORIZATION_FAILED,
    KafkaError.GROUP_AUTHORIZATION_FAILED,
    KafkaError.CLUSTER_AUTHORIZATION_FAILED,
    KafkaError.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
)


def explain_error(error: KafkaError, brokers: Brokers, topic: str = "") -> TopicError:
    """Convert an error of the client, from an exception, a message or `error_cb`."""
    where = f"{brokers}/{topic}" if topic else str(brokers)
    detail = error.str().split(" (after ")[0].rstrip(". ")
    if error.code() in _UNKNOWN:
        subject = f"The topic {where}" if topic else f"A topic on {where}"
        message = f"{subject} does not exist. Check its name, or create it"
        return TopicError(message, code="UnknownTopic")
    if error.name() in {"_AUTHENTICATION", "SASL_AUTHENTICATION_FAILED"}:
        other = "OAUTH_*, or the AWS credentials" if "token" in detail else "MECHANISM"
        return TopicError(
            f"Authentication to {where} failed ({detail}). "
            f"Check {PREFIX}USERNAME, {PREFIX}PASSWORD and {PREFIX}{other}",
            code="KafkaAuthentication",
        )
    if error.code() in _FORBIDDEN:
        message = f"Access to {where} is denied ({detail}). Check the ACLs of the Kafka user"
        return TopicError(message, code="KafkaAuthorization")
    if error.name() == "_SSL":
        return TopicError(
            f"The TLS connection to {where} failed ({detail}). Check {PREFIX}CA_FILE, and "
            f"{PREFIX}CERTIFICATE_FILE and {PREFIX}KEY_FILE if the broker requires a certificate",
            code="KafkaTls",
        )
    if error.name() == "_INVALID_ARG":
        message = f"The {PREFIX}* settings for {where} are invalid: {detail}"
        return TopicError(message, code="InvalidKafkaSetting")
    if error.name() == "_ALL_BROKERS_DOWN":  # its text counts brokers, sometimes as "0/2"
        detail = "no broker accepted the connection"
    if os.environ.get(f"{PREFIX}OAUTH_TOKEN_URL"):  # the client retries it without an error
        detail += f", or {PREFIX}OAUTH_TOKEN_URL does not respond"
    return TopicError(
        f"{where} is unavailable ({detail}). Check that the broker is running at this address, "
        f"and whether it requires TLS (kafkas://) or {PREFIX}USERNAME",
        code="BrokerUnavailable",
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class TopicState:
    """The identity and extent of a topic."""

    id: str
    """Kafka's topic id, which changes when the topic is deleted and created again."""
    offsets: Mapping[int, tuple[int, int]]
    """Each partition's first offset and last stable offset, which is where open transactions begin.

    The difference is not a count of records: transaction markers and aborted records have offsets.
    """


class Cluster:
    """A connection for metadata. Its methods raise `TopicError`, and fail early if they can."""

    def __init__(self, brokers: Brokers, environment: Mapping[str, str]) -> None:
        self.brokers = brokers
        self._timeout = read_timeout(environment)
        self._errors: list[KafkaError] = []
        self._is_new = True
        settings = build_client_settings(brokers, environment)
        settings["error_cb"] = self._errors.append
        try:
            self._admin = AdminClient(settings)
        except KafkaException as error:
            raise explain_error(error.args[0], brokers) from None

    def describe(self, topic: str) -> TopicState:
        """Return the state of a topic, without creating it."""
        self._forget_errors()
        names = TopicCollection([topic])
        pending = self._admin.describe_topics(names, request_timeout=self._timeout)
        found = self._wait(pending[topic], topic)
        partitions = sorted(one.id for one in found.partitions)
        spec: Any = OffsetSpec  # its methods have no annotations
        first = self._list_offsets(topic, partitions, spec.earliest())
        end = self._list_offsets(topic, partitions, spec.latest())
        offsets = {one: (first[one], max(first[one], end[one])) for one in partitions}
        # Kafka's own tools show the id in the URL-safe alphabet.
        topic_id = str(found.topic_id).replace("+", "-").replace("/", "_")
        return TopicState(id=topic_id, offsets=offsets)

    def is_compacted(self, topic: str) -> bool | None:
        """Return whether a topic is compacted, or None if its configuration cannot be read."""
        wanted = [ConfigResource("topic", topic)]
        (pending,) = self._admin.describe_configs(wanted, request_timeout=self._timeout).values()
        try:
            return "compact" in (self._wait(pending, topic)["cleanup.policy"].value or "")
        except (TopicError, KeyError):  # it needs a permission that reading does not
            return None

    def find_offsets(
        self, topic: str, partitions: Iterable[int], milliseconds: int
    ) -> dict[int, int]:
        """Return the first offset with this timestamp or a later one, where a partition has one."""
        found = self._list_offsets(topic, partitions, OffsetSpec.for_timestamp(milliseconds))
        return {partition: offset for partition, offset in found.items() if offset >= 0}

    def find_high_watermark(self, topic: str, partition: int) -> int:
        """Return the end of a partition, including open transactions."""
        spec: Any = OffsetSpec
        level = IsolationLevel.READ_UNCOMMITTED
        return self._list_offsets(topic, [partition], spec.latest(), level)[partition]

    def _list_offsets(
        self,
        topic: str,
        partitions: Iterable[int],
        which: Any,
        level: IsolationLevel = IsolationLevel.READ_COMMITTED,
    ) -> dict[int, int]:
        pending = self._admin.list_offsets(
            {TopicPartition(topic, one): which for one in partitions},
            isolation_level=level,
            request_timeout=self._timeout,
        )
        return {key.partition: self._wait(one, topic).offset for key, one in pending.items()}

    def _forget_errors(self) -> None:
        """Drop old errors. A new client keeps its token's refusal, which is reported only once."""
        self._admin.poll(0)
        kept = self._errors if self._is_new else ()
        self._errors[:] = [one for one in kept if one.name() == "_AUTHENTICATION"]
        self._is_new = False

    def _wait(self, pending: Future[Any], topic: str) -> Any:
        """Wait for a result, but not for the timeout if the connection was refused."""
        while not wait([pending], timeout=0.02).done:
            self._admin.poll(0)
            cause = self._find_cause(topic)
            rounds = sum(one.name() == "_ALL_BROKERS_DOWN" for one in self._errors)
            if cause and (not cause.is_temporary or rounds >= _ATTEMPTS):
                raise cause
        try:
            return pending.result()
        except KafkaException as error:
            failure = explain_error(error.args[0], self.brokers, topic)
            raise (failure.is_temporary and self._find_cause(topic)) or failure from None

    def _find_cause(self, topic: str) -> TopicError | None:
        errors = [one for one in self._errors if one.name() != "_ALL_BROKERS_DOWN"] or self._errors
        causes = [explain_error(one, self.brokers, topic) for one in errors]
        return min(causes, key=lambda one: one.is_temporary, default=None)
