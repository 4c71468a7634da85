"""Quantiles, capacities and weights, in tables and in shadows."""

from contextlib import closing
from dataclasses import replace

import numpy as np
import pytest
import sluice
from sklearn import metrics
from sluice.services.rollouts.snapshot import Snapshot
from sluice_core.errors import SpecError
from sluice_core.tally import ModelObjective
from sluice_judge import policy
from sluice_judge.evidence import Evidence
from sluice_judge.gates import build_gate_query, build_hypotheses
from sluice_judge.pairs.findings import list_pair_figures
from sluice_judge.pairs.update import update_pairs
from sluice_judge.table_verdict import compare_table
from sluice_judge.tables import PairTable
from sluice_ledger.url import open_ledger
from sluice_operator.controller.status import StatusView
from sluice_operator.rollout.gates import format_findings
from sluice_operator.rollout.quality import assess_quality
from support.rollout.backtests import BacktestRollout, build_rows
from support.rollout.pairs import (
    CLASSIFY,
    DETECT,
    DETECTION,
    Rollout,
    binary,
    build_pairs,
    delay,
    shadow_policy,
)
from support.rollout.screens import describe_gate
from support.rollout.shadow import ShadowRollout
from support.rollout.specs import spec

QUANTILE = ModelObjective(goal="amount", loss="absolute", quantile=0.9)
TOP = replace(DETECT, capacity=0.01)
MONEY = replace(DETECT, weight="amount", has_probabilities=False)


@pytest.fixture
def ledger(tmp_path):
    with closing(open_ledger(f"sqlite:///{tmp_path}/ledger.db")) as opened:
        yield opened


def to_table(pairs, weights=None):
    return PairTable(
        labels=pairs.labels,
        predictions=pairs.predictions,
        confidences=pairs.confidences,
        hashes=np.random.default_rng(0).integers(2**64, size=len(pairs.labels), dtype=np.uint64),
        weights=weights,
    )


def read_figure(table, objective):
    gate, *_ = (*policy.list_weighted_gates(objective), policy.build_main_gate(objective, 0.1))
    test, tally = (
        build_hypotheses(gate),
        table.tally(gate.metric, build_gate_query(gate, objective)),
    )
    return list_pair_figures(test, update_pairs(test, Evidence(), tally, 0.0))[0][1:3]


def forecasts(offset):
    """Stable covers 78% of the labels. The candidate covers 90% at an offset of 1.28."""
    level, noise = np.random.default_rng(1).standard_normal((2, 6000))
    return build_pairs([20 + level + 0.77, 20 + level + offset], 20 + level + noise)


def scored(change, rows=70_000):
    """Stable's scores are true, and the candidate's are a function of them."""
    rng = np.random.default_rng(1)
    stable = 1 / (1 + np.exp(5 - 2.4 * rng.standard_normal(rows)))
    scores, labels = np.stack((stable, change(stable, rng))), rng.random(rows) < stable
    classes = np.where(scores > 0.5, "1", "0")
    return build_pairs(classes, np.where(labels, "1", "0"), np.maximum(scores, 1 - scores))


def shuffle_top(scores, rng):
    is_top, changed = scores > np.quantile(scores, 0.975), scores.copy()
    changed[is_top] = rng.permutation(scores[is_top])
    return changed


def payments(large, small):
    """Stable catches 40% of all fraud, and the candidate these shares by its amount."""
    rng = np.random.default_rng(1)
    amounts, (luck, difficulty) = rng.lognormal(4, 1, 30_000), rng.random((2, 30_000))
    limits = np.stack((np.full(30_000, 0.4), np.where(amounts > np.exp(4), large, small)))
    flags = difficulty < np.where(luck < 0.1, limits, 0.02)
    return build_pairs(np.where(flags, "1", "0"), np.where(luck < 0.1, "1", "0")), amounts


@pytest.mark.parametrize(
    ("offset", "verdict", "phase"), [(1.28, "Safe", "Healthy"), (0.13, "Harm", "RolledBack")]
)
def test_quantile_forecast_is_judged_by_pinball_loss(offset, verdict, phase):
    pairs = forecasts(offset)
    expected = [
        metrics.mean_pinball_loss(pairs.labels, one, alpha=0.9) for one in pairs.predictions
    ]

    assert read_figure(to_table(pairs), QUANTILE) == pytest.approx(expected)
    assert compare_table(to_table(pairs), QUANTILE).verdict == verdict
    assert Rollout(pairs, {"metric": "PinballLoss"}, QUANTILE).outcome == phase


