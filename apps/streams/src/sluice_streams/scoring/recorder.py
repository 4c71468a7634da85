"""The worker that copies committed results from the output topic to the ledger.

A batch that is scored again after a crash may meet another revision or newer features. Reading the
output topic gives the ledger exactly the results that were delivered, and it drops repeated ones.
"""

from collections.abc import Iterable
from contextlib import closing
from typing import Any

import orjson
from sluice_ledger.errors import RefusedError, StoreError
from sluice_ledger.interface import Ledger
from sluice_ledger.records import Prediction

from sluice_streams.reader import open_reader
from sluice_streams.scoring.messages import LEDGER_HEADER, to_prediction
from sluice_streams.worker import Context, WorkerStatus

MAX_RECORDS = 5000
LINGER_SECONDS = 0.25
RETRY_SECONDS = 1.0


def name_owner(context: Context) -> str:
    """Return what marks this deployment's results in a topic that several deployments share."""
    return f"{context.namespace}/{context.deployment}"


def record_results(context: Context, status: WorkerStatus) -> None:
    """Record results until the process stops.

    Raises:
        TopicError: Kafka is unavailable.
        LedgerError: The ledger is unavailable. The results wait in the topic.
    """
    assert context.stream.output is not None
    with (
        closing(context.open_ledger()) as ledger,
        open_reader(context, status, context.stream.output) as reader,
    ):
        while not context.stop.is_set():
            messages = reader.read(MAX_RECORDS, LINGER_SECONDS)
            predictions = read_predictions(messages, context)
            if messages and _append_patiently(ledger, predictions, context, status):
                reader.commit()


def read_predictions(messages: Iterable[Any], context: Context) -> list[Prediction]:
    """Return the predictions of this deployment, and skip what other producers have written."""
    owner, deployment, predictions = name_owner(context), context.deployment, []
    for message in messages:
        try:
            name, value = message.headers()[0]
            if name == LEDGER_HEADER and (entry := orjson.loads(value))[0] == owner:
                predictions.append(to_prediction(entry, deployment))
        except (TypeError, ValueError, LookupError, SystemError):
            continue
    return predictions


def append_predictions(ledger: Ledger, predictions: list[Prediction], status: WorkerStatus) -> None:
    """Store the predictions, and report any that the ledger will never accept.

    Raises:
        StoreError: The ledger is unavailable.
    """
    try:
        ledger.append_predictions(predictions)
    except RefusedError as error:
        status.report_notice(code="PredictionsRefused", message=str(error))


def _append_patiently(
    ledger: Ledger, predictions: list[Prediction], context: Context, status: WorkerStatus
) -> bool:
    """Wait for the ledger without leaving the group. Return False if the process stops first."""
    while True:
        try:
            append_predictions(ledger, predictions, status)
        except StoreError as error:
            status.report_waiting(error.code, str(error))
            if context.stop.wait(max(error.retry_after_seconds, RETRY_SECONDS)):
                return False
        else:
            return True
