"""Where a worker starts to read after its group's offsets were changed from outside."""

import pytest
from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, TopicPartition
from sluice_core.api.stream import Stream
from sluice_streams.deployment import DeploymentWatch
from sluice_streams.reader import open_reader
from sluice_streams.settings import Settings
from sluice_streams.worker import Context, WorkerStatus
from sluice_topics.errors import TopicError
from support.eventually import eventually


@pytest.mark.parametrize(("committed", "first", "code"), [(4, 4, ""), (99, 0, "OffsetsReset")])
def test_only_an_offset_beyond_open_transactions_restarts_a_partition(
    broker, committed, first, code
):
    topic, status, producer = (
        broker.create_topic(),
        WorkerStatus("labels"),
        broker.begin_transaction(),
    )
    context = Context(
        settings=Settings(stream_deployment=topic),
        stream=Stream(brokers=broker.url, labels=topic),
        watch=DeploymentWatch(dict),
    )
    broker.produce(topic, [{}, {}])
    broker.produce(topic, [{}, {}], producer)
    group = ConsumerGroupTopicPartitions(
        context.group("labels"), [TopicPartition(topic, 0, committed)]
    )

    def reset_offsets():
        (done,) = broker.admin.alter_consumer_group_offsets([group]).values()
        return not (done.exception() or done.result().topic_partitions[0].error)

    eventually(reset_offsets)  # the group coordinator may still be starting

    with open_reader(context, status, topic) as reader:
        offsets = []

        def read():
            offsets.extend(one.offset() for one in reader.read(10, 0.05))
            return offsets

        eventually(lambda: read() or reader.group_metadata)
        broker.produce(topic, [{}], producer)
        producer.commit_transaction()
        eventually(read)

    status.report_running()
    assert (offsets[0], status.report.code) == (first, code)


def test_offsets_in_a_hanging_transaction_are_not_reported_as_an_outage(broker, monkeypatch):
    topic, producer = broker.create_topic(), broker.begin_transaction()
    context = Context(
        settings=Settings(stream_deployment=topic),
        stream=Stream(brokers=broker.url, labels=topic),
        watch=DeploymentWatch(dict),
    )
    earlier = Consumer(broker.settings | {"group.id": context.group("labels")})
    offsets = [TopicPartition(topic, 0, 0)]
    producer.send_offsets_to_transaction(offsets, earlier.consumer_group_metadata())
    earlier.close()

    with open_reader(context, WorkerStatus("labels"), topic) as reader:
        monkeypatch.setenv("SLUICE_KAFKA_TIMEOUT", "1")
        with pytest.raises(TopicError) as raised:
            eventually(lambda: reader.read(10, 0.05))
    producer.abort_transaction()

    assert raised.value.code == "OffsetsPending"