def test_no_guardrail_judges_a_quantile_as_a_median_or_a_total():
    canary = [{"setWeight": 10}, {"pause": {}}]
    objective = replace(QUANTILE, has_total=True)

    rollout = Rollout(forecasts(1.28), {"metric": "PinballLoss"}, objective, then=canary)

    assert not rollout.gates.keys() & {"canary-quality", "total"}


def test_gate_names_the_setting_that_the_objective_lacks():
    rollout = Rollout(binary(), {"metric": "TopPrecision"}, DETECT)

    assert "`capacity`" in rollout.status.gates["quality"].error


@pytest.mark.parametrize(
    ("change", "verdict", "phase"),
    [(shuffle_top, "Harm", "RolledBack"), (lambda scores, _: 0.99 * scores, "Safe", "Healthy")],
)
def test_capacity_is_judged_in_each_models_top_rows(change, verdict, phase):
    pairs = scored(change)
    scores = np.where(pairs.predictions == "1", pairs.confidences, 1 - pairs.confidences)
    expected = (pairs.labels[scores.argsort()[:, -700:]] == "1").mean(axis=1)

    assert read_figure(to_table(pairs), TOP) == pytest.approx(expected)
    assert compare_table(to_table(pairs), TOP).verdict == verdict
    assert Rollout(pairs, {"metric": "TopPrecision"}, TOP).outcome == phase


def test_tied_scores_share_the_capacity():
    pairs = scored(lambda scores, _: np.where(scores > 0.2, 0.9, 0.1), rows=5000)

    _, candidate = read_figure(to_table(pairs), TOP)

    assert candidate == pytest.approx((pairs.labels[pairs.predictions[1] == "1"] == "1").mean())


@pytest.mark.parametrize(
    ("change", "factor", "wrong"), [(shuffle_top, 2.0, "Safe"), (lambda one, _: one, 0.5, "Harm")]
)
def test_scores_that_drift_across_the_cut_decide_no_shadow(change, factor, wrong):
    drift = np.where(np.arange(60_000) < 2**15, 1.0, factor)
    pairs = scored(lambda scores, rng: (drift * change(scores, rng)).clip(0, 1), rows=60_000)

    assert Rollout(pairs, {"metric": "TopPrecision"}, TOP).evidence.verdict != wrong


@pytest.mark.parametrize(
    ("large", "small", "verdict"),
    [(0.25, 0.55, "Harm"), (0.41, 0.39, "Safe"), (0.6, 0.06, "TradeOff")],
)
def test_detector_is_judged_by_the_money_that_it_catches(large, small, verdict):
    assert compare_table(to_table(*payments(large, small)), MONEY).verdict == verdict


@pytest.mark.parametrize(
    ("objective", "measure", "options"),
    [
        (DETECT, metrics.recall_score, {"pos_label": "1"}),
        (CLASSIFY, metrics.accuracy_score, {}),
        (QUANTILE, metrics.mean_pinball_loss, {"alpha": 0.9}),
        (ModelObjective(goal="amount", loss="squared"), metrics.mean_squared_error, {}),
    ],
)
def test_figures_with_zero_and_huge_weights_match_scikit_learn(objective, measure, options):
    pairs = forecasts(1.0) if objective.goal == "amount" else binary()
    weights = np.arange(len(pairs.labels)) % 7.0

    found = read_figure(to_table(pairs, 1e307 * weights), replace(objective, weight="w"))

    assert found == pytest.approx(
        [measure(pairs.labels, one, sample_weight=weights, **options) for one in pairs.predictions]
    )


@pytest.mark.parametrize(
    ("value", "step", "problem"),
    [(-1, 100, "negative"), (np.nan, 100, "missing"), (np.inf, 100, "infinite"), (0, 1, "0")],
)
def test_invalid_weights_are_reported(value, step, problem):
    pairs, amounts = payments(0.4, 0.4)
    amounts[::step] = value

    with pytest.raises(SpecError, match=f"'amount' is {problem}"):
        compare_table(to_table(pairs, amounts), MONEY)


def test_few_dominant_weights_prove_no_safety():
    pairs, amounts = payments(0.4, 0.4)
    amounts[np.flatnonzero((pairs.labels == "1") & (pairs.predictions[0] == "1"))[:20]] = 1e9

    result = compare_table(to_table(pairs, amounts), MONEY)

    assert result.verdict == "Inconclusive"
    assert "a few rows have most of the weight" in result.message


