"""Trade-offs and overturned promotions in the console, the CLI and the Python API."""

import json
import re

import pytest
import sluice
from sluice.services.history.source import load_attempt
from sluice.services.installation.target import Target
from sluice.services.rollout_page.charts import find_unit
from sluice_cli.main import app
from sluice_core.api.v1alpha1 import Gate
from sluice_core.phase import Phase
from sluice_operator.local_mode.lock import hold_lock
from sluice_operator.notifications.events import Transition, build_notifications
from support.console.client import open_console
from support.console.rollouts import ADDRESS, QUALITY, find_links, reconcile_in_background, start
from support.local.paired import DETECTION, LATE, REPORT, STEPS, build_pairs, start_shadow
from support.local.simulated import HEALTHY, NAME, uri
from typer.testing import CliRunner


def run(laptop, command, *options):
    words = ["rollout", command, NAME, *options, "--home", str(laptop.home.root)]
    result = CliRunner().invoke(app, words, catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return result.stdout


def open_rollout(laptop):
    return sluice.Client(home=laptop.home.root).rollout(NAME)


@pytest.fixture
def overturned(tmp_path):
    laptop = start_shadow(tmp_path, build_pairs(is_corrected=True), **REPORT)
    laptop.until(Phase.HEALTHY, 5)
    laptop.pass_time(2 * LATE)
    return laptop.run(3)


@pytest.mark.slow
def test_an_accepted_trade_off_is_promoted_and_explained(tmp_path):
    laptop = start_shadow(tmp_path, build_pairs(threshold=0.3))
    with hold_lock(laptop.home), open_console(Target(home=tmp_path)) as console:
        page = console.read(ADDRESS)
        assert "precision" in page["status"]
        assert "Trade-off" in page["gate-quality"]
        assert "action-resume" not in page
        assert page.main_actions == ["Accept"]
        recall, precision = re.findall(r"better Stable (\S+)% Candidate (\S+)%", page["status"])
        assert float(recall[0]) < float(recall[1])
        assert float(precision[0]) > float(precision[1])
        (link,) = find_links(console.get(ADDRESS).text, "/actions/accept")
        assert "recall" in console.read(link)["unproven"]
        assert "Trade-off" in run(laptop, "get")
        status = open_rollout(laptop).status()
        assert status.gates[0].concern == "FlagsMoved"
        assert "changes recall from" in status.message
        assert ".accept(findings=['quality/FlagsMoved'])" in status.message
    with reconcile_in_background(laptop):
        accepted = run(laptop, "accept", "-m", "ok", "--findings", "quality", "-o", "json")
        assert json.loads(accepted)["state"] == "done"
    rollout = open_rollout(laptop.until(Phase.HEALTHY, 30).run(2))
    explanation = rollout.explain(html=tmp_path / "report.html")
    assert "accepted quality/FlagsMoved" in explanation.summary
    assert "metric-specific" not in str(explanation)
    assert rollout.replay()


@pytest.mark.slow
def test_an_overturned_promotion_is_reported_until_it_is_accepted(overturned):
    with hold_lock(overturned.home), open_console(Target(home=overturned.home.root)) as console:
        page = console.read(ADDRESS)
        assert "contradict" in page["status"]
        assert page.main_actions == ["Undo promotion of churn/2"]
        assert "action-accept" in page
        assert "contradict" in console.get("/").text
        assert "contradict" in run(overturned, "get")
    rollout = open_rollout(overturned)
    assert ".undo()" in rollout.status().overturned
    with reconcile_in_background(overturned):
        assert "--findings VerdictOverturned" in run(overturned, "accept", "-o", "json")
        assert rollout.accept("known", findings="VerdictOverturned").overturned is None
        assert json.loads(run(overturned, "accept", "-o", "json"))["state"] == "ignored"


@pytest.mark.slow
def test_the_record_keeps_an_overturned_promotion_after_the_next_attempt(overturned, tmp_path):
    start(overturned, "3", HEALTHY, STEPS, [DETECTION], **REPORT).run(2)
    rollout = open_rollout(overturned)
    assert "contradict" in rollout.explain(attempt=2, html=tmp_path / "report.html").summary
    assert "contradict" not in rollout.explain().summary
    assert rollout.replay(attempt=2)
    with open_console(Target(home=tmp_path)) as console:
        page = console.read(f"{ADDRESS}?attempt=2")
    assert "contradict" in page["status"]
    assert "record-notes" not in page


@pytest.mark.slow
def test_an_overturned_promotion_sends_a_notification(overturned):
    *_, last = (
        notification
        for one in load_attempt(Target(home=overturned.home.root), NAME, 2).replay
        for notification in build_notifications(
            Transition(
                spec=one.spec, before=one.before, decision=one.decision, name_model=lambda r: r.uri
            )
        )
    )
    assert (last.type, last.reason) == ("waiting", "VerdictOverturned")
    assert (last.model, last.baseline) == (uri("2"), uri("1"))


@pytest.mark.slow
def test_a_rollback_is_explained_with_every_metric_of_a_classifier(tmp_path):
    gates = [
        {"name": "cost", "metric": "Cost", "costs": {"falsePositive": "1", "falseNegative": "9"}},
        {"name": "log-loss", "metric": "LogLoss"},
        {"name": "classes", "metric": "ClassRecall"},
    ]
    laptop = start_shadow(tmp_path, build_pairs(threshold=0.2), [QUALITY, *gates])
    explanation = open_rollout(laptop).explain(html=tmp_path / "report.html")
    assert "fewer requests that only stable predicted correctly" in str(explanation)
    report = (tmp_path / "report.html").read_text()
    for noun in ("mean cost", "log loss", "Brier score", "ROC AUC", "predicted total"):
        assert f"Change in {noun} from stable" in report
    for name in ("Mean cost", "Log loss", "ROC AUC", "Recall of class 1", "Mean prediction"):
        assert f'<figcaption><span class="typed">{name}<' in report


@pytest.mark.parametrize(
    ("metric", "margins"),
    [
        ("Detection", (0.9,)),
        ("Ranking", (-0.02,)),
        ("MeanSquaredError", (0.05,)),
        ("PredictedTotal", (0.1, -0.1)),
    ],
)
def test_a_chart_draws_the_margin_on_the_harmful_side(metric, margins):
    assert find_unit(Gate(name="g", metric=metric)).margins == margins
