"""A PID file names its process only while that runs."""

import shutil

from sluice_core.local.process import Process, read_pid_file


def test_a_copied_or_outdated_file_names_no_process(tmp_path):
    file = tmp_path / "pid"
    process = Process(["/bin/sleep", "60"], tmp_path / "log", file)
    try:
        assert read_pid_file(file) == process.pid
        assert Process.adopt(shutil.copy(file, tmp_path / "copy"), tmp_path / "log") is None
    finally:
        process.close()
    assert read_pid_file(file) is None
