"""A backtest replaces the wait for labels, and never gives an unfounded Safe."""

import json
from contextlib import closing
from dataclasses import replace

import numpy as np
import pytest
from sluice_components.backtest.scored_rows import ModelScores
from sluice_core.api.status import ModelDeploymentStatus
from sluice_core.phase import Phase
from sluice_core.tally import ModelObjective
from sluice_core.types import ActionVerb
from sluice_ledger.errors import StoreError
from sluice_ledger.url import open_ledger
from sluice_operator.controller.restore import dump_checkpoint, load_checkpoint, parse_status
from sluice_operator.controller.status import StatusView
from sluice_operator.rollout.decide import decide
from sluice_operator.rollout.digest import compute_digest
from sluice_operator.rollout.replay import entry_from_dict, entry_to_dict
from sluice_operator.rollout.status import PauseReason
from support.rollout.backtests import ACCURACY, BacktestRollout, build_rows, draw_rows, to_classes

EQUAL, WORSE = draw_rows(0, 0), draw_rows(0, -0.04)


@pytest.fixture
def ledger(tmp_path):
    with closing(open_ledger(f"sqlite:///{tmp_path}/ledger.db")) as opened:
        yield opened


@pytest.fixture
def rollout(ledger):
    return BacktestRollout(ledger)


def show(rollout):
    last, body = rollout.passes[-1], {"metadata": {"name": "model"}}
    shown = StatusView(spec=last.spec, status=rollout.status, seen=last.seen).to_dict(body)
    ModelDeploymentStatus.model_validate(shown)
    return shown


def list_messages(rollout, reason):
    return [e.message for one in rollout.passes for e in one.decision.events if e.reason == reason]


def take(rows, places):
    models = {
        role: ModelScores(*(one[places] for one in getattr(rows, role)))
        for role in ("stable", "candidate")
    }
    return replace(rows, labels=rows.labels[places], **models)


def edit_gate(rollout, **fields):
    gate = rollout.spec.gates[0]
    edited = type(gate).model_validate(gate.to_dict() | fields)
    rollout.spec = rollout.spec.model_copy(update={"gates": (edited,)})


def test_a_safe_backtest_needs_live_pairs_but_no_labels(rollout):
    rollout.begin(draw_rows(0, 0, seed=1))
    assert show(rollout)["code"] == "WaitingForBacktest"
    result = rollout.submit(EQUAL)
    accuracy = np.mean(EQUAL.candidate.predictions == EQUAL.labels)
    assert (result.verdict, result.gates[0].candidate) == (
        "Safe",
        {"accuracy": pytest.approx(accuracy)},
    )
    rollout.advance(150)
    gate = show(rollout)["gates"][0]
    assert (gate["verdict"], gate["wait"]["code"]) == ("Inconclusive", "LivePairs")
    rollout.advance(850)
    assert rollout.status.stable.uri == "sim://2"
    assert "proved in a backtest" in list_messages(rollout, "Promoted")[0]


def test_harm_stops_the_candidate_before_any_traffic(rollout):
    assert rollout.release(WORSE).verdict == "Harm"
    assert rollout.status.phase is Phase.ROLLED_BACK
    assert not any(one.decision.routing.routes.mirror for one in rollout.passes)


def test_harm_in_one_segment_stops_the_candidate(ledger):
    rows, is_north = draw_rows(0, 0.03), np.arange(5000) < 300
    rows.candidate.predictions[is_north] = "0"
    rows = replace(rows, segments={"region": np.where(is_north, "north", "south")})
    result = BacktestRollout(ledger, ACCURACY | {"by": ["region"]}).release(rows)
    assert result.verdict == "Harm"
    assert "north" in result.message


def test_a_table_without_a_required_segment_column_is_not_safe(ledger):
    result = BacktestRollout(ledger, ACCURACY | {"by": ["region"]}).release(EQUAL)
    assert result.verdict == "Inconclusive"
    assert "region" in result.message


def test_a_backtest_does_not_count_if_the_models_differ_more_on_live_rows(rollout):
    rollout.release(EQUAL, draw_rows(0, 0, differ=0.12))
    assert rollout.status.phase is Phase.SHADOWING
    assert "does not count, because the models disagree" in rollout.status.message


