"""No response waits for the ledger, and no served prediction is lost."""

import json
import signal
import sqlite3
import sys
import threading
import time
from collections import Counter
from pathlib import Path

import httpx
from support.eventually import eventually
from support.ledger.content import count_outcomes, recorded
from support.models.packages import LOAN_COLUMNS, loans
from support.serving.loan_requests import one_loan, request_of

ROWS = loans(1000, seed=12)[[column.name for column in LOAN_COLUMNS.columns]]
KILL_SECONDS = 0.5


def ask(server, ids, most_seconds=2.0):
    """Send one request per id, and assert that each succeeds within the time limit."""
    for request_id in ids:
        response = server.infer(one_loan(id=request_id))
        assert response.status_code == httpx.codes.OK, response.text
        assert response.elapsed.total_seconds() < most_seconds


def once(ids):
    """A ledger that has row 0 of each request once."""
    return Counter({(request_id, 0): 1 for request_id in ids})


def ids_of(name, count):
    return [f"{name}-{number}" for number in range(count)]


def test_a_locked_ledger_fails_no_request_and_loses_no_record(tmp_path, package, server_of):
    server = server_of(package).start().wait_ready()
    ledger = tmp_path / "ledger.db"
    ask(server, ids_of("before", 20))
    eventually(lambda: recorded(ledger) == once(ids_of("before", 20)))
    lock = sqlite3.connect(ledger, isolation_level=None)
    lock.execute("BEGIN EXCLUSIVE")
    ask(server, ids_of("locked", 50))
    eventually(lambda: server.metric("sluice_ledger_waiting") == 0)
    lock.execute("ROLLBACK")
    lock.close()
    ask(server, ids_of("after", 20))
    everything = [*ids_of("before", 20), *ids_of("locked", 50), *ids_of("after", 20)]
    eventually(lambda: recorded(ledger) == once(everything), within=30)
    assert server.metric("sluice_ledger_dropped_total") == 0
    assert count_outcomes(ledger) == (90, 0)


def test_records_are_shipped_when_an_unavailable_ledger_recovers(tmp_path, package, server_of):
    away = tmp_path / "away"
    away.write_text("a file where the folder of the ledger should be")
    server = server_of(package, ledger=f"sqlite:///{away}/ledger.db").start().wait_ready()
    ask(server, ids_of("away", 50))
    eventually(lambda: server.metric("sluice_ledger_ship_errors") > 0)
    away.unlink()  # the server creates the folder at its next attempt
    eventually(lambda: recorded(away / "ledger.db") == once(ids_of("away", 50)), within=30)
    eventually(lambda: is_shipped(tmp_path / "spool"))
    assert server.metric("sluice_ledger_dropped_total") == 0
    assert count_outcomes(away / "ledger.db") == (50, 0)
    (tmp_path / "damaged").write_text("no prediction\n")
    (tmp_path / "damaged").rename(tmp_path / "spool" / "1.blocks")
    eventually(lambda: server.metric("sluice_ledger_dropped_total") == 1)


def test_the_next_process_ships_what_the_last_one_left(tmp_path, package, server_of):
    away = tmp_path / "away"
    away.write_text("a file where the folder of the ledger should be")
    url = f"sqlite:///{away}/ledger.db"
    first = server_of(package, ledger=url).start().wait_ready()
    ask(first, ids_of("left", 30))
    assert first.stop() == 0
    away.unlink()
    away.mkdir()
    server_of(package, ledger=url).start().wait_ready()
    eventually(lambda: recorded(away / "ledger.db") == once(ids_of("left", 30)), within=30)
    assert count_outcomes(away / "ledger.db") == (30, 0)


