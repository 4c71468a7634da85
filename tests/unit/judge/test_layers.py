"""Gates that run several tests at once, one for each class, bin or edge."""

from dataclasses import replace
from math import exp

import pytest
from sluice_core.types import CategoryCounts, Verdict, Window
from sluice_judge.evidence import Evidence
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.multi_test import PLACES
from sluice_judge.update import problem_of, update
from sluice_judge.verdict import estimate_effect, explain
from support.rollout.gate_windows import arms, bins, edges, table
from support.rollout.texts import assert_coded

SHIFT = GateHypotheses(metric="PredictionShift", margin=1.25)
DRIFT = GateHypotheses(metric="FeatureDrift", comparison="Absolute", margin=1.25)
EDGES = GateHypotheses(metric="LatencyExceedance", margin=1.5)
PROFILE = {"age|1": 0.7, "age|2": 0.295, "age|3": 0.005}
CALM = edges("mhl", ((10, 2, 50), 1000), ((1, 0, 6), 100))


def seen(test, *windows, times=1):
    evidence = Evidence()
    for window in windows * times:
        evidence = update(test, evidence, window)
    return evidence


def test_the_first_window_names_the_classes_and_proves_nothing():
    first = seen(SHIFT, table("ab", (900, 100), (10, 90)))
    assert (first.table.names, first.e_harm, first.e_safe) == (("(rest)", "a", "b"), 1.0, 1.0)


def test_a_class_that_is_predicted_much_more_often_is_harm_and_is_named():
    evidence = seen(SHIFT, table("abc", (700, 200, 100), (60, 18, 22)), times=12)
    assert evidence.verdict is Verdict.HARM
    assert estimate_effect(SHIFT, evidence).est == pytest.approx(2.2)
    assert_coded(explain(SHIFT, evidence), "ClassShiftSummary", " c,", 242, "1,100", "11,000", 2.2)


def test_a_class_that_is_predicted_much_less_often_is_harm():
    assert seen(SHIFT, table("ab", (500, 500), (70, 30)), times=60).verdict is Verdict.HARM


def test_equal_shares_become_safe():
    assert seen(SHIFT, table("ab", (700, 300), (70, 30)), times=60).verdict is Verdict.SAFE


@pytest.mark.slow
def test_safety_waits_for_each_class_that_is_not_rare():
    most = table("abc", (700, 270, 30), (70, 27, 3))
    evidence = seen(SHIFT, most, times=60)
    assert evidence.verdict is Verdict.INCONCLUSIVE
    assert seen(SHIFT, most, times=900).verdict is Verdict.SAFE


def test_a_rare_class_is_counted_with_the_rest_and_does_not_delay_safety():
    assert seen(SHIFT, table("abc", (7000, 2990, 10), (700, 299, 1)), times=8).e_safe > 20


def test_growth_across_rare_classes_is_detected_in_the_rest():
    calm = table("abcdef", (9000, 920, 20, 20, 20, 20), (900, 92, 2, 2, 2, 2))
    worse = table("abcdef", (9000, 920, 20, 20, 20, 20), (860, 92, 12, 12, 12, 12))
    assert seen(SHIFT, calm, calm, *[worse] * 8).verdict is Verdict.HARM


def test_classes_beyond_the_limit_are_counted_as_the_rest():
    names = "abcdefghijklmnopqrst"
    evidence = seen(SHIFT, table(names, (50,) * 20, (5,) * 20), times=3)
    assert len(evidence.table.names) == len(evidence.layers) == PLACES
    assert sum(evidence.table.stable) == 2000


def test_a_late_class_starts_without_wealth_and_does_not_affect_the_others():
    early = seen(SHIFT, table("ab", (700, 300), (60, 40)), times=5)
    late = update(SHIFT, early, table("abz", (0, 0, 9), (0, 0, 1)))
    assert (early.table.names, late.table.names[-1]) == (("(rest)", "a", "b"), "z")
    assert late.layers[1:3] == early.layers[1:3]
    again = update(SHIFT, late, table("abz", (0, 0, 0), (0, 0, 1)))
    assert len(again.layers) == 4


def test_a_bin_that_is_fuller_than_in_training_is_harm_and_is_named():
    evidence = seen(DRIFT, bins({"age|1": 50, "age|2": 50}, PROFILE), times=5)
    assert evidence.verdict is Verdict.HARM
    assert estimate_effect(DRIFT, evidence).est == pytest.approx(0.5 / 0.295)
    assert estimate_effect(DRIFT, evidence).lo > 1.25
    assert_coded(explain(DRIFT, evidence), "FeatureDriftSummary", "age|2", 250, 500, "29.5%", 1.69)


