"""Served predictions equal those in the ledger plus those that it reports as dropped."""

import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest
from sluice_ledger.dropped import MAX_SOURCES, Drop, DropCounter, read_drops, report_drop
from sluice_ledger.records import Target
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_package.predictor import Predictions
from sluice_serving.recorder import AnsweredRequest, PredictionRecorder
from sluice_serving.settings import RuntimeSettings
from support.eventually import eventually

OUTAGE_ROWS = 50_000
KILLED = """
import runpy, sys, time
from pathlib import Path
sys.path.append(str(Path(sys.argv[1]).parents[2]))
helpers = runpy.run_path(sys.argv[1])
recorder = helpers["start"](Path(sys.argv[2]), spool_size=10)
helpers["serve"](recorder, "killed", 321)
time.sleep(60)
"""
KILLED_AT_ONCE = """
import os, runpy, sys
from pathlib import Path
sys.path.append(str(Path(sys.argv[1]).parents[2]))
helpers = runpy.run_path(sys.argv[1])
sys.modules["sluice_serving.recorder"].FLUSH_SECONDS = 60
helpers["serve"](helpers["start"](Path(sys.argv[2])), "killed", 321)
os.kill(os.getpid(), 9)
"""


def start(folder, **options):
    places = {"ledger": f"sqlite:///{folder}/db", "spool": str(folder / "spool")}
    settings = RuntimeSettings(deployment="loans", revision="loans-1", **places | options)
    target = Target(deployment="loans", revision="loans-1", classes=("0", "1"), are_texts=False)
    recorder = PredictionRecorder(settings, target)
    recorder.start()
    return recorder


def serve(recorder, request_id, rows, at=1000.5):
    answer = Predictions(predictions=[1] * rows, confidences=None)
    recorder.record(AnsweredRequest(request_id, mirrored=False, answer=answer, at=at))


@pytest.fixture
def ledger(tmp_path):
    with SqliteLedger(tmp_path / "db") as opened:
        yield opened


def count(ledger):
    """Return the numbers of recorded and of dropped predictions."""
    return ledger.last_arrival(), read_drops(ledger, "loans").rows


def is_counted(folder, rows):
    return any(b'"rows":%d' % rows in one.read_bytes() for one in folder.glob("spool/*.dropped"))


def test_a_server_without_trouble_reports_nothing_and_leaves_no_file(ledger, tmp_path):
    serve(recorder := start(tmp_path), "a", 7)
    recorder.close()
    assert count(ledger) == (7, 0)
    assert not list((tmp_path / "spool").iterdir())


def test_drops_are_reported_while_the_spool_is_full_and_at_the_end(ledger, tmp_path):
    serve(recorder := start(tmp_path, spool_size=10), "waits", 40)
    eventually(lambda: is_counted(tmp_path, 40), within=20)
    serve(recorder, "overflows", OUTAGE_ROWS)
    eventually(lambda: count(ledger) == (0, OUTAGE_ROWS), within=20)
    recorder.close()
    assert count(ledger) == (0, OUTAGE_ROWS + 40)


def test_the_next_server_reports_what_a_killed_one_had_in_memory(ledger, tmp_path):
    with subprocess.Popen([sys.executable, "-c", KILLED, __file__, tmp_path]) as server:
        try:
            eventually(lambda: is_counted(tmp_path, 321), within=50)
        finally:
            server.kill()
    for name in "ab":
        serve(recorder := start(tmp_path), name, 5)
        recorder.close()
    assert count(ledger) == (10, 321)


def test_the_next_server_reports_what_a_killed_one_had_just_served(ledger, tmp_path):
    killed = subprocess.run([sys.executable, "-c", KILLED_AT_ONCE, __file__, tmp_path], check=False)
    assert killed.returncode == -signal.SIGKILL
    for name in "ab":
        serve(recorder := start(tmp_path), name, 5)
        recorder.close()
    assert count(ledger) == (10, 321)


def test_predictions_wait_for_a_spool_that_is_mounted_late(ledger, tmp_path, caplog):
    (tmp_path / "spool").symlink_to(tmp_path / "volume")
    serve(recorder := start(tmp_path), "waits", 40)
    eventually(lambda: "Could not buffer" in caplog.text, within=20)
    serve(recorder, "overflows", OUTAGE_ROWS)
    (tmp_path / "volume").mkdir()
    eventually(lambda: count(ledger) == (40, OUTAGE_ROWS), within=20)
    recorder.close()
    assert count(ledger) == (40, OUTAGE_ROWS)


@pytest.mark.parametrize("days", [-400, 1, 400])
def test_a_server_with_a_wrong_clock_loses_no_prediction(ledger, tmp_path, days):
    serve(recorder := start(tmp_path), "wrong", 7, at=time.time() + days * 86_400)
    serve(recorder, "right", 5, at=time.time())
    recorder.close()
    assert count(ledger) == (12, 0)


def test_predictions_that_only_waited_for_the_spool_are_not_reported(ledger, tmp_path):
    (tmp_path / "spool").mkdir()
    (filler := tmp_path / "spool" / "filler").write_bytes(bytes(200_000))
    serve(recorder := start(tmp_path, spool_size=200_000), "waits", 40)
    eventually(lambda: is_counted(tmp_path, 40), within=20)
    filler.unlink()
    eventually(lambda: count(ledger) == (40, 0), within=20)
    recorder.close()
    start(tmp_path).close()
    assert count(ledger) == (40, 0)


def abandon(folder: Path, rows):
    counter = DropCounter(folder, "loans")
    counter.add(rows)
    counter.close()


def test_restarts_during_an_outage_keep_every_count_in_one_file(ledger, tmp_path):
    for rows in (1, 20, 300):
        abandon(tmp_path / "spool", rows)
    assert len(list((tmp_path / "spool").iterdir())) == 1
    start(tmp_path).close()
    assert count(ledger) == (0, 321)


def test_another_deployment_reports_for_a_server_that_never_returns(ledger, tmp_path):
    other = DropCounter(tmp_path / "spool", "churn")
    other.save()
    abandon(tmp_path / "spool", 9)
    other.report(ledger)
    other.close()
    assert (read_drops(ledger, "loans").rows, read_drops(ledger, "churn").rows) == (9, 0)


def test_a_repeated_report_counts_once_and_old_sources_stay_in_the_total(ledger):
    for source in range(MAX_SOURCES + 3):
        for rows in (1, 2, 2):
            report_drop(ledger, Drop(source=str(source), deployment="loans", rows=rows, at=5.0))
    found = read_drops(ledger, "loans")
    assert (found.rows, len(found.sources)) == (2 * (MAX_SOURCES + 3), MAX_SOURCES)
