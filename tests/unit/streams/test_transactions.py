"""A transaction that cannot finish fails, so that the worker starts again with new clients."""

from types import SimpleNamespace

import pytest
from confluent_kafka import KafkaError, KafkaException
from sluice_streams.scoring import transactions
from sluice_topics.address import Brokers


class StuckProducer:
    """Like librdkafka after some restarts of the broker, it never completes a commit."""

    def __init__(self, settings):
        self.init_transactions = self.begin_transaction = lambda *_: None
        self.send_offsets_to_transaction = lambda *_: None

    def commit_transaction(self, timeout=-1):
        assert timeout >= 0, "this call would block forever"
        raise KafkaException(KafkaError(KafkaError._TIMED_OUT, retriable=True))


def test_a_commit_that_never_completes_fails(monkeypatch):
    monkeypatch.setattr(transactions, "Producer", StuckProducer)
    monkeypatch.setattr(transactions, "TRANSACTION_SECONDS", 0)
    brokers = Brokers.parse("kafka://broker.invalid:9092")
    reader = SimpleNamespace(brokers=brokers, offsets=[], group_metadata=None)

    with pytest.raises(KafkaException, match="_TIMED_OUT"):
        transactions.TransactionalWriter(reader, "scorer").commit({})
