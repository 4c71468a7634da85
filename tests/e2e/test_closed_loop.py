import subprocess
import sys

from support.house import ROOT


def test_in_local_mode_drift_ends_in_a_promotion():
    command = [
        sys.executable,
        ROOT / "tools" / "bench" / "run.py",
        "--quick",
        "monitor/closed_loop",
    ]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