@pytest.mark.parametrize(("noise", "phase"), [(0.1, Phase.HEALTHY), (0.4, Phase.SHADOWING)])
def test_live_numbers_must_be_as_close_as_in_the_backtest(ledger, noise, phase):
    truth, error, old, new = np.random.default_rng(0).normal(size=(4, 5000))
    stable = 1e9 + truth + error + 0.1 * old
    past, live = (
        build_rows(1e9 + truth, stable, 1e9 + truth + error + one * new) for one in (0.1, noise)
    )
    amount = ModelObjective(goal="amount", loss="squared")
    rollout = BacktestRollout(ledger, {"metric": "MeanSquaredError"}, amount)
    assert rollout.release(past, live).verdict == "Safe"
    assert rollout.status.phase is phase


@pytest.mark.parametrize("positive", ["1", None])
def test_rows_that_were_selected_by_outcome_do_not_promote_a_worse_model(ledger, positive):
    score, luck, sampled = np.random.default_rng(0).random((3, 8000))
    live = build_rows(*to_classes([luck < score, score > 0.5, score > 0.32]))
    rollout = BacktestRollout(ledger, objective=ModelObjective(goal="classify", positive=positive))
    rollout.begin(live)
    assert rollout.submit(take(live, (luck < score) | (sampled < 0.1))).verdict == "Safe"
    for seconds in (250, 250, 7500):
        rollout.advance(seconds)
    assert rollout.status.phase is Phase.SHADOWING
    assert "do not represent the traffic" in rollout.status.message


def test_a_table_with_one_outcome_needs_the_other_rows(rollout):
    assert "include the rows" in rollout.release(take(EQUAL, EQUAL.labels == "1")).message


def test_live_labels_overrule_a_safe_backtest(rollout):
    rollout.begin(WORSE, delay=0)
    rollout.submit(EQUAL)
    rollout.advance(5000)
    assert rollout.status.phase is Phase.ROLLED_BACK


def test_late_labels_contradict_a_promotion_that_rested_on_a_backtest(rollout):
    rollout.begin(WORSE, delay=86_400)
    rollout.submit(EQUAL)
    rollout.advance(5000)
    assert rollout.status.phase is Phase.HEALTHY
    rollout.advance(100_000)
    assert rollout.status.history[-1].cause.code == "LateHarm"


@pytest.mark.parametrize(
    "rows",
    [
        replace(EQUAL, against_safe=("the candidate's training rows are unknown",)),
        replace(WORSE, against_harm=("stable's training rows are unknown",)),
        draw_rows(0, 0, count=700),
        replace(EQUAL, labels=np.where(EQUAL.labels == "1", "1", "")),
        replace(WORSE, labels=np.where(WORSE.stable[0] == WORSE.candidate[0], WORSE.labels, "")),
        replace(take(EQUAL, np.arange(5000) % 100), groups=np.tile(EQUAL.stable.hashes[:100], 50)),
    ],
    ids=["candidate unknown", "stable unknown", "few", "one class", "easy rows", "repeated rows"],
)
def test_doubtful_rows_leave_the_verdict_to_live_labels(rollout, rows):
    assert rollout.release(rows, EQUAL).verdict == "Inconclusive"
    assert rollout.status.phase is Phase.SHADOWING
    assert show(rollout)["backtest"]["verdict"] == "Inconclusive"


@pytest.mark.parametrize(
    ("action", "phase"), [("Proceed", "Shadowing"), ("Pause", "Paused"), ("Rollback", "RolledBack")]
)
def test_a_step_without_a_result_times_out(ledger, action, phase):
    rollout = BacktestRollout(ledger, onInconclusive=action)
    rollout.begin(EQUAL)
    rollout.advance(3601)
    rollout.advance(1)
    assert rollout.status.shown_phase == phase


def test_a_safe_result_ends_the_pause_after_an_inconclusive_one(ledger):
    rollout = BacktestRollout(ledger, onInconclusive="Pause")
    rollout.begin(EQUAL)
    rollout.submit(draw_rows(0, 0, count=100))
    assert rollout.status.pause.reason is PauseReason.INCONCLUSIVE
    rollout.submit(EQUAL)
    assert rollout.status.shown_phase == "Shadowing"


