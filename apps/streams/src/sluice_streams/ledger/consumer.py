"""The workers that copy labels and business events from a topic to the ledger.

Invariant: an offset is committed only after the ledger has committed its records, and in the same
transaction as their rejections. The ledger drops the records that are read again after a crash.
"""

import collections
import os
from collections.abc import Sequence
from contextlib import closing, suppress
from functools import partial
from typing import Any

from confluent_kafka import Message
from prometheus_client import Counter
from sluice_ledger.batch import BatchResult
from sluice_ledger.errors import LedgerError
from sluice_ledger.interface import Ledger
from sluice_topics.formats import Decoder

from sluice_streams.ledger.outcomes import (
    ACCEPTED,
    CONFLICT,
    EVENTS,
    LABELS,
    Outcome,
    OutcomeKind,
    Submit,
    Submitted,
    parse_outcomes,
    submit_outcomes,
)
from sluice_streams.reader import name_instance, open_reader
from sluice_streams.scoring.messages import encode_rejection
from sluice_streams.scoring.records import Rejection
from sluice_streams.scoring.transactions import TransactionalWriter
from sluice_streams.worker import Context, Worker, WorkerStatus

MAX_MESSAGES = 2000
LINGER_SECONDS = 0.25
RETRY_SECONDS = 1.0


class _StoppedError(Exception):
    """The process is stopping while the ledger is unavailable."""


def list_consumers(context: Context) -> dict[str, Worker]:
    """Return a worker for each of the topics `labels` and `events` that the deployment names."""
    counter = Counter(
        "sluice_stream_outcomes",
        "Labels and business events from topics, by result",
        ("deployment", "kind", "result"),
        registry=context.registry,
    )
    topics = context.stream.topics
    return {
        name: partial(_consume, kind, topics[name], counter)
        for name, kind in (("labels", LABELS), ("events", EVENTS))
        if name in topics
    }


def _consume(
    kind: OutcomeKind, topic: str, counter: Counter, context: Context, status: WorkerStatus
) -> None:
    count = partial(_count, counter, context.deployment, kind)
    count(Submitted(collections.Counter(), []))
    decoder, rejected = Decoder(os.environ), context.stream.rejected
    with (
        closing(context.open_ledger()) as ledger,
        open_reader(context, status, topic, *filter(None, [rejected])) as reader,
        suppress(_StoppedError),
    ):
        writer = None
        if rejected:
            writer = TransactionalWriter(
                reader, f"{context.group(status.name)}.{name_instance(context)}"
            )
        submit = partial(_submit_patiently, kind, ledger, context, status)
        while not context.stop.is_set():
            if not (messages := reader.read(MAX_MESSAGES, LINGER_SECONDS)):
                continue
            done = _store(kind, messages, decoder, submit)
            if writer and rejected and done.rejections:
                writer.commit({rejected: map(encode_rejection, done.rejections)})
            else:
                reader.commit()
                _report_dropped(kind, done.rejections, status)
            count(done)


def _store(
    kind: OutcomeKind, messages: Sequence[Message], decoder: Decoder, submit: Submit
) -> Submitted:
    parsed = list(parse_outcomes(kind, messages, decoder))
    done = submit_outcomes(kind, (one for one in parsed if isinstance(one, Outcome)), submit)
    done.rejections.extend(one for one in parsed if isinstance(one, Rejection))
    return done


def _submit_patiently(
    kind: OutcomeKind,
    ledger: Ledger,
    context: Context,
    status: WorkerStatus,
    records: Sequence[Any],
) -> BatchResult:
    """Wait for the ledger without leaving the consumer group."""
    while True:
        try:
            return kind.submit(ledger, records)
        except LedgerError as error:
            status.report_waiting(error.code, str(error))
            if context.stop.wait(max(getattr(error, "retry_after_seconds", 0), RETRY_SECONDS)):
                raise _StoppedError from None


def _count(counter: Counter, deployment: str, kind: OutcomeKind, done: Submitted) -> None:
    conflicts = sum(one.code == CONFLICT for one in done.rejections)
    counts = {name: done.accepted[name] for name in ACCEPTED}
    counts |= {"conflicting": conflicts, "rejected": len(done.rejections) - conflicts}
    for result, records in counts.items():
        counter.labels(deployment, kind.name, result).inc(records)


def _report_dropped(
    kind: OutcomeKind, rejections: Sequence[Rejection], status: WorkerStatus
) -> None:
    """Report rejections that have no topic. Their reasons are left out, as they can quote data."""
    if rejections:
        first = rejections[0]
        status.report_notice(
            code="RecordsSkipped",
            message=f"Skipped {len(rejections):,} of a batch's {kind.name}s. One is at offset"
            f" {first.message.offset()} of partition {first.message.partition()} ({first.code})."
            " Set spec.stream.rejected to receive each of them with its reason",
        )
