"""Concurrent requests share a commit, tested on a real database that is blocked."""

from collections.abc import Iterator

import psycopg
import pytest
from sluice_ledger.batch import RecordBatch
from sluice_ledger.errors import StoreError
from sluice_ledger.postgres.store import PostgresLedger
from sluice_ledger.server.database import GroupCommitter
from sluice_ledger.server.metrics import Metrics
from support.eventually import eventually
from support.ledger.rows import answered
from support.ledger.world import new_database
from support.messages import raises

pytestmark = pytest.mark.integration


class World:
    """A committer, and the lock of another writer that it waits for."""

    def __init__(self, most_records: int) -> None:
        url = new_database()
        self.ledger = PostgresLedger(url)
        self.metrics = Metrics()
        self.committer = GroupCommitter(lambda: self.ledger, most_records, self.metrics)
        self.blocker = psycopg.connect(url.replace("+psycopg", ""))

    def hold(self) -> None:
        self.blocker.execute("SELECT last FROM arrival FOR UPDATE")

    def commits(self) -> float:
        found = self.metrics.registry.get_sample_value("sluice_ledger_commit_records_count")
        assert found is not None
        return found


@pytest.fixture
def world() -> Iterator[World]:
    made = World(most_records=4)
    yield made
    made.blocker.close()
    made.ledger.close()


def piece(*names: str) -> RecordBatch:
    return RecordBatch(predictions=tuple(answered(name) for name in names))


def test_waiting_requests_use_as_few_commits_as_the_limit_allows(world):
    waiting = [world.committer.submit(piece(f"{n}-a", f"{n}-b")) for n in range(6)]
    world.committer.start()
    assert [one.result(30).new for one in waiting] == [2] * 6
    assert world.commits() == 3
    world.committer.close()


def test_a_request_cancelled_before_the_commit_blocks_no_others(world):
    gone, waiting = world.committer.submit(piece("gone")), world.committer.submit(piece("here"))
    assert gone.cancel()
    world.committer.start()
    assert waiting.result(30).new == 1
    assert world.ledger.last_arrival() == 1
    world.committer.close()


def test_a_request_cancelled_during_the_commit_is_still_written(world):
    world.hold()
    waiting = world.committer.submit(piece("r1"))
    world.committer.start()
    eventually(waiting.running)
    assert not waiting.cancel()
    world.blocker.rollback()
    assert waiting.result(30).new == 1
    assert world.committer.submit(piece("r2")).result(30).new == 1
    world.committer.close()


def test_shutdown_writes_all_waiting_requests_and_accepts_no_more(world):
    waiting = [world.committer.submit(piece(f"r{number}")) for number in range(9)]
    world.committer.start()
    world.committer.close()
    assert all(one.done() for one in waiting)
    assert world.ledger.last_arrival() == 9
    with raises(StoreError, "ShuttingDown"):
        world.committer.submit(piece("late")).result(1)
