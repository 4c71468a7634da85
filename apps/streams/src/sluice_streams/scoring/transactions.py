"""Writes messages and the offsets of their input in one Kafka transaction.

Only retriable errors are handled here. After any other, the worker starts again with new clients:
`init_transactions` then completes or aborts the open transaction, and the committed offsets show
which. That also covers a commit whose outcome is unknown.

Each transaction runs in a thread, which is abandoned if it hangs. librdkafka waits without a limit
in `send_offsets_to_transaction`, and has been seen to lose that call when a broker is killed.

Source: "Transactional producer API" in librdkafka's rdkafka.h, and KIP-447 for fencing.
"""

import os
import threading
import time
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import Future, wait
from contextlib import suppress
from functools import partial
from typing import Any, Protocol

from confluent_kafka import KafkaException, Producer, TopicPartition
from sluice_topics.address import Brokers
from sluice_topics.errors import TopicError
from sluice_topics.settings import build_producer_settings, read_timeout

from sluice_streams.scoring.messages import LEDGER_HEADER, Outgoing

TRANSACTION_SECONDS = 10
"""How long a dead scorer's transaction can block readers. It opens only after scoring."""
HANG_SECONDS = 4 * TRANSACTION_SECONDS
"""Allows for the timeouts of sending, committing and aborting."""
_RETRY_SECONDS = 0.1


class Position(Protocol):
    """The member of a consumer group whose offsets a transaction commits, such as a `Reader`."""

    brokers: Brokers
    group_metadata: Any

    @property
    def offsets(self) -> list[TopicPartition]:
        """The offsets to commit."""

    def mark_done(self) -> None:
        """Report that the offsets have been committed."""


class TransactionalWriter:
    """The producer of one worker."""

    def __init__(self, reader: Position, transactional_id: str) -> None:
        """Fence the previous producer with this ID, and end its transaction."""
        self._reader = reader
        settings = build_producer_settings(
            reader.brokers, os.environ, transactional_id=transactional_id
        )
        tuning = {"transaction.timeout.ms": TRANSACTION_SECONDS * 1000, "retry.backoff.ms": 10}
        self._producer = Producer(settings | tuning | {"delivery.report.only.error": True})
        self._producer.init_transactions(read_timeout(os.environ))

    def commit(self, messages: Mapping[str, Iterable[Outgoing]]) -> None:
        """Write the messages of each topic, and commit the reader's last batch with them.

        Raises:
            KafkaException: The transaction has failed.
            TopicError: The transaction hangs. The next writer with this ID fences it.
        """
        reader, result = self._reader, Future[object]()
        transact = partial(self._transact, messages, reader.offsets, reader.group_metadata)
        threading.Thread(target=_settle, args=(result, transact), daemon=True).start()
        if not wait([result], HANG_SECONDS).done:
            raise TopicError(
                f"A transaction on {reader.brokers} has not ended after {HANG_SECONDS} seconds, so"
                " the worker is reconnecting. If this recurs, check the transaction coordinator",
                code="BrokerUnavailable",
            )
        result.result()
        reader.mark_done()

    def _transact(
        self, messages: Mapping[str, Iterable[Outgoing]], offsets: list[TopicPartition], group: Any
    ) -> None:
        producer, deadline = self._producer, time.monotonic() + TRANSACTION_SECONDS
        producer.begin_transaction()
        try:
            for topic, outgoing in messages.items():
                self._produce(topic, outgoing)
            send_offsets = partial(
                producer.send_offsets_to_transaction, offsets, group, TRANSACTION_SECONDS
            )
            _retry(send_offsets, deadline)
            # Without a timeout, a commit can wait forever if the broker restarts during it.
            _retry(partial(producer.commit_transaction, TRANSACTION_SECONDS), deadline)
        except KafkaException as error:
            if error.args[0].txn_requires_abort():
                with suppress(KafkaException):  # only releases the readers sooner
                    producer.abort_transaction(TRANSACTION_SECONDS)
            raise

    def _produce(self, topic: str, messages: Iterable[Outgoing]) -> None:
        produce = self._producer.produce
        for key, value, entry in messages:
            headers: list[tuple[str, str | bytes | None]] = (
                [(LEDGER_HEADER, entry)] if entry else []
            )
            try:
                produce(topic, value, key, headers=headers)
            except BufferError:
                self._producer.flush(TRANSACTION_SECONDS)
                produce(topic, value, key, headers=headers)


def _settle(result: Future[object], call: Callable[[], object]) -> None:
    try:
        result.set_result(call())
    except BaseException as error:  # noqa: BLE001 - raised again in the worker's thread
        result.set_exception(error)


def _retry(call: Callable[[], object], deadline: float) -> None:
    while True:
        try:
            call()
        except KafkaException as error:
            if not error.args[0].retriable() or time.monotonic() > deadline:
                raise
            time.sleep(_RETRY_SECONDS)
        else:
            return
