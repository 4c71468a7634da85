"""CPU activity of processes, as the kernel accounts for it."""

import sys
import time

import pytest
from sluice_core.local.cpu_usage import CpuActivity, CpuTime, read_cpu_time, scale_timeout
from sluice_core.local.process import Process
from sluice_operator.backend.local.model_servers import health_timeout
from sluice_operator.backend.local.supervisor import MISSES_HUNG
from support.eventually import eventually
from support.portable import each_system  # noqa: F401

SPIN = "import os\nos.sched_setaffinity(0, {min(os.sched_getaffinity(0))})\nwhile True: pass"


@pytest.fixture
def started(tmp_path):
    """Provide a function that starts programs, which are stopped after the test."""
    running: list[Process] = []

    def start(*command: str) -> Process:
        running.append(Process(command, tmp_path / f"log-{len(running)}"))
        return running[-1]

    yield start
    for process in running:
        process.close()


def strain_of(process: Process, seconds: float = 0.5) -> CpuActivity:
    before = process.cpu_time()
    time.sleep(seconds)
    return process.cpu_time().activity_since(before)


@pytest.mark.slow
def test_a_program_that_sleeps_is_idle(started):
    process = started("/bin/sleep", "600")
    time.sleep(0.5)  # starting up uses CPU time
    assert strain_of(process) is CpuActivity.IDLE


@pytest.mark.slow
def test_programs_that_compete_for_one_cpu_are_starved(started):
    crowd = [started(sys.executable, "-c", SPIN) for _ in range(4)]
    time.sleep(0.5)
    assert strain_of(crowd[0], 1) is CpuActivity.STARVED


@pytest.mark.parametrize(
    ("worked", "waited", "strain"),
    [(0, 0, CpuActivity.IDLE), (1, 0.2, CpuActivity.WORKING), (0.1, 0.9, CpuActivity.STARVED)],
)
def test_a_process_that_waits_more_than_it_runs_is_starved(worked, waited, strain):
    before = CpuTime(at=0, worked=5, waited=5)
    assert CpuTime(at=1, worked=5 + worked, waited=5 + waited).activity_since(before) is strain


@pytest.mark.usefixtures("each_system")
def test_the_cpu_time_of_a_busy_program_grows(started):
    process = started("/bin/sh", "-c", "while :; do :; done")
    eventually(lambda: process.cpu_time().worked > 0.05)


@pytest.mark.usefixtures("each_system")
def test_a_process_that_has_exited_has_zero_cpu_time():
    assert read_cpu_time(2**22 + 1, 1) == CpuTime(at=1, worked=0, waited=0)


@pytest.mark.usefixtures("each_system")
def test_timeouts_are_scaled_at_most_fivefold_on_a_busy_machine():
    assert 1 <= scale_timeout(1.0) <= 5


def test_the_last_health_check_waits_as_long_as_a_user_request():
    limits = [health_timeout(missed) for missed in range(MISSES_HUNG)]
    assert max(limits[:-1]) <= 5
    assert limits[-1] == 15
