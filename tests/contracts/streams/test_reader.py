"""Where a worker starts to read after its topic or its offsets were changed from outside."""

import time

import pytest
from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, TopicPartition
from sluice_core.api.serving import Stream
from sluice_streams.deployment import DeploymentWatch
from sluice_streams.reader import open_reader
from sluice_streams.settings import Settings
from sluice_streams.worker import Context, WorkerStatus
from sluice_topics.errors import TopicError
from support.eventually import eventually
from support.kafka.broker import Record


def build_context(broker, topic):
    return Context(
        settings=Settings(stream_deployment=topic),
        stream=Stream(brokers=broker.url, labels=topic),
        watch=DeploymentWatch(dict),
    )


def commit_offsets(broker, context, offsets):
    group = ConsumerGroupTopicPartitions(context.group("labels"), offsets)

    def is_committed():
        (done,) = broker.admin.alter_consumer_group_offsets([group]).values()
        return not (done.exception() or any(one.error for one in done.result().topic_partitions))

    eventually(is_committed)  # the group coordinator may still be starting


@pytest.mark.parametrize(("committed", "first", "code"), [(4, 4, ""), (99, 0, "OffsetsReset")])
def test_only_an_offset_beyond_open_transactions_restarts_a_partition(
    broker, committed, first, code
):
    topic, status, producer = (
        broker.create_topic(),
        WorkerStatus("labels"),
        broker.begin_transaction(),
    )
    context = build_context(broker, topic)
    broker.produce(topic, [{}, {}])
    broker.produce(topic, [{}, {}], producer)
    commit_offsets(broker, context, [TopicPartition(topic, 0, committed)])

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
    context = build_context(broker, topic)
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


def test_an_offset_of_a_deleted_topic_skips_no_record_of_its_successor(broker):
    topic, status = broker.create_topic(), WorkerStatus("labels")
    context = build_context(broker, topic)
    broker.produce(topic, [{}])
    with open_reader(context, status, topic) as reader:
        eventually(lambda: reader.read(10, 0.05))
        uncommitted = reader.offsets
    broker.delete_topic(topic)
    broker.create_named_topic(topic)
    broker.produce(topic, [{}, {}])
    commit_offsets(broker, context, uncommitted)

    with open_reader(context, status, topic) as reader:
        first, *_ = eventually(lambda: reader.read(10, 0.05))

    status.report_running()
    assert (first.offset(), status.report.code) == (0, "TopicRecreated")


def test_one_notice_has_the_removed_offsets_of_all_partitions(broker):
    topic, status = broker.create_topic(partitions=2), WorkerStatus("labels")
    context = build_context(broker, topic)
    broker.produce(topic, [Record({}, partition=one) for one in (0, 1) for _ in range(5)])
    commit_offsets(broker, context, [TopicPartition(topic, one, 1) for one in (0, 1)])
    broker.delete_records(topic, 3, partition=0)
    broker.delete_records(topic, 4, partition=1)

    with open_reader(context, status, topic) as reader:
        eventually(lambda: reader.read(10, 0.05))

    status.report_running()
    assert status.report.code == "OffsetsRemoved"
    for part in ("up to 5 records", "1 to 2 of partition 0", "1 to 3 of partition 1"):
        assert part in status.report.message


def test_an_idle_worker_reports_that_a_topic_to_write_to_was_deleted(broker, monkeypatch):
    monkeypatch.setattr("sluice_streams.reader.CHECK_SECONDS", 0.1)
    topic, rejected = broker.create_topic(), broker.create_topic()
    context, status = build_context(broker, topic), WorkerStatus("labels")

    with open_reader(context, status, topic, rejected):
        broker.delete_topic(rejected)
        eventually(lambda: status.report.code == "UnknownTopic")

    assert rejected in status.report.message


def test_a_pending_assignment_is_served_before_the_consumer_closes(broker, monkeypatch):
    """An assignment during `close` often freezes the process."""
    events = []

    class Observed(Consumer):
        def subscribe(self, topics, on_assign, on_revoke):
            def note(*given):
                events.append("assign")
                on_assign(*given)

            super().subscribe(topics, on_assign=note, on_revoke=on_revoke)

        def close(self):
            events.append("close")
            super().close()

    def is_assigned():
        (group,) = broker.admin.describe_consumer_groups([context.group("labels")]).values()
        members = () if group.exception() else group.result().members
        return any(one.assignment.topic_partitions for one in members)

    monkeypatch.setattr("sluice_streams.reader.Consumer", Observed)
    topic = broker.create_topic()
    context = build_context(broker, topic)
    with open_reader(context, WorkerStatus("labels"), topic):
        eventually(is_assigned, every=0.2)
        time.sleep(1)  # the client has no way to show that its response has arrived
    assert events in (["assign", "close"], ["close"])
