"""By default, a rollout is shown as its outcome, one line per gate and the next action."""

import shlex
from datetime import UTC, datetime, timedelta
from io import StringIO

import pytest
from sluice import SluiceError
from sluice.services.installation.target import Target
from sluice.services.messages.wrapping import wrap_command
from sluice.services.overview.attention import Inspection
from sluice.services.rollouts.progress_log import ProgressLog
from sluice.services.rollouts.snapshot import Snapshot
from sluice.services.rollouts.summary import summarize_rollout
from sluice_cli import output, rollouts
from sluice_cli.rollout_view import render_summary
from sluice_core.phase import Phase
from sluice_operator.local_mode.lock import hold_lock
from support.cli.command_line import sluice
from support.local.simulated import FAILING, NAME, SimulatedLaptop
from support.monitor.objects import write_incident
from support.rollout.screens import describe_gate, read_status, show_rollout

NOW = datetime(2026, 1, 1, tzinfo=UTC)


@pytest.fixture
def laptop(tmp_path):
    return SimulatedLaptop.at(tmp_path / ".sluice").wants("1").run(4)


@pytest.fixture
def body(laptop):
    return laptop.wants("2").until(Phase.PROGRESSING).run(2).home.rollouts.find(NAME)


def run(laptop, *words):
    with hold_lock(laptop.home):
        return sluice(laptop.home.root.parent, "rollout", *words).stdout


def render(body, width=100, height=0):
    state = Snapshot(body=body)
    return render_summary(Target(), state, summarize_rollout(state), width, height).plain


def set_condition(body, kind, status, reason, message):
    others = [one for one in body["status"]["conditions"] if one["type"] != kind]
    added = {"type": kind, "status": status, "reason": reason, "message": message}
    body["status"]["conditions"] = [*others, added]


@pytest.mark.parametrize(
    ("wait", "text"),
    [
        ({"samples": 81, "neededSamples": 100}, "81 of 100 requests in this step"),
        ({"samples": 62, "neededSamples": 223}, "62 of about 230 requests in this step"),
        ({"samples": 81}, "81 of at least 100 requests in this step"),
        ({"samples": 400}, "400 requests in this step; needs more"),
        ({"samples": 0, "progress": 0}, "no requests in this step yet"),
        ({"samples": 81, "code": "DominantUser"}, "one user sends"),
    ],
)
def test_a_waiting_gate_shows_what_is_missing_apart_from_the_timeout(wait, text):
    gate = {"name": "slo", "metric": "ErrorRate", "verdict": "Inconclusive", "samples": 523}
    gate["wait"] = {"minSamples": 100, "timeoutSeconds": 1800} | wait
    step = {"since": (NOW - timedelta(seconds=81)).isoformat()}
    status = {"phase": "Progressing", "code": "WaitingForGates", "step": step, "gates": [gate]}
    status |= {"candidate": {"name": "b"}, "observedGeneration": 1}
    assert text in describe_gate(gate, status, NOW).text
    state = Snapshot(body={"metadata": {"generation": 1}, "status": status}, now=NOW)
    assert "times out in 29 min" in state.countdown.describe_timeout()


@pytest.mark.parametrize(("seconds", "has_remedy"), [(5, False), (60, True)])
def test_the_first_labels_of_a_step_cause_no_advice(seconds, has_remedy):
    gate = {"name": "quality", "metric": "Accuracy", "verdict": "Inconclusive"}
    gate |= {"warningCode": "OneOutcome", "wait": {"samples": 0, "minSamples": 100}}
    status = {"phase": "Shadowing", "code": "WaitingForGates", "step": {"since": NOW.isoformat()}}
    assert bool(describe_gate(gate, status, NOW + timedelta(seconds=seconds)).remedy) is has_remedy


def test_a_failed_undo_is_reported_with_its_cause(laptop):
    body = laptop.home.rollouts.find(NAME)
    status, earlier = body["status"], {"name": "risk-0", "uri": "models:/risk/0"}
    ending = {"revision": earlier, "outcome": "RolledBack", "cause": "no environment"}
    status["history"].append(status["history"][-1] | ending | {"code": "CandidateFailed"})
    status |= {"undoTarget": earlier, "rejected": [status["stable"]["name"], "risk-0"]}
    assert "The undo to risk/0 failed" in render(body)
    assert "no environment" in render(body)
    assert f"sluice rollout undo {NAME} --force" in render(body)
    status["phase"] = "RolledBack"  # until the operator's next pass
    assert "The undo to risk/0 failed" in render(body)
    assert "no environment" in render(body)


