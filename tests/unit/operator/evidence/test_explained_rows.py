"""The rows from which a live gate is explained, read from a real ledger."""

import threading
from dataclasses import replace

import numpy as np
import pytest
from sluice_core.api.status import NotificationStatus
from sluice_core.message import Message
from sluice_core.phase import Outcome, Phase
from sluice_ledger.errors import LedgerError
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.controller import explainer
from sluice_operator.evidence.explained_rows import AttemptRows
from sluice_operator.rollout.queries import build_queries
from sluice_operator.rollout.rules.result import pause_rollout, start_rollback
from sluice_operator.rollout.status import PauseReason
from support.ledger.inputs import record_inputs
from support.rollout.pairs import AMOUNT, MANY_CLASSES
from support.rollout.specs import NOW
from support.shadow_labels import open_gate

ROWS, RNG = 1200, np.random.default_rng(0)
REGIONS, LABELS = RNG.choice(["north", "south", "east", "west"], ROWS), RNG.choice([*"abc"], ROWS)
WRONG = np.where(LABELS == "a", "b", "a")
STABLE = np.where(RNG.random(ROWS) < 0.05, WRONG, LABELS)
ACCURACY = {"metric": "Accuracy", "margin": "0.02"}
CANARY = {
    "metric": "Accuracy",
    "comparison": "Relative",
    "margin": "1.5",
    "labels": {"maturity": "10s"},
}


def explain(gate, *, is_numeric=False):
    status = replace(gate.status, gates={"quality": gate.state})
    queries = build_queries(gate._spec, status)
    query = next(one for one in queries if one.gate == "quality")
    rows = AttemptRows(ledger=gate.ledger, deployment="churn", gate=query, is_numeric=is_numeric)
    return rows.explain()


def record(gate, **inputs):
    ids = list(map(str, range(ROWS)))
    record_inputs(gate.ledger, "churn", inputs, ids=ids, at=gate.now, withheld=["email"])


def test_pairs_count_once_with_their_corrected_labels(tmp_path):
    with open_gate(tmp_path, MANY_CLASSES, **ACCURACY) as gate:
        gate.judge(np.full(ROWS, "b"), STABLE, np.where(LABELS == "c", WRONG, STABLE))
        gate.label(range(ROWS), LABELS, correction=True)
        gate.poll()
        why = explain(gate)
    (found,) = why.findings
    assert (found.where, found.rows, why.rows) == ('label = "c"', sum(LABELS == "c"), ROWS)
    assert "spec.recording" in why.notes[0]
    assert "sluice rollout backtest" in why.notes[0]


@pytest.mark.parametrize("settings", [ACCURACY, CANARY])
def test_recorded_inputs_are_searched_without_ids(tmp_path, settings):
    with open_gate(tmp_path, MANY_CLASSES, **settings) as gate:
        gate.judge(LABELS, STABLE, np.where(REGIONS == "east", WRONG, STABLE))
        record(gate, account_id=REGIONS.tolist(), region=REGIONS.tolist())
        (found,) = explain(gate).findings
    assert found.where == 'region = "east"'
    assert (found.stable, found.candidate) == (pytest.approx(0.05, abs=0.04), 1)


def test_a_segment_that_is_hard_for_both_models_of_a_canary_is_no_finding(tmp_path):
    with open_gate(tmp_path, MANY_CLASSES, **CANARY) as gate:
        gate.judge(LABELS, *[np.where(REGIONS == "east", WRONG, STABLE)] * 2)
        record(gate, region=REGIONS.tolist())
        why = explain(gate)
    assert (why.findings, why.rows) == ((), ROWS)


def test_amounts_without_recording_have_no_column_to_search(tmp_path):
    with open_gate(tmp_path, AMOUNT, metric="MeanSquaredError") as gate:
        labels = np.linspace(1, 50, ROWS)
        gate.judge(labels, labels + 1, labels + 3)
        why = explain(gate, is_numeric=True)
    assert (why.rows, why.is_even) == (ROWS, False)
    assert "spec.recording" in why.notes[0]


