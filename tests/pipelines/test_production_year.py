"""The short form of the simulated year, from the drafts to a retrained model in production."""

import subprocess
import sys

import pytest
from support.house import ROOT


@pytest.mark.integration
def test_decay_is_found_and_fixed_and_a_broken_release_is_stopped():
    runner = ROOT / "tools" / "bench" / "run.py"
    command = [sys.executable, runner, "--quick", "monitor/production_year"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
