"""Pages and commands draw the right conclusion from a backtest."""

from contextlib import closing
from datetime import UTC, datetime

import numpy as np
import pytest
from sluice.services.approvals.sheet import Sheet
from sluice.services.backtest.submissions import Submission, write_submissions
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target
from sluice.services.rollout_page.record import AttemptRecord
from sluice.services.rollout_page.steps import list_steps
from sluice_cli.main import app
from sluice_core.tally import ModelObjective
from sluice_ledger.url import open_ledger
from support.console.client import open_console
from support.console.governed import PAGE
from support.console.rollouts import find_links
from support.console.situations import SITUATIONS
from support.local.simulated import NAME
from support.rollout.backtests import BacktestRollout, build_rows, draw_rows
from typer.testing import CliRunner


@pytest.fixture
def ledger(tmp_path):
    with closing(open_ledger(f"sqlite:///{tmp_path}/past.db")) as opened:
        yield opened


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:creating a new ledger")
@pytest.mark.parametrize(
    ("verdict", "stable", "action"),
    [("Harm", "", "Reject"), ("Harm", "an earlier one", "Approve"), ("Safe", "", "Approve")],
)
def test_harm_against_the_current_stable_calls_for_a_rejection(tmp_path, verdict, stable, action):
    with SITUATIONS["approval"].open(tmp_path) as laptop:
        target = Target(home=laptop.home.root)
        request = Sheet(target, NAME, stable=False).request
        past = Submission(
            id="1",
            at=datetime.now(UTC),
            model=request.model.uri,
            candidate=request.digest,
            stable=stable or request.stable.digest,
            stable_model=stable or request.stable.uri,
            sketches=(),
            period=None,
            verdict=verdict,
        )
        with choose_installation(target).open_ledger("training", may_create=True) as ledger:
            write_submissions(ledger, NAME, [past], 0)
        with open_console(target) as console:
            page = console.read(PAGE)
            form = console.read(find_links(console.get(PAGE).text, "/approve?")[0])
        text = CliRunner().invoke(app, ["approvals", NAME, "--home", str(target.home)]).stdout
    assert page.main_actions == [action]
    assert (
        ("harmful in a backtest" in page["conclusion"]) == ("harm" in form) == (action == "Reject")
    )
    assert f"sluice {action.lower()} churn" in text.partition("Next:")[2]


@pytest.mark.parametrize(("is_tested", "state"), [(True, "Done"), (False, "Skipped")])
def test_the_step_is_done_if_the_gates_have_judged_rows(ledger, is_tested, state):
    rollout = BacktestRollout(ledger, source=None)
    rollout.begin(rows := draw_rows(0, 0))
    if is_tested:
        rollout.submit(rows)
    record = AttemptRecord(name="model", number=2, spec=rollout.spec)
    assert list_steps(record, rollout.status)[0].state == state


@pytest.mark.parametrize("metric", ["MeanSquaredError", "MeanAbsoluteError"])
def test_a_regression_result_states_that_labels_are_clipped(ledger, metric):
    labels, *predictions = np.random.default_rng(0).normal(0, 300, (3, 500))
    predictions[0][0] = 5000
    gate = {"metric": metric, "margin": "0.05", "error": {"highest": "1000"}}
    rollout = BacktestRollout(ledger, gate, ModelObjective(goal="amount"))
    result = rollout.release(build_rows(labels, *predictions))
    assert result.message.count("clipped") == result.gates[0].message.count("clipped") == 1
    assert "e+" not in result.message
