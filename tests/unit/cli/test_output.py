"""Piped output has untruncated names, one line per row and no frames."""

import os
import subprocess
import sys
from io import StringIO
from pathlib import Path

import pytest
import yaml
from rich.table import Table
from sluice.services.messages.errors import format_error
from sluice_cli.output import PlainConsole, TitledPanel
from support.admission.objects import ERRORS, deployment
from support.local.simulated import NAME, SimulatedLaptop, wanted
from support.messages import assert_message
from support.models.packages import loan_package

SLUICE = Path(sys.executable).with_name("sluice")
LONG = "errors-of-the-candidate-compared-with-the-model-now-in-charge"
FRAME = set("│─╭╮╰╯┃━")


def piped(folder: Path, *words: str, **environment: str) -> str:
    inherited = {name: value for name, value in os.environ.items() if name != "COLUMNS"}
    done = subprocess.run(
        [SLUICE, *words],
        cwd=folder,
        capture_output=True,
        text=True,
        check=False,
        timeout=60,
        env=inherited | environment,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.fixture
def plan(tmp_path):
    gate = ERRORS | {"name": LONG}
    (tmp_path / "churn.yaml").write_text(yaml.safe_dump(deployment(gates=[gate])))
    return tmp_path


@pytest.mark.slow
def test_a_plan_has_full_gate_names_and_no_frames(plan):
    text = piped(plan, "rollout", "plan", "-f", "churn.yaml")
    assert any(line.startswith(LONG) and line.rstrip().endswith("file") for line in _lines(text))
    assert not FRAME & set(text)


@pytest.mark.slow
def test_an_explicit_width_is_respected(plan):
    text = piped(plan, "rollout", "plan", "-f", "churn.yaml", COLUMNS="60")
    assert max(map(len, _lines(text))) <= 60


@pytest.mark.slow
def test_a_rollout_has_a_line_for_each_revision(tmp_path):
    laptop = SimulatedLaptop.at(tmp_path / "home")
    uri = "models:/the-customers-who-may-leave-within-the-next-three-months-of-the-year/17"
    laptop.home.apply(wanted("1", model={"uri": uri}))
    laptop.look()
    text = piped(tmp_path, "rollout", "get", NAME, "--verbose", "--home", "home")
    assert any(uri in line and "candidate" in line for line in _lines(text))
    assert not FRAME & set(text)


@pytest.mark.slow
def test_a_package_is_printed_on_one_line(tmp_path):
    folder = tmp_path / ("a-folder-with-a-long-name" * 5) / "[bold]"
    loan_package(folder)
    (line,) = _lines(piped(tmp_path, "package", "verify", str(folder)))
    assert line.startswith(f"{folder}: ")
    assert_message(line, mask=[r"sha256:\w+"])


def test_a_terminal_shows_frames():
    text = StringIO()
    PlainConsole(file=text, force_terminal=True, width=40).print(
        TitledPanel("churn", Table("gate"))
    )
    assert FRAME & set(text.getvalue())


@pytest.mark.parametrize("on_terminal", [True, False])
def test_text_with_brackets_is_shown_verbatim(on_terminal):
    """The evidence of a gate includes class names, which come from users."""
    table, text = Table("gate"), StringIO()
    table.add_row("class [/gold]: 3 of 4, [red] more")
    console = PlainConsole(file=text, force_terminal=on_terminal, width=80)
    console.print(TitledPanel("churn", "[/b]", table))
    assert "class [/gold]: 3 of 4, [red] more" in text.getvalue()
    assert "[/b]" in text.getvalue()


def _lines(text: str) -> list[str]:
    return text.splitlines()


def test_a_missing_file_is_reported_without_the_errno(tmp_path):
    with pytest.raises(FileNotFoundError) as error:
        (tmp_path / "labels.csv").read_text()
    assert format_error(error.value) == f"{tmp_path}/labels.csv: No such file or directory"