def test_unweighted_verdict_of_a_shadow_is_not_reported_as_proof():
    rollout = Rollout(
        payments(0.25, 0.55)[0], objective=MONEY, then=[{"pause": {}}, {"setWeight": 100}]
    )

    assert rollout.evidence.verdict == "Safe"
    assert assess_quality(rollout.passes[-1].spec, rollout.status).code == "WeightsNotJudged"


@pytest.mark.parametrize("is_objective", [False, True])
def test_unweighted_shadow_does_not_promote_a_model_that_loses_money(is_objective):
    policy = shadow_policy(DETECTION | {"role": "Objective" if is_objective else "Guardrail"})
    if is_objective:
        policy["strategy"]["steps"][1] = {"pause": {"duration": "10m"}}
    rollout = ShadowRollout(spec(**policy), MONEY)
    rollout.start(payments(0.25, 0.55)[0])
    rollout.advance(3600)

    assert rollout.status.gates["quality"].evidence.verdict == "Safe"
    assert rollout.status.on_trial
    (hold,) = (one for one in rollout.status.holds if one.blocking)
    assert (hold.subjects, hold.needs_user) == (("weighted",), True)
    assert hold.remedy.startswith("Add the step `backtest: {}` before the mirror, and run")


def test_default_steps_without_weights_are_not_advised_to_add_a_single_step():
    rollout = ShadowRollout(spec(strategy={"type": "Canary"}, gates=[]), MONEY)
    rollout.start(payments(0.25, 0.55)[0])
    rollout.advance(3600)

    (hold,) = (one for one in rollout.status.holds if one.blocking)
    assert "`sluice rollout init` writes, and run a backtest" in hold.remedy


def shadow(pairs, weights, objective=MONEY, gate=DETECTION):
    return Rollout(replace(pairs, weights=weights), gate, objective)


@pytest.mark.parametrize("unit", [1e-5, 1e9])
@pytest.mark.parametrize(
    ("large", "small", "outcome"), [(0.41, 0.39, "Healthy"), (0.25, 0.55, "RolledBack")]
)
def test_live_weights_decide_a_shadow_in_any_unit(large, small, outcome, unit):
    pairs, amounts = payments(large, small)
    old, new = (pairs.predictions == "1") @ (amounts * (pairs.labels == "1"))

    rollout = shadow(pairs, unit * amounts)

    state = rollout.status.gates["weighted"]
    assert rollout.outcome == outcome
    assert list_pair_figures(state.test, state.evidence)[0][1:3] == pytest.approx((1, new / old))


@pytest.mark.parametrize(("step", "outcome"), [(50, "Healthy"), (10, "Shadowing")])
def test_shadow_tolerates_only_a_few_missing_weights(step, outcome):
    pairs, amounts = payments(0.41, 0.39)
    amounts[::step] = np.nan

    rollout = shadow(pairs, amounts)

    text = format_findings(rollout.status.gates["weighted"])
    assert rollout.outcome == outcome
    assert ("no valid weight for 10% of its predictions" in text) == (step == 10)


def test_loss_on_the_few_rows_without_a_weight_withholds_safe():
    pairs, amounts = payments(0.41, 0.39)
    lost = np.flatnonzero((pairs.labels == "1") & (pairs.predictions == "1").all(axis=0))[::50]
    pairs.predictions[1, lost], amounts[lost] = "0", np.nan

    rollout = shadow(pairs, amounts)

    text = format_findings(rollout.status.gates["weighted"])
    assert rollout.outcome == "Shadowing"
    assert f"no valid weight for {len(lost)} predictions, and is worse on them" in text


def test_loss_on_rows_without_a_weight_does_not_delay_harm():
    pairs, amounts = payments(0.1, 0.1)
    amounts[::25] = np.nan

    assert shadow(pairs, amounts).status.gates["weighted"].evidence.verdict == "Harm"


def test_shadow_with_weights_waits_for_labels_instead_of_a_backtest():
    pairs, amounts = payments(0.41, 0.39)

    rollout = shadow(delay(pairs, where=True), amounts)

    (hold,) = (one for one in rollout.status.holds if one.blocking)
    assert ("weighted" in hold.subjects, hold.needs_user) == (True, False)


def test_few_dominant_weights_prove_no_safety_in_a_shadow():
    pairs, amounts = payments(0.4, 0.4)
    amounts[np.flatnonzero((pairs.labels == "1") & (pairs.predictions[0] == "1"))[:20]] = 1e9

    assert shadow(pairs, amounts).status.gates["weighted"].evidence.verdict == "Inconclusive"


