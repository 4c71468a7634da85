import os
import signal
import subprocess
import sys
import threading
from pathlib import Path

import pytest
from sluice_core.local.cpu_usage import CpuActivity
from sluice_core.local.process import Process, read_pid_file
from sluice_operator.backend.local.supervisor import (
    MISSES_HUNG,
    MISSES_LOST,
    MISSES_STARVED,
    MISSES_UNREADY,
    Health,
    ProgramState,
    Supervisor,
)
from support.eventually import eventually
from support.messages import assert_message
from support.portable import each_system  # noqa: F401

READY, SILENT = Health(ready=True), Health(ready=False)


def after(*healths: Health, state: ProgramState | None = None) -> ProgramState:
    state = state or ProgramState().after_start(pid=7)
    for health in healths:
        state = state.after_health_check(health)
    return state


def test_a_program_is_ready_once_its_health_check_passes():
    assert after(SILENT, READY).ready


def test_one_missed_health_check_does_not_make_a_program_unready():
    assert after(READY, *[SILENT] * (MISSES_UNREADY - 1)).ready
    assert not after(READY, *[SILENT] * MISSES_UNREADY).ready
    assert after(*[READY, SILENT] * 10).ready


def test_only_a_program_that_responded_before_is_hung():
    silence = [SILENT] * MISSES_HUNG
    assert after(READY, *silence).is_hung
    assert not after(*silence).is_hung
    restarted = after(READY).after_crash("killed").after_start(pid=8)
    assert not after(*silence, state=restarted).is_hung


def test_a_cpu_starved_program_is_not_considered_hung():
    state = after(READY)
    for _ in range(MISSES_STARVED - 1):
        state = state.after_health_check(SILENT, CpuActivity.STARVED)
    assert state.ready
    for _ in range(1000):
        state = state.after_health_check(SILENT, CpuActivity.STARVED)
    assert (state.ready, state.is_hung) == (False, False)
    assert state.after_health_check(READY).ready


def test_a_busy_program_gets_ten_times_as_long_as_an_idle_one():
    state = after(READY)
    for _ in range(MISSES_LOST - 1):
        state = state.after_health_check(SILENT, CpuActivity.WORKING)
    assert (state.ready, state.is_hung) == (False, False)
    assert state.after_health_check(SILENT, CpuActivity.WORKING).is_hung


def test_a_refusal_is_a_failure_until_the_program_is_ready():
    refused = after(Health(ready=False, refused="digest differs"))
    assert refused.failed == "digest differs"
    assert after(SILENT, state=refused).failed == "digest differs"
    assert after(READY, state=refused).failed == ""


def test_three_exits_without_becoming_ready_are_a_crash_loop():
    state = ProgramState()
    for _ in range(2):
        state = state.after_start(pid=7).after_crash("ended with code 1: no memory")
        assert state.failed == ""
    state = state.after_start(pid=7).after_crash("ended with code 1: no memory")
    assert_message(state.failed, 3, "ended with code 1: no memory")


def test_a_program_that_was_ready_once_is_always_restarted():
    state = after(READY)
    for _ in range(10):
        state = state.after_crash("killed").after_start(pid=8)
    assert (state.failed, state.ends) == ("", 10)


def test_the_backoff_doubles_up_to_ten_seconds_and_resets_after_success():
    state, waits = ProgramState(), []
    for _ in range(8):
        state = state.after_start(pid=7).after_crash("x")
        waits.append(state.backoff_seconds)
    assert waits == [0.25, 0.5, 1, 2, 4, 8, 10, 10]
    assert after(READY, state=state.after_start(pid=9)).backoff_seconds == 0


class Sleeper:
    """A program that is ready immediately, or exits immediately."""

    def __init__(self, log: Path, *command: str) -> None:
        self.log, self.command = log, command

    def launch(self) -> Process:
        return Process(self.command, self.log)

    def health(self) -> Health:
        return READY