def test_a_rollback_has_a_plain_cause_and_statistics_only_on_request(laptop):
    laptop.wants("2", FAILING).until(Phase.ROLLED_BACK).run(1)
    shown = run(laptop, "get", NAME)
    assert shown.splitlines()[:3] == [
        "churn: RolledBack",
        "churn/2 was rolled back, because it failed too many requests.",
        "Clients were exposed to it, at a traffic weight of up to 20%.",
    ]
    assert shown.endswith("\n  sluice rollout explain churn\n")
    assert "e-value" not in shown
    assert "e-value" in run(laptop, "get", NAME, "--verbose")
    assert "e-value" in run(laptop, "get", NAME, "-o", "json")


def test_the_full_view_does_not_call_an_awaited_gate_safe(body):
    body["status"]["gates"][0] |= {"verdict": "Safe", "message": "needs more"}
    body["status"]["holds"][0] |= {"kind": "Analysis", "subjects": ["errors"]}
    assert "Waiting  needs more" in show_rollout(body, "--verbose")


def test_a_revert_hides_the_gates_of_the_old_candidate(laptop):
    laptop.wants("2", FAILING).until(Phase.ROLLED_BACK).wants("1").until(Phase.HEALTHY)
    assert "Harm" not in run(laptop, "get", NAME, "--verbose")


@pytest.mark.parametrize("words", [("get", NAME), ("watch", NAME), ("list",)])
def test_an_open_incident_is_not_hidden_behind_healthy(laptop, words):
    write_incident(laptop.home.objects, summary="Accuracy fell from 89% to 43.5%")
    write_incident(laptop.home.objects, number=2, state="Closed")
    shown = run(laptop, *words)
    assert "Accuracy fell from 89% to 43.5%" in shown
    assert "churn-2" not in shown
    assert shown.endswith("  sluice incidents get churn-1\n")


@pytest.mark.parametrize("words", [("get", NAME), ("list",)])
def test_an_incident_whose_alarms_have_ended_marks_no_harm(laptop, words):
    timeline = [{"reason": "Decay"}, {"reason": "DecayEnded"}]
    write_incident(laptop.home.objects, summary="54% now", signals=["Decay"], timeline=timeline)
    shown = run(laptop, *words)
    assert not any(one in shown for one in ("(!)", "54%", "affected", "needs attention"))
    assert ("churn-1 have ended" in shown) is (words[0] == "get")


def test_the_status_of_an_earlier_spec_is_pending_in_the_terminal_as_in_python(laptop):
    body = laptop.home.rollouts.find(NAME)
    body["metadata"]["generation"] += 1
    assert (
        show_rollout(body).splitlines()[0]
        == f"churn: {read_status(body).phase}"
        == "churn: Pending"
    )


def test_a_damaged_status_is_reported_with_its_field(laptop):
    body = laptop.home.rollouts.find(NAME)
    body["status"]["conditions"] = None
    with pytest.raises(SluiceError, match=r"status of default/churn \(conditions: "):
        read_status(body)


def test_an_alarm_precedes_the_rollout(body):
    set_condition(body, "MonitorOk", "False", "Alarm", "Accuracy has fallen")
    assert "Accuracy has fallen" in render(body).splitlines()[1]


def test_a_trade_off_leads_to_its_figures_instead_of_its_acceptance(body):
    pause = {"reason": "TradeOff", "phase": "Shadowing"}
    body["status"] |= {"phase": "Paused", "code": "TradeOff", "pause": pause, "holds": []}
    assert render(body).endswith("  sluice rollout get --verbose churn")


def test_a_retry_without_a_stable_model_is_not_recommended_as_a_test(laptop):
    body = laptop.home.rollouts.find(NAME)
    set_condition(body, "Stalled", "True", "VersionRejected", "models:/risk/2 was rolled back")
    assert "without any test" not in render(body, width=300)
    del body["status"]["stable"]
    body["status"]["phase"] = "Pending"
    action = render(body, width=300).partition("Next:")[2]
    assert "last good model" in action
    assert "all traffic without any test" in action


