"""SIGKILL during writes: whichever process is killed, acknowledged records exist exactly once."""

import threading
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest
from sluice_ledger.errors import StoreError
from sluice_ledger.postgres.store import PostgresLedger
from sluice_ledger.shipper import Shipper
from sluice_ledger.spool import Spool
from support.eventually import eventually
from support.ledger.outcomes import paired_outcomes
from support.ledger.postgres_server import PostgresServer, postgres
from support.ledger.rows import answered, truth
from support.ledger.service import ServiceProcess
from support.ledger.world import postgres_size
from support.messages import raises

pytestmark = [pytest.mark.integration, pytest.mark.stress]

STABLE, CANDIDATE = "churn-a", "churn-b"
BATCHES = 60
ROWS = 20


@pytest.fixture(scope="module")
def server() -> Iterator[PostgresServer]:
    """A server that the test may kill."""
    with postgres() as running:
        yield running


@pytest.fixture
def process(server: PostgresServer, tmp_path: Path) -> Iterator[ServiceProcess]:
    running = ServiceProcess(database=server.database(), folder=tmp_path)
    running.start()
    yield running
    running.kill()


class Stream:
    """Pairs that pass through a spool, and the windows that an operator reads meanwhile."""

    def __init__(self, folder: Path, process: ServiceProcess) -> None:
        self.spool = Spool(folder / "spool", segment_bytes=10_000)
        self.shipper = Shipper(self.spool, process.address.ledger)
        self.process = process
        self.cursor = self.worse = self.written = 0
        self.go_on = threading.Event()
        self.thread = threading.Thread(target=self._write)

    def _write(self) -> None:
        """Write half of the batches, and the rest on a signal."""
        for batch in range(BATCHES):
            if batch == BATCHES // 2:
                self.go_on.wait()
            names = [f"{batch}-{number}" for number in range(ROWS)]
            self.spool.write([answered(name, STABLE) for name in names])
            self.spool.write([answered(name, CANDIDATE, "0") for name in names])
            self.written += 2 * ROWS

    def look(self) -> None:
        with self.process.address.ledger() as ledger:
            seen = paired_outcomes(ledger, "churn", STABLE, CANDIDATE, self.cursor)
        self.cursor, self.worse = seen.cursor, self.worse + seen.worse

    def label(self) -> bool:
        """Submit every label, and retry if necessary as an importer does."""
        names = [f"{batch}-{number}" for batch in range(BATCHES) for number in range(ROWS)]
        with self.process.address.ledger() as ledger:
            try:
                ledger.append_labels([truth(name) for name in names])
            except StoreError:
                return False
        return True


@pytest.mark.parametrize("victim", ["service", "database"])
def test_nothing_is_lost_or_duplicated_when_a_process_is_killed(process, server, tmp_path, victim):
    stream = Stream(tmp_path, process)
    stream.thread.start()
    stream.shipper.start()
    eventually(lambda: stream.shipper.state.shipped > 0)
    stream.look()

    kill, start = (
        (process.kill, process.start) if victim == "service" else (server.kill, server.start)
    )
    kill()
    stream.go_on.set()
    eventually(lambda: stream.shipper.state.failures > 0, within=60)
    start()
    eventually(stream.label, within=60)
    stream.thread.join()
    eventually(lambda: stream.shipper.state.shipped >= stream.written, within=60)
    assert stream.shipper.stop(timeout=10)
    stream.look()

    expected = BATCHES * ROWS
    assert stream.spool.segments() == ()
    assert postgres_size(process.database) == 3 * expected
    assert stream.worse == expected
    with process.address.ledger() as ledger:
        whole = paired_outcomes(ledger, "churn", STABLE, CANDIDATE, 0)
    assert (whole.worse, whole.unlabelled, whole.cursor) == (expected, 0, 3 * expected)


def test_acknowledged_rows_survive_a_database_kill(server):
    url = server.database()
    ledger = PostgresLedger(url)
    for round_ in range(3):
        assert ledger.append_predictions([answered(f"{round_}-{n}") for n in range(50)]) == 50
        server.kill()
        with pytest.raises(StoreError) as raised:
            ledger.append_predictions([answered("while it is away")])
        assert raised.value.code == "DatabaseFailed"
        server.start()
        assert ledger.last_arrival() == postgres_size(url) == 50 * (round_ + 1)
    ledger.close()


def test_a_terminated_service_completes_requests_in_progress(process):
    blocker = psycopg.connect(process.database.replace("+psycopg", ""))
    blocker.execute("SELECT last FROM arrival FOR UPDATE")
    taken: list[int] = []

    def hand_in() -> None:
        with process.address.ledger() as ledger:
            taken.append(ledger.append_predictions([answered("r1")]))

    thread = threading.Thread(target=hand_in)
    thread.start()
    waiting = """SELECT count(*) FROM pg_stat_activity
        WHERE wait_event_type = 'Lock' AND datname = current_database()
        AND query LIKE '%arrival%'"""
    with psycopg.connect(process.database.replace("+psycopg", ""), autocommit=True) as raw:
        eventually(lambda: raw.execute(waiting).fetchone() >= (1,))
    with process.address.http() as http:  # maintenance may be the first to wait for the lock
        eventually(lambda: "sluice_ledger_waiting_bytes 0.0" not in http.get("/metrics").text)
    ended: list[int] = []
    stopping = threading.Thread(target=lambda: ended.append(process.stop()))
    stopping.start()
    eventually(lambda: "Shutting down" in process.log() or "Waiting" in process.log())
    blocker.rollback()
    blocker.close()
    thread.join()
    stopping.join()

    assert (taken, ended) == ([1], [0])
    assert postgres_size(process.database) == 1


def test_a_server_that_does_not_sync_is_rejected(server):
    url = server.database()
    with psycopg.connect(url.replace("+psycopg", ""), autocommit=True) as raw:
        raw.execute("SELECT 1")
    server.kill()
    server.settings["fsync"] = "off"
    server.start()
    try:
        with raises(StoreError, "FsyncDisabled", "fsync", mask=[r"postgresql\S+"]):
            PostgresLedger(url)
    finally:
        server.kill()
        del server.settings["fsync"]
        server.start()