def test_weighted_gate_needs_a_user_until_a_backtest_is_safe(ledger):
    pairs, amounts = payments(0.41, 0.39)
    rows = build_rows(pairs.labels, *pairs.predictions, weights=amounts)
    rollout = BacktestRollout(ledger, DETECTION, MONEY, source=None)

    def read_status():
        last = rollout.passes[-1]
        view = StatusView(spec=last.spec, status=rollout.status, seen=last.seen)
        return Snapshot(body={"status": view.to_dict({"metadata": {}})}).wait

    rollout.begin(rows)
    rollout.advance(10)
    before = read_status()
    rollout.submit(rows)
    after = read_status()

    assert before.lead.remedy.startswith("Run a backtest")
    assert (before.needs_user, before.is_stalled) == (True, False)
    assert (
        "backtest"
        in describe_gate(before.status.gates[-1].to_dict(), before.status.to_dict()).remedy
    )
    assert before.describe() == "is waiting for weights or a backtest"
    assert "weighted" in after.lead.subjects  # live pairs must still match the backtest
    assert (after.needs_user, after.lead.remedy) == (False, "Wait for more requests or labels")


@pytest.mark.parametrize(
    ("large", "small", "phase"), [(0.41, 0.39, "Healthy"), (0.25, 0.55, "RolledBack")]
)
def test_backtest_decides_the_built_in_weighted_gate(ledger, large, small, phase):
    pairs, amounts = payments(large, small)
    rows = build_rows(pairs.labels, *pairs.predictions, weights=amounts)
    rollout = BacktestRollout(ledger, DETECTION, MONEY, source=None)
    rollout.begin(rows, delay=0)
    rollout.advance(3000)
    assert rollout.status.phase == "Shadowing"

    rollout.submit(rows)
    rollout.advance(600)

    assert rollout.status.phase == phase


@pytest.mark.parametrize(
    ("large", "small", "phase"), [(0.41, 0.39, "Healthy"), (0.25, 0.55, "RolledBack")]
)
def test_weighted_gate_waits_for_a_backtest(ledger, large, small, phase):
    pairs, amounts = payments(large, small)
    rows = build_rows(pairs.labels, *pairs.predictions, weights=amounts)
    rollout = BacktestRollout(ledger, {"metric": "WeightedRecall"}, MONEY, source=None)
    rollout.begin(rows, delay=0)
    rollout.advance(3000)
    assert rollout.status.phase == "Shadowing"

    rollout.submit(rows)
    rollout.advance(600)

    assert rollout.status.phase == phase


def test_small_table_without_a_loss_may_have_missed_the_heavy_rows():
    labels = np.tile(["1", "0"], 100)
    objective = replace(MONEY, goal="classify")

    found = compare_table(to_table(build_pairs([labels, labels], labels), np.ones(200)), objective)

    assert (found.gates[0].name, found.gates[0].verdict) == ("weighted", "Inconclusive")


def test_compare_accepts_each_goal():
    eta, top, (fraud, amounts) = forecasts(0.13), scored(shuffle_top), payments(0.25, 0.55)
    scores = np.where(top.predictions == "1", top.confidences, 1 - top.confidences)

    results = {
        "pinball loss": sluice.compare(eta.labels, *eta.predictions, quantile=0.9),
        "precision at capacity": sluice.compare(top.labels, *scores, capacity=0.01),
        "weighted recall": sluice.compare(
            fraud.labels, *fraud.predictions, objective="detect", weight=amounts
        ),
    }

    for measure, result in results.items():
        assert result.verdict == "Harm"
        assert measure in result.message
        assert measure.replace(" ", "_") in result.metrics


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"quantile": 90}, "between 0 and 1"),
        ({"quantile": 0.9, "objective": "detect"}, "the labels are classes"),
        ({"capacity": 0.1}, "not probabilities"),
        ({"weight": [1, -1, 1, 1]}, "negative in 1 labelled row"),
    ],
)
def test_compare_rejects_goals_that_do_not_fit(options, message):
    with pytest.raises(sluice.InvalidInputError, match=message):
        sluice.compare([0, 1, 0, 1], [0, 1, 1, 1], [0, 1, 0, 0], **options)


def test_gate_without_weights_requests_a_backtest_instead_of_labels():
    gate = {"name": "weighted", "metric": "WeightedRecall", "verdict": "Inconclusive", "wait": {}}
    gate |= {"warningCode": "NoWeights"}

    assert "backtest" in describe_gate(gate, {"phase": "Shadowing"}).remedy
