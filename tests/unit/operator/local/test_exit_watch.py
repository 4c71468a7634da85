"""Waiting for processes and ending them with their parent, with and without Linux's calls."""

import fcntl
import os
import resource
import signal
import socket
import subprocess
import sys
from contextlib import closing, suppress

import psutil
import pytest
from sluice.services.installation.local import control as local
from sluice_core.local.process import Process, watch_exit
from support.eventually import eventually
from support.portable import each_system  # noqa: F401

pytestmark = pytest.mark.usefixtures("each_system")

PARENT = """
import pathlib, sys
from sluice_core.local import process
process.HAS_DEATH_SIGNAL = sys.argv[2] == "True"
command = ("/bin/sh", "-c", "trap '' TERM; echo $$; exec sleep 600")
process.Process(command, pathlib.Path(sys.argv[1]))
sys.stdin.read()
"""
CONTROLLER = """
import fcntl, os, sys
lock = open(sys.argv[1], "w")
fcntl.flock(lock, fcntl.LOCK_EX)
print(os.getpid(), file=lock, flush=True)
sys.stdin.read()
"""


@pytest.fixture
def sleeper():
    with subprocess.Popen(["/bin/sleep", "600"]) as child:
        yield child
        child.kill()


def list_group(group: int) -> list[int]:
    found = []
    for pid in psutil.pids():
        with suppress(psutil.Error, OSError):
            if os.getpgid(pid) == group and psutil.Process(pid).status() != psutil.STATUS_ZOMBIE:
                found.append(pid)
    return found


def test_waiting_for_a_running_process_times_out(sleeper):
    with closing(watch_exit(sleeper.pid)) as watch:
        assert not watch.wait(0.01)


def test_a_terminated_process_has_exited_before_it_is_reaped(sleeper):
    with closing(watch_exit(sleeper.pid)) as watch:
        watch.terminate()
        assert watch.wait(600)
    assert sleeper.wait() == -signal.SIGTERM


def test_a_process_that_does_not_exist_has_exited():
    with closing(watch_exit(2**22 + 1)) as watch:
        watch.terminate()
        assert watch.wait(0)


def test_a_write_to_a_descriptor_ends_the_wait(sleeper):
    reader, writer = socket.socketpair()
    with closing(watch_exit(sleeper.pid)) as watch, reader, writer:
        writer.send(b".")
        assert not watch.wait(600, reader.fileno())


@pytest.fixture
def limit_files():
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    yield lambda number: resource.setrlimit(resource.RLIMIT_NOFILE, (number, hard))
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def test_a_process_with_many_open_files_can_wait(sleeper, limit_files):
    limit_files(2048)
    with open(os.devnull) as empty, closing(watch_exit(sleeper.pid)) as watch:  # noqa: PTH123
        high = fcntl.fcntl(empty, fcntl.F_DUPFD, 1024)
        assert not watch.wait(0.01, high)
        os.close(high)


def test_a_program_can_open_more_files_than_a_low_default_allows(tmp_path, limit_files):
    limit_files(1024)
    process = Process(("/bin/sh", "-c", "ulimit -n"), tmp_path / "log")
    eventually(process.ended)
    process.close()
    assert int((tmp_path / "log").read_text()) > 1024


def test_a_program_dies_with_its_killed_parent_also_during_a_graceful_shutdown(tmp_path):
    log = tmp_path / "log"
    command = [sys.executable, "-c", PARENT, log, str(hasattr(os, "pidfd_open"))]
    with subprocess.Popen(command, stdin=subprocess.PIPE) as parent:
        program = int(eventually(lambda: log.exists() and log.read_text()))
        os.killpg(program, signal.SIGTERM)
        assert program in list_group(program)
        parent.kill()
    eventually(lambda: not list_group(program))


def test_a_closed_program_leaves_no_process_and_no_descriptor(tmp_path):
    before = psutil.Process().num_fds()
    process = Process(("/bin/sh", "-c", "exit 3"), tmp_path / "log")
    eventually(process.ended)
    process.close()
    assert "exited with code 3" in process.exit_reason()
    eventually(lambda: not list_group(process.pid))
    assert psutil.Process().num_fds() <= before


def test_stopping_an_installation_waits_until_its_controller_has_exited(tmp_path):
    command = [sys.executable, "-c", CONTROLLER, tmp_path / "lock"]
    with subprocess.Popen(command, stdin=subprocess.PIPE) as controller:
        eventually(lambda: local.is_running(tmp_path))
        assert local.stop(tmp_path)
        assert controller.poll() == -signal.SIGTERM
