"""Help and completion are answered from signatures alone."""

import subprocess
import sys

import pytest
from laptop_simulated import NAME, SimulatedLaptop
from sluice_cli.main import app
from typer.testing import CliRunner

SLOW = ("numpy", "pandas", "pydantic", "kubernetes", "httpx", "yaml", "sluice_ledger", "kfp")
PROGRAM = f"""
import sys
from sluice_cli.main import app
app(["--help"], standalone_mode=False)
print([name for name in {(*SLOW, "rich")} if name in sys.modules])
"""


def test_nothing_slow_is_read_before_a_command_runs():
    done = subprocess.run(
        [sys.executable, "-c", PROGRAM], capture_output=True, text=True, check=True
    )
    assert done.stdout.splitlines()[-1] == "[]"


def test_commands_are_listed_with_their_whole_first_sentence():
    listed = " ".join(CliRunner().invoke(app, ["rollout", "--help"]).stdout.split())
    assert "Why each decision of an attempt was made, and what would have changed it." in listed


@pytest.mark.parametrize(("begun", "names"), [("ch", NAME), ("x", "")])
def test_names_of_deployments_are_completed(tmp_path, begun, names):
    SimulatedLaptop.at(tmp_path).wants("v1")
    words = f"sluice rollout get --home {tmp_path} {begun}"
    variables = {"_SLUICE_COMPLETE": "complete_bash", "COMP_WORDS": words, "COMP_CWORD": "5"}
    done = CliRunner().invoke(app, [], env=variables, prog_name="sluice")
    assert done.output.split() == names.split()


def test_kubectl_gets_the_same_choices_and_what_to_do_without_any():
    program = "from sluice_cli.start import complete_for_kubectl as run; run()"
    words = [sys.executable, "-c", program, "rollout", "pa"]
    done = subprocess.run(words, capture_output=True, text=True, check=True)
    assert done.stdout == "pause\n:0\n"
