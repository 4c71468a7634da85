"""Steps in forks of one process that has imported the libraries."""

import os
import subprocess
import sys

import psutil
import pytest
from sluice_pipelines.module_runner import start_module_runner

MODULE = """
import os, signal, sys
print(__name__, sys.argv[1][:9], os.getppid(), flush=True)
exec(sys.argv[1])
"""
PROGRAM = """
import sys
from sluice_pipelines.module_runner import fork_module_runner
with fork_module_runner(shared=["json"], libraries=["no_such_library"]) as runner:
    for code in sys.argv[1:]:
        print("status", runner.run(["obedient", code], lambda line: print(line, end="")))
"""


@pytest.fixture(scope="module")
def runner(tmp_path_factory):
    """A runner without preloaded libraries, which can import a module that the test controls."""
    folder = tmp_path_factory.mktemp("modules")
    (folder / "obedient.py").write_text(MODULE)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONPATH", str(folder))
        with start_module_runner(libraries=["no_such_library"]) as runner:
            yield runner


def test_on_macos_a_module_runs_in_a_new_interpreter(monkeypatch):
    monkeypatch.setattr(sys, "platform", "darwin")
    monkeypatch.delattr("socket.send_fds")  # the only way to reach a fork server
    lines = []
    with start_module_runner() as runner:
        assert runner.run(["calendar", "2024", "2"], lines.append) == 0
    assert lines[0].strip() == "February 2024"


@pytest.mark.parametrize(
    ("code", "status"),
    [
        ("pass", 0),
        ("sys.exit(3)", 3),
        ("raise ValueError('seven')", 1),
        ("os.kill(os.getpid(), signal.SIGKILL)", -9),
        ("long = 0" + " " * 300_000, 0),
    ],
)
def test_a_module_runs_and_ends_as_with_python_m(runner, code, status):
    lines = []
    assert runner.run(["obedient", code], lines.append) == status
    assert lines[0].startswith(f"__main__ {code[:9]}".rstrip())
    assert ("ValueError: seven\n" in lines) == (status == 1)


def test_modules_run_in_forks_of_a_program_as_with_python_m(tmp_path):
    (tmp_path / "obedient.py").write_text(MODULE)
    codes = [
        "import atexit; atexit.register(print, 'tidied')",
        "sys.exit(3)",
        "raise ValueError('seven')",
        "os.kill(os.getpid(), signal.SIGKILL)",
    ]
    command = [sys.executable, "-c", PROGRAM, *codes]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True)
    lines = done.stdout.splitlines()
    assert [line for line in lines if line.startswith("status")] == [
        f"status {code}" for code in (0, 3, 1, -9)
    ]
    assert {"tidied", "Traceback (most recent call last):", "ValueError: seven"} <= {*lines}
    assert len({line.split()[-1] for line in lines if line.startswith("__main__")}) == 1
    assert done.stderr == ""


def test_a_forked_server_imports_its_libraries_only_for_the_first_module(tmp_path):
    (tmp_path / "library.py").write_text("open('imported', 'w').close()")
    program = """
import os, psutil
from sluice_pipelines.module_runner import fork_module_runner
with fork_module_runner(shared=[], libraries=["library"]) as runner:
    (server,) = psutil.Process().children()
    while server.status() != psutil.STATUS_SLEEPING:
        os.sched_yield()
    print(os.path.exists("imported"), runner.run(["this"], len), os.path.exists("imported"))
"""
    shown = subprocess.check_output([sys.executable, "-c", program], cwd=tmp_path, timeout=60)
    assert shown.split() == [b"False", b"0", b"True"]


def test_changing_a_variable_read_on_import_starts_a_new_interpreter(runner):
    parents = []
    for variables in ({"OMP_WAIT_POLICY": "passive"}, {"OMP_WAIT_POLICY": "active"}):
        runner.run(
            ["obedient", "pass"], lambda line: parents.append(int(line.split()[2])), variables
        )
    assert parents[0] != os.getpid()
    assert parents[1] == os.getpid()


def test_a_variable_that_was_set_after_the_start_is_known(runner, monkeypatch):
    monkeypatch.setenv("SLUICE_SNAPSHOTS", "here")
    lines = []
    runner.run(["obedient", "print(os.environ['SLUICE_SNAPSHOTS'])"], lines.append)
    assert "here\n" in lines


@pytest.mark.usefixtures("runner")
def test_a_module_that_ignores_interrupts_ends_with_the_server():
    code = "signal.signal(signal.SIGINT, signal.SIG_IGN); print(os.getpid(), flush=True)"
    reader, writer = os.pipe()
    with os.fdopen(reader) as lines, start_module_runner(libraries=[]) as own:
        process = own.start(["obedient", f"{code}; signal.pause()"], writer)
        os.close(writer)
        child = int([lines.readline(), lines.readline()][1])
    assert process.wait() == -9
    assert not psutil.pid_exists(child)


def test_text_that_arrives_in_chunks_is_reassembled(runner):
    lines = []
    runner.run(["obedient", "for c in 'abc': print(c, end='', flush=True)"], lines.append)
    assert lines[1:] == ["abc"]
