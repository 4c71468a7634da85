"""A transaction that hangs in the client is abandoned, and cannot commit later."""

import queue
import threading
from types import SimpleNamespace

import pytest
from confluent_kafka import Consumer, TopicPartition
from sluice_streams.scoring import transactions
from sluice_topics.address import Brokers
from sluice_topics.errors import TopicError
from support.eventually import eventually


def test_the_next_writer_fences_a_hanging_transaction(broker, monkeypatch):
    topic, committed = broker.create_topic(), []
    consumer = Consumer(broker.settings | {"group.id": topic})
    position = SimpleNamespace(
        brokers=Brokers.parse(broker.url),
        offsets=[TopicPartition(topic, 0, 0)],
        group_metadata=consumer.consumer_group_metadata(),
        mark_done=lambda: committed.append(True),
    )
    consumer.close()
    hanging, release = queue.SimpleQueue(), threading.Event()

    def hang():
        yield None, b'"abandoned"', None
        hanging.put(threading.current_thread())
        release.wait()

    with monkeypatch.context() as patch:
        patch.setattr(transactions, "HANG_SECONDS", 0)
        with pytest.raises(TopicError, match="has not ended"):
            transactions.TransactionalWriter(position, topic).commit({topic: hang()})
    thread = hanging.get()

    writer = transactions.TransactionalWriter(position, topic)
    release.set()
    thread.join()
    writer.commit({topic: [(None, b'"repeated"', None)]})

    assert eventually(lambda: broker.read_json(topic)) == ["repeated"]
    assert committed == [True]