class Load:
    """A client that sends requests until the server stops, and records which were served."""

    def __init__(self, server):
        self.server = server
        self.answered: list[str] = []
        self.answered_at: list[float] = []
        self.thread = threading.Thread(target=self._run)
        self.thread.start()

    def _run(self):
        with httpx.Client(base_url=f"http://127.0.0.1:{self.server.http}") as client:
            for number in range(100_000):
                body = one_loan(id=f"load-{number}")
                try:
                    response = client.post("/v2/models/loans/infer", json=body)
                except httpx.TransportError:
                    return
                if response.status_code != httpx.codes.OK:
                    return
                self.answered_at.append(time.monotonic())
                self.answered.append(f"load-{number}")

    def wait_for(self, requests):
        eventually(lambda: len(self.answered) >= requests, within=60)
        return self


def test_predictions_served_before_sigterm_are_recorded(tmp_path, package, server_of):
    server = server_of(package, is_forked=False).start().wait_ready()
    load = Load(server).wait_for(100)
    assert server.stop(signal.SIGTERM) == 0
    load.thread.join(30)
    found = recorded(tmp_path / "ledger.db")
    assert set(once(load.answered)) <= set(found)
    assert set(found.values()) == {1}
    served = len(load.answered)  # one more response may have been on its way
    assert count_outcomes(tmp_path / "ledger.db") in {(served, 0), (served + 1, 0)}


def test_sigkill_loses_only_the_newest_predictions_and_reports_them(tmp_path, package, server_of):
    server = server_of(package, is_forked=False).start().wait_ready()
    load = Load(server).wait_for(100)
    killed_at = time.monotonic()
    assert server.stop(signal.SIGKILL) == -signal.SIGKILL
    load.thread.join(30)
    server_of(package).start().wait_ready()
    found = eventually(lambda: settled(tmp_path / "ledger.db", tmp_path / "spool"), within=30)
    assert set(found.values()) == {1}
    kept = [request_id in {r for r, _ in found} for request_id in load.answered]
    lost = len(kept) - sum(kept)
    assert kept == [True] * sum(kept) + [False] * lost, "only the newest may be missing"
    # 50 ms between writes plus one write, and a busy machine delays both
    assert all(killed_at - at < KILL_SECONDS for at in load.answered_at[len(kept) - lost :])
    eventually(lambda: count_outcomes(tmp_path / "ledger.db")[1] >= lost, within=30)
    # A kill during a write reports its rows, although they may have reached the disk.
    newest = sum(killed_at - at < KILL_SECONDS for at in load.answered_at)
    assert count_outcomes(tmp_path / "ledger.db")[1] <= newest + 1


def is_shipped(spool: Path):
    """Return whether only the files that count dropped predictions are left."""
    return {one.suffix for one in spool.iterdir()} <= {".dropped"}


def settled(ledger: Path, spool: Path):
    """Return the ledger's contents once the spool is empty."""
    return recorded(ledger) if is_shipped(spool) else None


LIMITED = (
    "import os, resource, sys; "
    "resource.setrlimit(resource.RLIMIT_FSIZE, (20_000, 20_000)); "
    "os.environ['PYTHONDONTWRITEBYTECODE'] = '1'; "  # the limit would truncate the bytecode
    "os.execv(sys.argv[1], sys.argv[1:])"
)


def test_a_full_disk_fails_no_request_and_the_loss_is_counted(tmp_path, package, server_of):
    limits = [sys.executable, "-c", LIMITED]
    server = server_of(package, limits=limits).start().wait_ready()
    body = json.dumps(request_of(ROWS))
    for _ in range(60):
        response = server.client.post("/v2/models/loans/infer", content=body)
        assert response.status_code == httpx.codes.OK
    assert server.metric("sluice_ledger_spool_errors_total") >= 1
    assert server.metric("sluice_ledger_waiting") == 50_000
    assert server.metric("sluice_ledger_dropped_total") == 10_000
    assert any(
        "WARNING" in line and str(tmp_path / "spool") in line for line in server.log.splitlines()
    )
    ask(server, ids_of("still", 5))
    server.stop(signal.SIGKILL)
    server_of(package).start().wait_ready()
    eventually(lambda: sum(count_outcomes(tmp_path / "ledger.db")) == 60_005, within=30)
