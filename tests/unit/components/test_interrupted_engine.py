"""Ctrl-C ends a query, and the files of a killed process do not stay on the disk."""

import signal
import subprocess
import sys
from contextlib import closing
from pathlib import Path
from threading import Timer

import pytest
from sluice_components.workspace import remove_abandoned_spill
from sluice_features.scratch import SPILL_PREFIX, ScratchFolder
from sluice_features.sql.duckdb_session import DuckDbSession
from sqlglot import exp, parse_one

KILLED = """
import os, sys
from sluice_features.scratch import SPILL_PREFIX, ScratchFolder
folder = ScratchFolder(SPILL_PREFIX, sys.argv[1])
print(folder.name, flush=True)
os.kill(os.getpid(), 9)
"""


def abandon_folder(parent):
    parent.mkdir(parents=True, exist_ok=True)
    run = subprocess.run(
        [sys.executable, "-c", KILLED, str(parent)], capture_output=True, text=True, check=False
    )
    assert run.returncode == -signal.SIGKILL
    return Path(run.stdout.strip())


def test_a_session_deletes_only_the_folders_of_killed_processes(tmp_path):
    foreign = tmp_path / f"{SPILL_PREFIX}notes"
    foreign.mkdir()
    with closing(ScratchFolder(SPILL_PREFIX, tmp_path)) as running:
        assert abandon_folder(tmp_path).exists()
        DuckDbSession(spill=tmp_path).close()

        assert set(tmp_path.iterdir()) == {foreign, Path(running.name)}


def test_the_files_of_a_killed_step_are_deleted_from_the_workspace(tmp_path):
    left = abandon_folder(tmp_path / "earlier-run" / "ingest")
    remove_abandoned_spill(tmp_path)

    assert list(left.parent.iterdir()) == []


def test_ctrl_c_during_a_query_is_a_keyboard_interrupt(tmp_path):
    endless = parse_one("SELECT MAX(HASH(n)) FROM RANGE(1000000000000) AS t (n)", into=exp.Select)
    timer = Timer(0.2, signal.raise_signal, [signal.SIGINT])
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        with closing(DuckDbSession(memory=2**25, spill=tmp_path)) as session:
            timer.start()
            with pytest.raises(KeyboardInterrupt):
                session.read(endless).read_all()
    finally:
        timer.cancel()
        signal.signal(signal.SIGINT, before)
