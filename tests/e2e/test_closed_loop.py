import subprocess
import sys

from support.house import ROOT


def test_on_a_laptop_drift_ends_in_a_promotion_and_a_worse_model_is_taken_back():
    command = [sys.executable, ROOT / "bench" / "run.py", "monitor/closed_loop"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