def test_a_step_without_a_source_does_not_wait_and_uses_a_later_result(ledger):
    rollout = BacktestRollout(ledger, source=None)
    rollout.begin(EQUAL)
    rollout.advance(1000)
    assert rollout.status.phase is Phase.SHADOWING
    rollout.submit(EQUAL)
    assert rollout.status.stable.uri == "sim://2"


@pytest.mark.parametrize(
    "edit",
    [
        {"minSamples": 6000},
        {"labels": {"maturity": "720h"}},
        {"by": ["region"]},
        {"metric": "Detection"},
    ],
    ids=str,
)
def test_an_edited_gate_judges_the_backtest_again(rollout, edit):
    rollout.begin(EQUAL)
    rollout.submit(EQUAL)
    edit_gate(rollout, **edit)
    rollout.advance(1000)
    assert (rollout.status.phase, show(rollout)["backtest"]["verdict"]) == (
        Phase.SHADOWING,
        "Inconclusive",
    )


def test_a_moved_threshold_pauses_before_any_traffic_until_it_is_accepted(ledger):
    rng = np.random.default_rng(0)
    score = rng.random(20_000) ** 8
    flags = np.stack((score > 0.7, score > 0.25))
    labels, scores = to_classes(rng.random(20_000) < score), np.where(flags, score, 1 - score)
    rows = build_rows(labels, *to_classes(flags), scores=scores)
    detect = ModelObjective(goal="detect", positive="1")
    rollout = BacktestRollout(ledger, {"metric": "Detection"}, detect)
    rollout.begin(rows)
    assert rollout.submit(rows).verdict == "TradeOff"
    assert (rollout.status.pause.reason, rollout.status.mirror) == (PauseReason.TRADE_OFF, 0)
    rollout.act(ActionVerb.ACCEPT)
    rollout.advance(5000)
    assert rollout.status.stable.uri == "sim://2"


def test_submissions_are_counted_by_rows_and_by_candidate(rollout):
    tried = [
        (EQUAL, "a", 1),
        (take(EQUAL, np.arange(5000)[::-1]), "a", 1),
        (take(EQUAL, np.arange(0, 5000, 3)), "b", 2),
        (draw_rows(0, 0, seed=1), "c", 1),
        (draw_rows(0, 0, seed=2), "c", 2),
    ]
    assert [rollout.submit(*one[:2]).submission for one in tried] == [one[2] for one in tried]


def test_equal_inputs_from_another_period_are_new_rows(rollout):
    rows = take(EQUAL, np.arange(5000) % 40)
    periods = (replace(rows, times=start + np.arange(5000.0)) for start in (0, 9000, 10_000))
    assert [rollout.submit(one, f"m{k}").submission for k, one in enumerate(periods)] == [1, 1, 2]


def test_each_submission_needs_more_evidence(rollout):
    rows = draw_rows(0, 0)
    right = np.flatnonzero(rows.stable.predictions == rows.labels)
    wrong = np.flatnonzero(rows.stable.predictions != rows.labels)
    flipped = np.isin(np.arange(5000), [*right[:155], *wrong[:95]])
    rows.candidate.predictions[:] = to_classes((rows.stable.predictions == "1") ^ flipped)
    verdicts = [rollout.submit(rows, f"m{k}").verdict for k in range(10)]
    assert (verdicts[0], verdicts[-1]) == ("Safe", "Inconclusive")


def test_reused_rows_still_give_both_verdicts(rollout):
    verdicts = [rollout.submit(draw_rows(0, 0.03), f"m{k}").verdict for k in range(11)]
    assert verdicts == ["Safe"] * 11
    assert rollout.submit(WORSE, "worse").verdict == "Harm"


