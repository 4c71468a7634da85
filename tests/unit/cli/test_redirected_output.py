"""Commands with live output write plain whole lines to a file or a pipe, and only on change."""

from io import StringIO
from pathlib import Path
from types import SimpleNamespace

import pytest
from sluice.services.demo import display, rollout
from sluice.services.demo.run import prepare_data
from sluice.services.demo.scenario import DemoScenario
from sluice.services.rehearse.rehearsal import LOG_LINES
from sluice_cli import demo, output
from sluice_cli.output import PlainConsole, TitledPanel, err_console, print_heading
from sluice_cli.rehearse import show_count
from sluice_core.phase import Phase
from sluice_pipelines.progress import Step, StepState, show_progress
from support.cli.demo_played import act, answer
from support.cli.plain_log import assert_plain_log
from support.local.simulated import FAILING, NAME, SimulatedLaptop


@pytest.fixture(autouse=True, params=["", "FORCE_COLOR", "TTY_COMPATIBLE"])
def _environment(request, monkeypatch):
    if request.param:
        monkeypatch.setenv(request.param, "1")


@pytest.fixture
def run_rollouts(tmp_path, monkeypatch):
    """Run the demo's rollout loop on a simulated rollout that fails."""
    laptop = SimulatedLaptop.at(tmp_path).wants("v1").until(Phase.HEALTHY)

    def simulate(home, planned, deployment, update):
        laptop.wants("v2", FAILING)
        for phase in (Phase.PREPARING, Phase.PROGRESSING):
            laptop.until(phase)
            update(laptop.status)
            update(laptop.status)
        laptop.until(Phase.ROLLED_BACK)
        attempt = laptop.status.history[-1]
        return rollout.FinishedRollout(act=planned, attempt=attempt, began=0, ended=1, replay=())

    monkeypatch.setattr(display, "run_rollout", simulate)
    scenario = DemoScenario.model_construct(deployment=NAME, acts=(act(),))
    generator = SimpleNamespace(responses=[answer(1.0)], labels=0, exhausted=False, failure=None)
    series = display.RolloutSeries(
        scenario=scenario, folder=tmp_path, site=laptop.home, generator=generator
    )
    return lambda: demo.TerminalDisplay().show_rollouts(series)


def test_a_heading_is_a_plain_line(capsys):
    print_heading("train [v1]")
    assert capsys.readouterr().out == "\ntrain [v1]\n"


def test_a_heading_has_a_rule_on_a_terminal(monkeypatch):
    text = StringIO()
    monkeypatch.setattr(output, "console", PlainConsole(file=text, force_terminal=True, width=40))
    print_heading("train v1")
    assert "─" in text.getvalue()


def test_a_panel_has_no_frame():
    text = StringIO()
    PlainConsole(file=text).print(TitledPanel("churn", "gate"))
    assert text.getvalue() == "churn\ngate\n"


def test_a_spinner_writes_nothing(capsys):
    with err_console.status("importing") as status:
        status.update("registering")
    assert tuple(capsys.readouterr()) == ("", "")


def test_the_demo_logs_each_preparation_program(tmp_path, capsys):
    (tmp_path / "one.py").touch()
    prepare_data(
        DemoScenario.model_construct(prepare=(Path("one.py"),)),
        tmp_path,
        demo.TerminalDisplay().show_activity,
    )
    (line,) = assert_plain_log(capsys.readouterr().out)
    assert "one.py" in line


def test_the_demo_logs_each_phase_once_and_then_the_result(run_rollouts, capsys):
    run_rollouts()
    out, err = capsys.readouterr()
    phases = [line.split()[0].rstrip(":,") for line in assert_plain_log(err) if line[0] != " "]
    assert phases == [Phase.PREPARING, Phase.PROGRESSING]
    assert f"{NAME}: RolledBack" in assert_plain_log(out)
    assert act().story in out


def test_the_demo_redraws_its_screen_on_a_terminal(run_rollouts, monkeypatch):
    text = StringIO()
    terminal = PlainConsole(file=text, force_terminal=True, width=120, height=50)
    monkeypatch.setattr(demo, "console", terminal)
    run_rollouts()
    assert Phase.ROLLED_BACK in text.getvalue()
    assert "╭" in text.getvalue()


def test_training_logs_each_finished_step_once():
    text = StringIO()
    with show_progress(PlainConsole(file=text)) as show:
        for state in (StepState.RUNNING, StepState.DONE, StepState.DONE):
            show((Step(name="ingest", state=state),))
    (line,) = assert_plain_log(text.getvalue())
    assert line.split()[:2] == ["ingest", StepState.DONE]


@pytest.mark.parametrize("total", [1, 3, 205])
def test_a_rehearsal_logs_few_progress_lines(total, capsys):
    with show_count("runs", total) as advance:
        for _ in range(total):
            advance()
    lines = assert_plain_log(capsys.readouterr().err)
    assert len(lines) == len(set(lines)) == min(total, LOG_LINES)
    assert lines[-1] == f"runs {total}/{total}"


@pytest.mark.parametrize("width", [None, 14])
@pytest.mark.parametrize("is_in_panel", [False, True])
def test_a_table_has_no_trailing_spaces(width, is_in_panel):
    table = output.render_table(("gate", "state"), [("errors", "ok"), ("a b c d e f", "")])
    text = StringIO()
    PlainConsole(file=text, width=width).print(TitledPanel("t", table) if is_in_panel else table)
    lines = text.getvalue().splitlines()
    assert lines == [line.rstrip() for line in lines]
    assert lines[is_in_panel].index("state") == lines[is_in_panel + 1].index("ok")
