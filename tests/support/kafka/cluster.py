"""Runs three Kafka brokers with replicated topics, as in production."""

import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from support.eventually import eventually
from support.kafka.broker import TIMEOUT_SECONDS, Broker
from support.kafka.server import BrokerProcess, format_storage

SIZE = 3
OVERRIDES = """\
node.id={number}
controller.quorum.voters={voters}
default.replication.factor=3
min.insync.replicas=2
offsets.topic.replication.factor=3
offsets.topic.num.partitions=3
transaction.state.log.replication.factor=3
transaction.state.log.min.isr=2
transaction.state.log.num.partitions=3
# Kafka's default
transaction.abort.timed.out.transaction.cleanup.interval.ms=10000
"""


class Cluster(Broker):
    """Brokers that are also the controllers. Any one of them can be lost."""

    def __init__(self, folder: Path) -> None:
        self.members = [BrokerProcess(folder / str(number)) for number in range(SIZE)]
        super().__init__(",".join(one.address for one in self.members))
        voters = ",".join(f"{n}@127.0.0.1:{one.controller}" for n, one in enumerate(self.members))
        for number, one in enumerate(self.members):
            with (one.folder / "server.properties").open("a") as settings:
                settings.write(OVERRIDES.format(number=number, voters=voters))
            shutil.rmtree(one.folder / "data")
            format_storage(one.folder)

    def start(self) -> None:
        """Start the brokers that are down, and wait until every replica is in sync."""
        for one in self.members:
            if one.process is None or one.process.poll() is not None:
                one.launch()
        for one in self.members:
            one.wait_until_ready()
        eventually(self._is_in_sync, TIMEOUT_SECONDS, every=0.5)

    def kill(self) -> None:
        for one in self.members:
            one.kill()

    def _is_in_sync(self) -> bool:
        found = self.admin.list_topics(timeout=TIMEOUT_SECONDS)
        partitions = [one for topic in found.topics.values() for one in topic.partitions.values()]
        return len(found.brokers) == SIZE and all(len(one.isrs) == SIZE for one in partitions)


@contextmanager
def run_cluster() -> Iterator[Cluster]:
    """Run three brokers until the block ends."""
    with tempfile.TemporaryDirectory(prefix="sluice-kafka-") as folder:
        cluster = Cluster(Path(folder))
        try:
            cluster.start()
            yield cluster
        finally:
            cluster.kill()