@pytest.mark.parametrize("method", ["put_document", "append_audit"])
def test_a_result_that_cannot_be_counted_is_not_used(rollout, ledger, monkeypatch, method):
    def fail(*_):
        raise StoreError("database or disk is full")

    rollout.begin(EQUAL)
    monkeypatch.setattr(ledger, method, fail)
    with pytest.raises(StoreError):
        rollout.submit(EQUAL)
    assert rollout.submit(take(EQUAL, np.arange(0))).submission == 0
    assert rollout.backtest is None


def test_losses_against_the_anchor_pause_until_a_user_accepts_them(rollout):
    rollout.release(draw_rows(0, -0.008, count=20_000))
    assert (rollout.status.stable.uri, rollout.status.anchor.uri) == ("sim://2", "sim://1")
    rollout.begin(EQUAL)
    result = rollout.submit(draw_rows(-0.016, -0.024, 0, count=20_000, seed=1))
    assert (result.verdict, result.gates[0].concern) == ("TradeOff", "CumulativeLoss")
    assert "anchor" in rollout.status.pause.message
    rollout.act(ActionVerb.ACCEPT)
    rollout.advance(5000)
    assert (rollout.status.stable.uri, rollout.status.anchor) == ("sim://3", None)


def test_only_a_proven_gain_moves_the_anchor(rollout):
    rollout.release(EQUAL)
    rollout.release(draw_rows(0, 0, 0, seed=1))
    restored = parse_status({"metadata": {"name": "model"}, "status": show(rollout)})
    assert (restored.stable.uri, restored.anchor.uri) == ("sim://3", "sim://1")
    rollout.release(draw_rows(0, 0.03, 0, seed=2))
    assert (rollout.status.stable.uri, rollout.status.anchor) == ("sim://4", None)


@pytest.mark.parametrize("has_batches", [False, True])
def test_an_anchor_that_does_not_load_needs_an_acceptance(rollout, has_batches):
    rollout.release(EQUAL)
    if has_batches:
        read = rollout.windows
        rollout.windows = lambda *asked: tuple(
            replace(one, error="unusable") if "anchor" in one.gate else one for one in read(*asked)
        )
    rollout.begin(EQUAL)
    rollout.submit(draw_rows(0, 0, seed=1, anchor_problem="model.pkl is missing"))
    assert "model.pkl is missing" in rollout.status.pause.message
    rollout.act(ActionVerb.ACCEPT)
    rollout.advance(1000)
    assert (rollout.status.stable.uri, rollout.status.anchor) == ("sim://3", None)


def test_the_record_has_the_sums_once_and_replays_exactly(rollout):
    rollout.release(EQUAL)
    assert sum(one.seen.backtest is not None for one in rollout.passes) == 1
    status = rollout.passes[0].before
    for one in rollout.passes:
        entry = entry_from_dict(json.loads(json.dumps(entry_to_dict(None, one.spec, one.seen, ""))))
        status = decide(entry.spec, status, entry.seen).status
        assert compute_digest(status) == compute_digest(one.decision.status)


def test_a_checkpoint_keeps_the_backtest(rollout):
    rollout.begin(EQUAL)
    rollout.submit(EQUAL)
    status = rollout.status
    assert load_checkpoint(replace(status, gates={}), dump_checkpoint(status)).gates == status.gates


def test_a_retry_waits_for_a_new_backtest_after_an_inconclusive_one(ledger):
    rollout = BacktestRollout(ledger, onInconclusive="Rollback")
    rollout.release(draw_rows(0, 0, count=100))
    assert rollout.status.phase is Phase.ROLLED_BACK
    rollout.memory.status = replace(rollout.status, rejected=())
    rollout.advance(1)
    assert show(rollout)["code"] == "WaitingForBacktest"


@pytest.mark.parametrize(("gain", "verdict"), [(-0.018, "Inconclusive"), (0.01, "Safe")])
def test_only_a_safe_backtest_ends_the_finding_of_an_earlier_one(ledger, gain, verdict):
    rollout = BacktestRollout(ledger, ACCURACY | {"onHarm": "Pause"})
    rollout.begin(EQUAL)
    rollout.submit(WORSE)
    assert rollout.submit(draw_rows(0, gain, count=3000, seed=1)).verdict == verdict
    assert any(one.kind == "Finding" for one in rollout.status.holds) == (verdict != "Safe")
