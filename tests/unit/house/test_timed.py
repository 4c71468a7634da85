"""`tools/timed.sh` keeps the exit status and ends with the output of a part that failed."""

import os
import subprocess

import pytest
from support.house import ROOT


@pytest.mark.parametrize("status", [0, 3])
def test_only_a_failed_part_is_repeated_at_the_end(status, tmp_path):
    part = f"bash tools/timed.sh --buffered part sh -c 'echo finding; exit {status}'"
    done = subprocess.run(
        ["bash", "tools/timed.sh", "tier", "sh", "-c", f"{part}; s=$?; echo later; exit $s"],
        cwd=ROOT,
        env=os.environ | {"TMPDIR": str(tmp_path)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == status
    assert ("finding" in done.stdout.partition("later")[2]) == bool(status)
    assert list(tmp_path.iterdir()) == []
