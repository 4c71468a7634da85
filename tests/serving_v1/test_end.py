"""Seldon's wrapper leaves its child processes running, but our entry point does not."""

import json
import os
import signal
import sqlite3
from contextlib import closing

import pytest
from support.eventually import eventually
from support.ledger.content import recorded
from support.messages import assert_message
from support.serving.wrapper_process import Wrapper, running

pytestmark = pytest.mark.integration

TRIP = {"data": {"names": ["distance", "hour", "carrier"], "ndarray": [[900.0, 20, "BB"]]}}


@pytest.fixture
def wrapper(trips, tmp_path):
    with running(Wrapper(folder=tmp_path / "wrapper", package=trips["package"])) as w:
        yield w.wait_ready()


def first(wrapper, text):
    """The oldest process whose command line has the text."""
    return min(p for p in wrapper.processes() if text in wrapper.command_of(p))


def test_sigterm_leaves_no_process_and_loses_no_prediction(wrapper):
    assert len(wrapper.processes()) >= 6
    for number in range(20):
        wrapper.ask(TRIP, x_request_id=f"trip-{number}").raise_for_status()
    gap = {"data": TRIP["data"] | {"ndarray": [[900.0, None, "BB"]]}}
    assert wrapper.ask(gap).status_code == 422
    assert wrapper.stop() == 0
    assert wrapper.processes() == []
    once = {(f"trip-{number}", 0): 1 for number in range(20)}
    assert recorded(wrapper.folder / "ledger.db") == once
    with closing(sqlite3.connect(wrapper.folder / "ledger.db")) as ledger:
        summaries = [json.loads(body) for (body,) in ledger.execute("SELECT body FROM summary")]
        reference = json.loads(ledger.execute("SELECT body FROM document").fetchone()[0])
    bins = reference["inputs"]
    places = {
        "carrier": 3 + bins["carrier"]["categories"].index("BB"),
        "hour": 1 + sum(edge <= 20 for edge in bins["hour"]["edges"]),
    }
    for name, place in places.items():
        assert sum(one["inputs"][name][place] for one in summaries if one["rows"]) == 20
    assert summaries[-1]["refused_columns"] == {"hour": 1}


def test_sigkill_leaves_no_process_either(wrapper):
    assert wrapper.stop(signal.SIGKILL) == -signal.SIGKILL

    def nobody_is_left():
        left = [wrapper.command_of(process) for process in wrapper.processes()]
        assert left == []
        return True

    eventually(nobody_is_left, within=120)


def test_when_the_worker_exits_all_processes_exit_and_log_why(wrapper):
    os.kill(first(wrapper, "sluice_serving.launcher start"), signal.SIGKILL)
    assert wrapper.process.wait(30) == 1
    assert wrapper.processes() == []
    reason = (wrapper.folder / "termination").read_text()
    assert_message(reason, "worker", -9)
    assert reason in wrapper.log