@pytest.mark.parametrize(
    ("concern", "is_offered"), [("Suspected", True), ("CumulativeLoss", False)]
)
def test_a_review_is_offered_only_if_it_can_end_a_finding(concern, is_offered):
    gate = {"name": "quality", "metric": "Accuracy", "verdict": "Inconclusive", "concern": concern}
    gate["review"] = {"rows": "Disagreements", "remaining": 700}
    assert ("or review" in describe_gate(gate).text) is is_offered


def test_limited_scaling_is_shown(body):
    assert "scaling" not in render(body)
    set_condition(body, "ScalingLimited", "True", "Quota", "3 of 5 replicas")
    assert "scaling: 3 of 5 replicas" in render(body)


@pytest.mark.parametrize(
    "kind",
    [
        "LabelsOnTime",
        "PredictionsArchived",
        "PredictionsRecorded",
        "InputsRecorded",
        "ModelUnchanged",
        "NameUnique",
    ],
)
@pytest.mark.parametrize("status", ["True", "False"])
def test_trouble_behind_a_healthy_deployment_is_shown_and_needs_a_person(laptop, kind, status):
    body, is_shown = laptop.home.rollouts.find(NAME), status == "False"
    set_condition(body, kind, status, "Failed" if is_shown else "SameIdentity", "the cause")
    assert ("the cause" in render(body)) == is_shown
    findings = Inspection(Snapshot(body=body)).list_findings()
    assert [one.detail for one in findings] == ["the cause"] * is_shown


def test_the_advice_on_labels_appears_once(body):
    gate = body["status"]["gates"][0] | {"metric": "Accuracy", "samples": 0}
    gate["wait"]["samples"] = 0
    body["status"]["gates"] = [gate, gate | {"name": "recall"}]
    set_condition(body, "QualityJudged", "False", "NoLabels", "see `sluice ledger label`")
    assert render(body).count("sluice ledger label") == 1


def test_unmet_requirements_are_shown_while_the_model_serves(laptop):
    body = laptop.home.rollouts.find(NAME)
    unmet = [{"name": "OwnerApproval", "met": False, "message": "[b]missing"}]
    governance = dict.fromkeys(("policy", "riskClass", "digest", "policyDigest"), "")
    body["status"]["governance"] = governance | {"requirements": unmet}
    lines = render(body).splitlines()
    assert lines[0] == "churn: Healthy, but needs attention"
    assert "unmet: OwnerApproval: [b]missing" in lines
    assert lines[-1] == "  sluice approvals churn"


def test_many_gates_with_long_names_fit_and_the_deciding_one_stays_visible(body):
    (gate,) = body["status"]["gates"]
    segments = [{"column": "region", "value": "x" * 50, "verdict": "Harm"}] * 48
    body["metadata"]["name"] = "n" * 54
    body["status"]["gates"] = [gate | {"name": f"{number:g>63}"} for number in range(63)]
    body["status"]["gates"].append(gate | {"verdict": "Harm", "segments": segments})
    assert max(map(len, render(body, 70).splitlines())) <= 70
    screen = render(body, height=24)
    assert len(screen.splitlines()) <= 24
    assert "Harm" in screen
    assert "Next:" in screen


def test_a_long_command_is_continued_as_a_shell_expects():
    words = ["sluice", "rollout", "explain", "churn", "--home", "/srv/ann's models"]
    wrapped = wrap_command(shlex.join(words), 30)
    assert max(map(len, wrapped.splitlines())) <= 30
    assert shlex.split(wrapped.replace("\\\n", "")) == words


@pytest.mark.parametrize("width", [40, 200])
def test_a_terminal_is_used_up_to_100_columns(laptop, monkeypatch, width):
    write_incident(laptop.home.objects, summary="drift " * 60)
    terminal = output.PlainConsole(file=StringIO(), force_terminal=True, width=width, record=True)
    for module in (output, rollouts):
        monkeypatch.setattr(module, "console", terminal)
    rollouts.follow(Target(home=laptop.home.root), NAME, "")
    rollouts.show_all(Target(home=laptop.home.root), rollouts.Output.TEXT)
    lines = [one for one in terminal.export_text().splitlines() if ".sluice" not in one]
    assert max(map(len, lines)) <= min(width, 100)


