"""Regression gates: the mean error in pairs, on split traffic and against a limit."""

from dataclasses import replace

import numpy as np
import pytest
from sluice_core.types import Cohort, KpiSums, Verdict, Window
from sluice_judge.bounded_error import log_stakes
from sluice_judge.e_values import BETS
from sluice_judge.error_gain import harm_gain, to_counts
from sluice_judge.evidence import Evidence
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.update import problem_of, reset_safety, update
from sluice_judge.verdict import estimate_effect, explain, find_warning
from support.rollout.gate_windows import errors
from support.rollout.texts import assert_coded

PAIRED = GateHypotheses(metric="MeanAbsoluteError", comparison="Paired", margin=0.05)
IN_MINUTES = replace(PAIRED, margin=1.0, in_target_unit=True)
SPLIT = GateHypotheses(metric="MeanAbsoluteError after 1d", margin=1.1)
LIMIT = replace(SPLIT, comparison="Absolute", margin=22.0)
TESTS = {"pairs": PAIRED, "minutes": IN_MINUTES, "split": SPLIT, "limit": LIMIT}
BOUNDS = {"bounded": {"lowest": 0.0, "highest": 60.0}, "unbounded": {}}
MISSED = np.tile([5.0, 10.0, 20.0, 45.0], 250)
"""1,000 errors of the stable revision in minutes, with a mean of 20."""


def judged(test: GateHypotheses, candidate: np.ndarray, times: int) -> Evidence:
    evidence = Evidence()
    for _ in range(times):
        evidence = update(test, evidence, errors(MISSED.tolist(), candidate.tolist()))
    return evidence


@pytest.fixture(params=BOUNDS)
def bounds(request: pytest.FixtureRequest) -> dict[str, float]:
    return BOUNDS[request.param]


@pytest.mark.parametrize("name", TESTS)
def test_a_candidate_with_larger_errors_is_harmful(name, bounds):
    test = replace(TESTS[name], **bounds)
    evidence = judged(test, MISSED * 1.25, times=12)
    assert evidence.verdict is Verdict.HARM
    effect = estimate_effect(test, evidence)
    truth = {"pairs": 0.25, "minutes": 5.0, "split": 1.25, "limit": 25.0}[name]
    assert effect.est == pytest.approx(truth)
    assert effect.lo < truth < effect.hi


@pytest.mark.parametrize("name", TESTS)
def test_a_candidate_with_equal_errors_is_safe(name, bounds):
    test = replace(TESTS[name], **bounds)
    evidence = judged(test, MISSED[::-1] if name in {"split", "limit"} else MISSED, times=20)
    assert evidence.verdict is Verdict.SAFE


@pytest.mark.parametrize("name", ["split", "limit"])
@pytest.mark.parametrize(("largest", "is_safe"), [(70.0, True), (9000.0, False)])
def test_clipping_hides_no_loss_beyond_the_margin(name, largest, is_safe):
    test, evidence = replace(TESTS[name], **BOUNDS["bounded"]), Evidence()
    plain = errors(MISSED.tolist(), [*MISSED[1:].tolist(), largest])
    clipped = errors(MISSED.tolist(), [*MISSED[1:].tolist(), 60.0])
    for _ in range(30):
        evidence = update(test, evidence, replace(clipped, unclipped=plain.worth))
    assert (evidence.verdict is Verdict.SAFE) == is_safe
    assert ("mean error is 29 without error.highest" in find_warning(test, evidence)) != is_safe


def test_a_paired_test_needs_fewer_predictions():
    split = replace(SPLIT, margin=1.05)
    assert judged(PAIRED, MISSED, times=1).verdict is Verdict.SAFE
    assert judged(split, MISSED, times=1).verdict is Verdict.INCONCLUSIVE


def test_the_stake_computed_from_sums_is_a_lower_bound_of_the_exact_bet():
    stable, candidate = np.array([3.0, 0.0, 9.0, 60.0]), np.array([4.0, 60.0, 0.0, 58.0])
    window = errors(stable.tolist(), candidate.tolist())
    counts = np.array([to_counts(window)])
    least = log_stakes(counts, harm_gain(PAIRED), 60.0)[0]
    bet = np.log1p(np.outer((candidate - stable) / 60.0, BETS)).sum(axis=0)
    assert (least <= bet + 1e-12).all()
    assert least[:8] == pytest.approx(bet[:8], abs=0.02)


def test_a_reset_restarts_safety_and_keeps_the_sums_for_harm(bounds):
    test = replace(PAIRED, **bounds)
    before = reset_safety(judged(test, MISSED, times=9))
    after = update(test, before, errors([20.0] * 9, [20.0] * 9))
    assert (before.e_safe, after.safe_samples) == (1.0, 9)
    assert after.worth[1].count == 9009


def test_an_extreme_outlier_proves_no_harm_without_bounds():
    absurd = errors([1.0] * 500, [1.0] * 499 + [1e6])
    assert update(PAIRED, Evidence(), absurd).e_harm == 1.0


def test_evidence_is_reported_in_the_unit_of_the_margin():
    evidence = judged(IN_MINUTES, MISSED + 2.0, times=1)
    assert_coded(explain(IN_MINUTES, evidence), "ErrorGrowthSummary", 22, 20, "1,000", "+2 (")
    relative = explain(PAIRED, judged(PAIRED, MISSED + 2.0, times=1))
    assert_coded(relative, "ErrorGrowthSummary", "+10.00% (")
    limit = explain(LIMIT, judged(LIMIT, MISSED, times=1))
    assert_coded(limit, "MeanErrorSummary", "1d", "20 (", 22)
    assert_coded(explain(PAIRED, Evidence()), "NoLabelsYet TooFewSamples")


def test_impossible_sums_and_low_label_coverage_are_reported():
    bounded = replace(PAIRED, **BOUNDS["bounded"])
    sums = KpiSums(count=2, total=200.0, squares=20000.0)
    impossible = Window(gate="error", worth=(sums, sums))
    assert_coded(problem_of(bounded, impossible), "InvalidErrorSums", "stable", 200, 2)
    covered = Cohort(matured=9, labelled=2, wrong=0)
    few = replace(impossible, coverage=(covered, covered))
    for test in (SPLIT, LIMIT):
        asking = replace(test, min_coverage=0.8)
        assert_coded(problem_of(asking, few), "LowLabelCoverage", 2, 9, "stable")


@pytest.mark.parametrize("count", [0, 2])
def test_a_revision_without_samples_has_no_mean(count, bounds):
    test = replace(SPLIT, **bounds)
    worth = tuple(KpiSums(count=one, total=10.0 * one, squares=100.0 * one) for one in (count, 0))
    sentence = explain(test, update(test, Evidence(), Window(gate="", worth=worth)))
    assert sentence.params["summary"].code == "MeanSummary"
    assert "no samples yet" in sentence
    assert "mean 0" not in sentence
    assert ("stable mean 10" in sentence) == bool(count)
