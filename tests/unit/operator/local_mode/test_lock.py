import fcntl
import os
import signal
import subprocess
import sys
import textwrap
import threading
from contextlib import contextmanager

import pytest
from sluice_operator.local_mode.home import Home
from sluice_operator.local_mode.lock import AlreadyRunningError, hold_lock, lock_owner_pid
from support.messages import raises

HOLDER = """
    import sys, time
    from pathlib import Path
    from sluice_operator.local_mode.home import Home
    from sluice_operator.local_mode.lock import hold_lock
    with hold_lock(Home(root=Path(sys.argv[1]))):
        print("held", flush=True)
        time.sleep(600)
"""


@pytest.fixture
def home(tmp_path):
    return Home(root=tmp_path / "home")


@contextmanager
def another_process(home):
    command = [sys.executable, "-c", textwrap.dedent(HOLDER), str(home.root)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout.readline() == "held\n"
            yield process
        finally:
            process.kill()


def test_an_unused_state_directory_has_no_lock_owner(home):
    assert lock_owner_pid(home) is None
    assert not home.root.exists()


@pytest.mark.slow
def test_the_lock_owner_is_identified_by_its_pid(home):
    with another_process(home) as process:
        assert lock_owner_pid(home) == process.pid


@pytest.mark.slow
def test_a_second_process_is_refused_with_the_owner_pid_and_a_remedy(home):
    with another_process(home) as process:
        names, pid = (home.root, process.pid, "sluice down"), rf"\b{process.pid}\b"
        with raises(AlreadyRunningError, "AlreadyRunning", *names, mask=[pid]), hold_lock(home):
            pass


@pytest.mark.slow
def test_killing_the_owner_releases_the_lock(home):
    with another_process(home) as process:
        process.send_signal(signal.SIGKILL)
        process.wait()
        assert lock_owner_pid(home) is None
        with hold_lock(home):
            assert (home.root / "lock").read_text() == str(os.getpid())


@pytest.mark.slow
def test_two_state_directories_can_be_locked_at_once(home, tmp_path):
    other = Home(root=tmp_path / "other")
    with another_process(home) as process, hold_lock(other):
        assert lock_owner_pid(home) == process.pid


def test_checking_the_owner_does_not_prevent_locking(home):
    """The check briefly takes a shared lock, which must not look like a running instance."""
    home.create()
    with (home.root / "lock").open("a+") as asking:
        fcntl.flock(asking, fcntl.LOCK_SH)
        answered = threading.Timer(0.1, fcntl.flock, (asking, fcntl.LOCK_UN))
        answered.start()
        with hold_lock(home):
            assert lock_owner_pid(home) == os.getpid()
        answered.join()