def test_a_log_repeats_a_waiting_gate_at_growing_intervals(body):
    log, logged = ProgressLog(), []
    for second in range(0, 130, 5):
        state = Snapshot(body=body, now=NOW + timedelta(seconds=second))
        logged += [second] if log.select_lines(state, summarize_rollout(state)) else []
    assert logged == [0, 15, 30, 60, 120]


def wait_for_labels(body, wait, **fields):
    gate = {"name": "quality", "metric": "Accuracy", "role": "Objective", "verdict": "Inconclusive"}
    wait = {"samples": 0, "minSamples": 2000, "timeoutSeconds": 600_000} | wait
    gate = body["status"]["gates"][0] | gate | {"wait": wait} | fields
    body["status"] |= {"code": "WaitingForGates", "gates": [gate]}


def test_an_unfinished_review_is_the_next_action(body):
    review = {"rows": "Disagreements", "basis": "Reviews", "labels": 151, "remaining": 8}
    wait_for_labels(body, {"samples": 1900, "progress": 0.9}, review=review)
    assert "Next: label about 8 more rows in the review queue" in render(body)
    assert "Faster" not in render(body)


def test_a_batch_is_recommended_only_if_no_gate_needs_requests(body):
    wait_for_labels(body, {"code": "LivePairs"})
    assert "send requests or score a batch; no labels" in render(body)
    gates = body["status"]["gates"]
    gates.append(gates[0] | {"name": "slo", "metric": "ErrorRate"})
    assert "send requests; no labels" in render(body)


@pytest.mark.parametrize(
    ("metric", "waits", "action"),
    [
        ("BusinessKPI", "kpi", "send requests, and submit their events:\n  sluice ledger event"),
        ("Accuracy", "labels", "and submit their labels:\n  sluice ledger label"),
    ],
)
def test_a_gate_without_mature_requests_shows_when_they_count(body, metric, waits, action):
    wait_for_labels(body, {}, metric=metric)
    body["spec"]["gates"] = [{"name": "quality", "metric": metric, waits: {"maturity": "24h"}}]
    body["status"]["step"]["since"] = (datetime.now(UTC) - timedelta(minutes=5)).isoformat()
    shown = render(body)
    assert "requests count when they are 24h old" in shown
    assert action in shown


def test_a_batch_is_not_recommended_for_the_users_own_server(body):
    wait_for_labels(body, {})
    body["status"]["stable"]["server"] = {"url": "http://127.0.0.1:9000"}
    assert "Next: send requests, and submit their labels:" in show_rollout(body)


def test_the_advice_of_a_backtest_is_shown_only_while_labels_are_needed(body):
    past = {"verdict": "Inconclusive", "submission": 1, "labels": 0, "message": "Use newer rows"}
    body["status"]["backtest"] = past
    assert "Use newer rows" not in render(body)
    wait_for_labels(body, {})
    assert "Use newer rows" in render(body)


@pytest.mark.parametrize(
    ("code", "label"), [("WaitingForReady", "Inconclusive"), ("WaitingForMetricsSource", "No data")]
)
def test_missing_metrics_are_no_problem_while_the_candidate_starts(code, label):
    gate = {"name": "slo", "metric": "ErrorRate", "verdict": "Inconclusive", "error": "no series"}
    assert describe_gate(gate, {"phase": "Preparing", "code": code}).label == label


@pytest.mark.parametrize(("code", "is_quiet"), [("NoPredictions", True), ("ColumnNotSent", False)])
def test_a_column_without_predictions_yet_does_not_unfold_its_gate(code, is_quiet):
    gate = {"name": "quality", "metric": "Accuracy", "verdict": "Inconclusive"}
    line = describe_gate(gate | {"unjudgedColumns": [{"column": "region", "code": code}]})
    assert line.is_quiet is is_quiet


def test_a_squared_error_is_marked_as_limited_because_it_differs_from_the_plain_one():
    gate = {"name": "quality", "metric": "MeanSquaredError", "verdict": "Harm"}
    text = describe_gate(gate | {"estimate": 0.78, "scale": "Change"}).text
    assert text.endswith("+78.0% vs stable, with outliers limited")
