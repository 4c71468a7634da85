"""Safe implies that the textbook metric on the same rows is within the margin."""

import json
from dataclasses import replace

import numpy as np
import pytest
from sklearn import metrics
from sluice_core.tally import ModelObjective
from sluice_judge.table_verdict import compare_table
from sluice_judge.tables import PairTable
from support.shadow_labels import open_gate

MARGIN, ROWS = 0.05, 4000
SQUARED = ModelObjective(goal="amount", loss="squared")
ABSOLUTE = replace(SQUARED, loss="absolute")
GOALS = {
    "squared": (SQUARED, metrics.mean_squared_error),
    "absolute": (ABSOLUTE, metrics.mean_absolute_error),
    "median": (replace(ABSOLUTE, quantile=0.5), metrics.mean_pinball_loss),
    "weighted": (replace(SQUARED, weight="w"), metrics.mean_squared_error),
}


def draw(rng, kind):
    """Return labels and predictions, of which limited errors favour the candidate."""
    if kind == 0:  # rare claims, which the candidate ignores
        chance = rng.beta(0.02, 3, ROWS)
        labels, stable = 500.0 * (rng.random(ROWS) < chance), 500 * chance
        return labels, stable, stable * rng.uniform(0, 0.6)
    mean = rng.lognormal(3, 0.5, ROWS)
    labels, stable = mean + rng.normal(size=(2, ROWS))
    is_wild = rng.random(ROWS) < 0.0005
    return labels, stable, mean + (kind == 1) * is_wild * 10 ** rng.uniform(1, 3.5)


def limit(objective, labels, stable):
    return replace(objective, error_cap=float(np.quantile(np.abs(labels - stable), 0.99)))


@pytest.mark.parametrize("goal", GOALS)
def test_a_safe_table_is_within_the_margin_and_claims_no_larger_gain(goal):
    (objective, measure), rng, safe = GOALS[goal], np.random.default_rng(0), 0
    for run in range(18):
        labels, *both = draw(rng, run % 3)
        weights = rng.uniform(0.5, 2, ROWS) if objective.weight else None
        table = PairTable(
            labels=labels,
            predictions=np.stack(both),
            confidences=np.full((2, ROWS), np.nan),
            hashes=rng.integers(2**64, size=ROWS, dtype=np.uint64),
            weights=weights,
        )
        found = compare_table(table, limit(objective, labels, both[0]), MARGIN)
        old, new = (measure(labels, one, sample_weight=weights) for one in both)
        high, safe = found.gates[0].high, safe + (found.verdict == "Safe")
        assert found.verdict != "Safe" or new / old - 1 <= MARGIN, run
        assert high is None or high >= min(new / old - 1, 0), run
    assert safe >= 6


@pytest.mark.parametrize(("size", "verdict"), [(0, "Safe"), (300, "Inconclusive")])
def test_a_shadow_is_not_safe_by_limiting_large_errors(tmp_path, size, verdict):
    labels, stable, candidate = (one[:2400] for one in draw(np.random.default_rng(0), 2))
    candidate[::1200] += size
    objective = limit(SQUARED, labels, stable)
    with open_gate(tmp_path, objective, metric="MeanSquaredError", margin=str(MARGIN)) as live:
        assert live.judge(labels, stable, candidate) == (verdict, None)


def test_the_plain_log_loss_of_a_certain_error_is_that_of_scikit_learn(tmp_path):
    labels, right = np.tile(["a", "b"], 200), np.full(400, 0.8)
    wrong, certain = np.append("b", labels[1:]), np.append(1.0, right[1:])
    objective = ModelObjective(goal="score", positive="b", has_probabilities=True)
    with open_gate(tmp_path, objective, metric="LogLoss", margin=str(MARGIN)) as live:
        live.judge(labels, labels, wrong, (right, certain))
        found = live.state.evidence.paired.loss
    old, new = (
        metrics.log_loss(labels, np.where(classes == "b", scores, 1 - scores))
        for classes, scores in ((labels, right), (wrong, certain))
    )
    assert found == pytest.approx(new / old - 1)