@pytest.mark.parametrize("settings", [ACCURACY, CANARY])
def test_without_inputs_the_summary_has_the_shift_and_claims_no_even_loss(tmp_path, settings):
    labels = np.where(np.arange(50) < 5, "a", "b")
    with open_gate(tmp_path, MANY_CLASSES, **settings) as gate:
        gate.judge(labels, labels, np.full(50, "a"))
        lead, figures = explain(gate).summary.split(", ")
    assert lead == 'The candidate predicts "a" for 100% of 50 rows'
    assert figures.endswith("% for stable and 10% in the labels; no segment was confirmed.")


@pytest.mark.parametrize(
    ("errors", "summary"),
    [
        (
            3,
            "The candidate predicts 28.5 on average in 1,200 rows, against 26.5 for stable",
        ),
        (RNG.choice([-3, 3], ROWS), "No column can show"),
    ],
)
def test_only_biased_amounts_are_described_by_their_mean(tmp_path, errors, summary):
    with open_gate(tmp_path, AMOUNT, metric="MeanSquaredError") as gate:
        labels = np.linspace(1, 50, ROWS)
        gate.judge(labels, labels + 1, labels + errors)
        assert explain(gate, is_numeric=True).summary.startswith(summary)


def test_a_token_without_access_to_requests_gets_the_classes_and_a_command(tmp_path, monkeypatch):
    def refuse(*_):
        raise LedgerError("the token lacks the scope explain", code="Forbidden")

    with open_gate(tmp_path, MANY_CLASSES, **ACCURACY) as gate:
        gate.judge(LABELS, STABLE, np.where(LABELS == "c", WRONG, STABLE))
        record(gate, region=REGIONS.tolist())
        monkeypatch.setattr(gate.ledger, "read_predictions", refuse)
        why = explain(gate)
    assert why.findings[0].where == 'label = "c"'
    assert "backtest churn --recorded" in why.notes[0]


KEY, ENTRY = ("shop", "churn"), NotificationStatus(attempt=2, reason="GateHarm", message="Removed")


def decide(gate, worker, *, pauses=False):
    """Show the explainer a pause, or both passes of a rollback."""
    gate.judge(LABELS, STABLE, np.where(LABELS == "c", WRONG, STABLE))
    judging = replace(gate.status, gates={"quality": gate.state})
    worker.observe(KEY, "uid", {})
    if pauses:
        paused = pause_rollout(judging, NOW, PauseReason.TRADE_OFF, "Paused").status
        worker.note(KEY, gate._spec, judging, paused)
        return
    leaving = start_rollback(judging, NOW, Outcome.ROLLED_BACK, Message("GateHarm", "Harm")).status
    worker.note(KEY, gate._spec, judging, leaving)
    assert worker.add_summary(KEY, ENTRY) == ENTRY
    worker.note(KEY, gate._spec, leaving, replace(leaving, phase=Phase.ROLLED_BACK, candidate=None))


@pytest.mark.parametrize("pauses", [False, True])
def test_the_explanation_reaches_the_status_and_the_notification(tmp_path, monkeypatch, pauses):
    monkeypatch.setattr(explainer, "NOTIFICATION_SECONDS", 60)
    worker = explainer.Explainer(lambda _: SqliteLedger(tmp_path / "ledger.db", lambda: gate.now))
    with open_gate(tmp_path, MANY_CLASSES, **ACCURACY) as gate, worker.run():
        decide(gate, worker, pauses=pauses)
        sent = worker.add_summary(KEY, ENTRY)
    (shown,) = worker.observe(KEY, "uid", {})
    assert 'label = "c"' in shown.summary
    assert (sent.message, "examples" in shown.details) == (f"Removed. {shown.summary}", False)
    assert worker.observe(KEY, "another uid", {}) == ()


def test_a_search_that_hangs_blocks_no_pass_and_no_notification(tmp_path, monkeypatch):
    def hang(_):
        release.wait(60)
        raise LedgerError("the ledger is unavailable")

    monkeypatch.setattr(explainer, "NOTIFICATION_SECONDS", 0.01)
    worker, release = explainer.Explainer(hang), threading.Event()
    with open_gate(tmp_path, MANY_CLASSES, **ACCURACY) as gate, worker.run():
        decide(gate, worker)
        assert worker.add_summary(KEY, ENTRY) == ENTRY
        release.set()