@pytest.mark.usefixtures("each_system")
def test_a_supervised_program_is_restarted_and_its_last_exit_is_recorded(tmp_path):
    changes = threading.Semaphore(0)
    command = ("/bin/sh", "-c", "echo 'IOError: no such thing'; exit 3")
    supervisor = Supervisor("brief", Sleeper(tmp_path / "log", *command), changes.release)
    supervisor.start()
    eventually(lambda: supervisor.state.ends >= 2)
    supervisor.stop()
    supervisor.join()
    assert supervisor.has_stopped
    assert_message(supervisor.state.last_end, 3, "IOError: no such thing")
    assert changes.acquire(blocking=False)


@pytest.mark.usefixtures("each_system")
def test_a_program_that_ignores_sigterm_is_killed_after_the_grace_period(tmp_path):
    command = ("/bin/sh", "-c", "trap '' TERM; echo deaf; while :; do sleep 0.1; done")
    process = Process(command, tmp_path / "log")
    eventually(lambda: (tmp_path / "log").read_text() == "deaf\n")
    process.close(grace_seconds=0.3)
    assert_message(process.exit_reason(), "SIGKILL")


def test_a_second_ctrl_c_cuts_the_grace_period_short(tmp_path, impatience):
    command = ("/bin/sh", "-c", "trap '' TERM; echo deaf; while :; do sleep 0.1; done")
    process = Process(command, tmp_path / "log")
    eventually(lambda: (tmp_path / "log").read_text() == "deaf\n")
    impatience.start()
    with pytest.raises(KeyboardInterrupt):
        process.close(grace_seconds=200)
    assert_message(process.exit_reason(), "SIGKILL")


@pytest.fixture
def impatience():
    """Provide a timer that raises KeyboardInterrupt in the main thread, as Ctrl-C does."""
    before = signal.signal(signal.SIGUSR1, signal.default_int_handler)
    timer = threading.Timer(0.3, os.kill, (os.getpid(), signal.SIGUSR1))
    yield timer
    timer.join()
    signal.signal(signal.SIGUSR1, before)


@pytest.mark.usefixtures("each_system")
def test_child_processes_end_with_the_program(tmp_path):
    command = ("/bin/sh", "-c", "sleep 600 & echo $!; wait")
    process = Process(command, tmp_path / "log")
    child = int(eventually((tmp_path / "log").read_text))
    process.close(grace_seconds=5)
    eventually(lambda: "Z" in _state(child) or not _state(child))


@pytest.mark.usefixtures("each_system")
def test_a_program_that_cannot_be_started_is_a_crash_with_a_reason(tmp_path):
    supervisor = Supervisor("nothing", Sleeper(tmp_path / "log", "/no/such/program"), lambda: None)
    supervisor.start()
    eventually(lambda: supervisor.state.ends)
    supervisor.stop()
    supervisor.join()
    assert "/no/such/program: No such file or directory" in supervisor.state.last_end


SLOW_EXIT = """
import atexit, sys, time
atexit.register(time.sleep, 0.5)  # runs last, so other threads see the earlier clean-up
from pathlib import Path
from types import SimpleNamespace
from sluice_core.local.process import Process
from sluice_operator.backend.local.supervisor import Health, Supervisor

program = SimpleNamespace(
    launch=lambda: Process(("/bin/sleep", "60"), Path("log"), Path("pid")),
    health=lambda: Health(ready=True),
)
supervisor = Supervisor("lasting", program, lambda: None)
supervisor.start()
while not supervisor.state.ready:
    time.sleep(0.01)
sys.exit(3)
"""


def test_a_lasting_program_survives_a_controller_that_exits_with_an_error(tmp_path):
    controller = subprocess.run([sys.executable, "-c", SLOW_EXIT], cwd=tmp_path, check=False)
    assert controller.returncode == 3
    survivor = read_pid_file(tmp_path / "pid")
    assert survivor is not None
    os.kill(survivor, signal.SIGKILL)


def _state(pid: int) -> str:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
    except FileNotFoundError:
        return ""