def test_a_shadow_from_before_the_veto_is_counted_again(tmp_path):
    labels, stable, candidate = (one[:600] for one in draw(np.random.default_rng(0), 2))
    candidate[0] += 300
    objective = limit(SQUARED, labels, stable)
    with open_gate(tmp_path, objective, metric="MeanSquaredError") as live:
        live.judge(labels, stable, candidate)
        evidence, cursor = live.state.evidence, json.dumps(json.loads(live.state.cursor)[:-1])
        paired = replace(evidence.paired, tally=replace(evidence.paired.tally, plain={}))
        live.state = replace(live.state, cursor=cursor, evidence=replace(evidence, paired=paired))
        live.poll()
        assert live.state.evidence.paired.tally.plain == evidence.paired.tally.plain != {}


@pytest.mark.parametrize(("noise", "verdict"), [(0.0, "Safe"), (1.0, "Inconclusive")])
def test_a_shadow_is_not_safe_by_approximate_ranks(tmp_path, noise, verdict):
    """Later scores exceed all those from which the gate has taken its ranks."""
    rng = np.random.default_rng(0)
    level, other, luck = rng.random((3, 4000))
    is_late = np.arange(len(level)) >= 2048
    labels = np.where(luck < np.where(is_late, 0.2 + 0.7 * level, 0.2 * level), "b", "a")
    both = np.stack((level, level + noise * is_late * (other - level)))
    scores = np.where(is_late, 0.6 + 0.3 * both, 0.2 * both)
    outputs = (*np.where(scores > 0.5, "b", "a"), np.maximum(scores, 1 - scores))
    objective = ModelObjective(goal="score", positive="b", has_probabilities=True)
    with open_gate(tmp_path, objective, metric="Ranking", margin="0.02") as live:
        assert live.judge(labels, *outputs) == (verdict, None)
        exact = np.subtract(*(metrics.roc_auc_score(labels, one) for one in scores))
        assert live.state.evidence.paired.tally.ranking_loss == pytest.approx(exact, abs=1e-6)


@pytest.mark.parametrize(("share", "verdict"), [(1.0, "Safe"), (0.01, "Inconclusive")])
def test_weighted_amounts_need_more_rows_if_few_predictions_differ(share, verdict):
    rng, rows = np.random.default_rng(0), 800
    labels, stable = rng.normal(50, 10, rows) + rng.normal(size=(2, rows))
    table = PairTable(
        labels=labels,
        predictions=np.stack((stable, stable + 0.001 * (rng.random(rows) < share))),
        confidences=np.full((2, rows), np.nan),
        hashes=rng.integers(2**64, size=rows, dtype=np.uint64),
        weights=rng.uniform(0.5, 2, rows),
    )
    assert compare_table(table, GOALS["weighted"][0], MARGIN).gates[0].verdict == verdict


@pytest.mark.parametrize(("size", "verdict"), [(5, "Safe"), (30, "Inconclusive")])
def test_a_few_errors_of_a_far_better_model_prevent_safe_only_if_large(tmp_path, size, verdict):
    rng, rows = np.random.default_rng(0), 2400
    labels = rng.normal(500, 100, rows)
    stable, candidate = labels + rng.normal(0, 5, rows), labels + rng.normal(0, 0.01, rows)
    candidate[::1200] += size
    objective = replace(SQUARED, error_cap=40.0)
    table = PairTable(
        labels=labels,
        predictions=np.stack((stable, candidate)),
        confidences=np.full((2, rows), np.nan),
        hashes=rng.integers(2**64, size=rows, dtype=np.uint64),
    )
    assert compare_table(table, objective, MARGIN).gates[0].verdict == verdict
    with open_gate(tmp_path, objective, metric="MeanSquaredError", margin=str(MARGIN)) as live:
        assert live.judge(labels, stable, candidate) == (verdict, None)