def test_inputs_like_those_of_training_become_safe():
    calm = bins({"age|1": 700, "age|2": 295, "age|3": 5}, PROFILE)
    assert seen(DRIFT, calm, times=3).verdict is Verdict.SAFE


def test_a_value_unseen_in_training_is_harm_in_many_rows_but_not_in_one():
    def window(strange):
        return bins({"age|1": 700, "age|2": 300, "age|new": strange}, {**PROFILE, "age|new": 0.0})

    assert seen(DRIFT, window(1)).e_harm < 1
    assert seen(DRIFT, window(60)).verdict is Verdict.HARM


def test_drift_keeps_counts_and_no_wealth():
    evidence = seen(DRIFT, bins({"age|1": 70, "age|2": 30}, PROFILE), times=3)
    assert (evidence.layers, evidence.harm) == ((), Evidence().harm)
    assert evidence.table.candidate == (210, 90, 0)


def test_a_candidate_that_is_slow_in_the_tail_alone_is_harm():
    tail = edges("mhl", ((10, 2, 50), 1000), ((1, 1, 5), 100))
    assert seen(EDGES, tail, times=20).verdict is Verdict.HARM
    assert seen(EDGES, tail, times=20).e_harm > seen(replace(EDGES, metric="Slow"), tail).e_harm


def test_the_e_value_of_harm_is_the_mean_over_edges():
    evidence = seen(EDGES, CALM, times=3)
    main = sum(map(exp, evidence.harm)) / len(evidence.harm)
    others = [sum(map(exp, layer)) / len(layer) for layer in evidence.layers]
    assert evidence.e_harm == pytest.approx((main + sum(others)) / 3)


def test_safety_is_that_of_the_main_edge():
    main = seen(GateHypotheses(metric="LatencyExceedance over 250ms", margin=1.5), CALM, times=40)
    assert seen(EDGES, CALM, times=40).e_safe == main.e_safe


def test_missing_and_new_edges_are_ignored():
    before = seen(EDGES, CALM)
    other = edges("mx", ((0, 9), 1000), ((0, 9), 100))
    after = update(EDGES, before, other)
    assert (after.layers, after.table.names) == (before.layers, before.table.names)


@pytest.mark.parametrize(
    ("test", "window", "code", "names"),
    [
        (SHIFT, arms(stable=(0, 9), candidate=(0, 9)), "MissingTable", []),
        (SHIFT, Window(gate="any"), "MissingCounts", ["stable"]),
        (SHIFT, table("ab", (1, 2), (3,)), "UnequalTableColumns", []),
        (SHIFT, table("aa", (1, 2), (3, 4)), "DuplicateTableRow", []),
        (SHIFT, table("ab", (4, -1), (3, 4)), "NegativeTableCount", []),
        (EDGES, edges("m", ((12,), 10), ((0,), 9)), "InvalidCounts", ["stable", 12, 10]),
        (
            EDGES,
            edges("mh", ((1, 12), 10), ((0, 0), 9)),
            "TableCountExceedsTotal",
            [],
        ),
        (
            EDGES,
            replace(CALM, table=replace(CALM.table, names=(), stable=(), candidate=())),
            "MissingLatencyBuckets",
            [],
        ),
        (DRIFT, table("ab", (1, 2), (3, 4)), "MissingProfileShares", []),
    ],
)
def test_an_invalid_table_is_reported_and_changes_nothing(test, window, code, names):
    assert_coded(problem_of(test, window), code, *names)
    assert update(test, Evidence(), window) == Evidence()


def test_an_empty_table_is_no_evidence_of_drift():
    nothing = Window(gate="drift", table=CategoryCounts(names=(), stable=(), candidate=()))
    assert seen(DRIFT, nothing).table is None
    assert (seen(DRIFT, nothing).e_harm, seen(DRIFT, nothing).e_safe) == (1.0, 1.0)


def test_bin_names_that_are_too_long_for_the_record_are_rejected():
    names = tuple(f"{'long' * 40}-{n}|low" for n in range(400))
    shares, ones = (1.0,) * len(names), (1,) * len(names)
    window = Window(
        gate="drift", table=CategoryCounts(names=names, stable=ones, candidate=ones, shares=shares)
    )
    assert_coded(problem_of(DRIFT, window), "BinNamesTooLong", "80,000")
