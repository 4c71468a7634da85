"""Gates by segment: harm in one segment, the proofs that Safe needs, and the size of the state."""

import json
from dataclasses import replace

import numpy as np
import pytest
from sluice_core.api.v1alpha1 import Gate
from sluice_core.types import (
    Arm,
    ColumnCounts,
    KpiSums,
    LabelSums,
    SegmentCounts,
    Verdict,
    Window,
)
from sluice_judge.evidence import Evidence
from sluice_judge.gates import build_hypotheses
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.segment_e_values import SegmentTests, compute_limits
from sluice_judge.segment_evidence import ColumnEvidence
from sluice_judge.segment_findings import (
    list_findings,
    list_unjudged_columns,
)
from sluice_judge.segments import MAX_SEGMENTS, get_overall_test, get_segment_alpha
from sluice_judge.update import reset_safety, update
from sluice_judge.verdict import explain
from sluice_operator.rollout.quality import assess_quality
from sluice_operator.rollout.status import GateState, Status
from support.messages import assert_message
from support.operator.segments import paired_window, pairs
from support.rollout.specs import spec

PAIRED = GateHypotheses(metric="Accuracy", comparison="Paired", margin=0.02)
ERROR = GateHypotheses(metric="MeanAbsoluteError", comparison="Paired", margin=0.05)
OTHER_TESTS = {
    "paired error": ERROR,
    "bounded paired error": replace(ERROR, lowest=0.0, highest=1.0),
    "paired error in the target's unit": replace(ERROR, margin=0.01, in_target_unit=True),
    "split accuracy": GateHypotheses(metric="Accuracy", margin=1.2),
    "split error": replace(ERROR, comparison="Relative", margin=1.1),
    "bounded split error": replace(
        ERROR, comparison="Relative", margin=1.1, lowest=0.0, highest=1.0
    ),
}
GOOD = pairs("a", 3600, worse=40, better=400)


def start(*, is_required=True):
    return Evidence(segments=(ColumnEvidence(column="group", is_required=is_required),))


def judge(*segments, evidence=None, **more):
    return update(PAIRED, evidence or start(), paired_window(*segments, **more))


def list_verdicts(evidence, test=PAIRED):
    return {one.value: one.verdict.value for one in list_findings(test, evidence)}


def find_harmed(test, evidence):
    (harmed,) = (one for one in list_findings(test, evidence) if one.verdict is Verdict.HARM)
    assert explain(test, evidence).params["value"] == harmed.value
    return harmed


def build_window(test, **rates):
    """Each segment is (labels, stable's rate, the candidate's rate) of independent errors of 1."""
    segments = []
    for value, (labels, old, new) in rates.items():
        both = labels * old * new if test.comparison == "Paired" else 0.0
        sums = (labels, labels * old, labels * old, labels, labels * new, labels * new, both)
        segments.append(SegmentCounts(value, labels, 0, LabelSums(*map(float, sums))))
    labels, old, _, _, new, _, both = np.sum([one.sums for one in segments], axis=0).tolist()
    return Window(
        gate="",
        stable=Arm(total=round(labels), bad=round(old)),
        candidate=Arm(total=round(labels), bad=round(new)),
        worth=tuple(KpiSums(count=round(labels), total=one, squares=one) for one in (old, new)),
        products=both,
        segments=(ColumnCounts(column="group", segments=tuple(segments)),),
    )


def test_harm_in_one_segment_outweighs_a_gain_overall():
    window = paired_window(GOOD, pairs("b", 400, worse=100, better=10))
    assert update(PAIRED, Evidence(), window).verdict is Verdict.SAFE
    evidence = update(PAIRED, start(), window)
    harmed = find_harmed(PAIRED, evidence)
    assert (harmed.value, harmed.share, harmed.stable, harmed.candidate) == ("b", 0.1, 0.975, 0.75)
    assert_message(explain(PAIRED, evidence), "group=b", "4,000")
    assert list_verdicts(reset_safety(evidence)) == {"a": "Inconclusive", "b": "Harm"}


def test_a_segment_that_looks_harmed_withholds_safe_before_its_harm_is_proven():
    evidence = judge(pairs("a", 450, worse=5, better=50), pairs("b", 50, worse=12, better=1))
    assert evidence.e_safe > 1 / PAIRED.alpha_safe
    assert evidence.verdict is Verdict.INCONCLUSIVE
    assert list_verdicts(evidence) == {"a": "Safe", "b": "Inconclusive"}


def test_a_segment_that_loses_two_points_is_safe_however_many_labels_arrive():
    evidence = judge(pairs("a", 700_000, 10_000, 16_000), pairs("b", 300_000, 16_000, 10_000))
    assert evidence.verdict is Verdict.SAFE


@pytest.mark.parametrize("test", OTHER_TESTS.values(), ids=OTHER_TESTS)
def test_every_kind_of_gate_finds_harm_and_proves_equal_models_safe(test):
    harmed = update(test, start(), build_window(test, a=(9000, 0.2, 0.1), b=(1000, 0.2, 0.6)))
    assert find_harmed(test, harmed).value == "b"
    equal = build_window(test, a=(80_000, 0.2, 0.2), b=(10_000, 0.3, 0.3), perfect=(10_000, 0, 0))
    assert update(test, start(), equal).verdict is Verdict.SAFE


def test_a_small_error_that_doubles_is_not_harm_beside_much_larger_ones():
    window = build_window(ERROR, day=(800_000, 0.5, 0.5), night=(200_000, 0.005, 0.01))
    assert update(ERROR, start(), window).verdict is Verdict.SAFE


def test_split_traffic_keeps_labels_until_both_revisions_have_one_in_the_segment():
    test, evidence = OTHER_TESTS["split accuracy"], start()
    for sums in [LabelSums(1.0), LabelSums(labels=1.0, errors=1.0, squares=1.0)] * 60:
        window = build_window(test, a=(10, 0.1, 0.1))
        counts = (*window.segments[0].segments, SegmentCounts("b", 1, 0, sums))
        column = ColumnCounts(column="group", segments=counts)
        evidence = update(test, evidence, replace(window, segments=(column,)))
    assert list_verdicts(evidence, test)["b"] == "Harm"


def test_split_traffic_is_not_compared_with_the_labels_of_an_earlier_shadow():
    test = OTHER_TESTS["split accuracy"]
    shadow = ColumnCounts(column="group", segments=(SegmentCounts("a", 9000, 0, LabelSums(9e3)),))
    evidence = update(test, start(), replace(build_window(test, a=(0, 0, 0)), segments=(shadow,)))
    assert update(test, evidence, build_window(test, a=(5000, 0.3, 0.3))).verdict is Verdict.SAFE


def test_requests_without_the_column_do_not_reduce_segment_shares():
    evidence = judge(pairs("(absent)", 30_000), GOOD, pairs("b", 0, waiting=400))
    assert evidence.verdict is Verdict.INCONCLUSIVE
    assert list_findings(PAIRED, evidence)[0].share == 0.1


def test_labels_for_one_segment_never_give_safe():
    evidence = judge(GOOD, pairs("b", 0, waiting=400))
    assert evidence.verdict is Verdict.INCONCLUSIVE
    assert_message(explain(PAIRED, evidence), "group=b")
    assert judge(pairs("b", 400, 4, 4), evidence=evidence).verdict is Verdict.SAFE


def test_a_thin_segment_is_unproven_and_does_not_block_but_can_prove_harm():
    evidence = judge(GOOD, pairs("b", 60))
    assert (evidence.verdict, list_verdicts(evidence)["b"]) == (Verdict.SAFE, "Inconclusive")
    assert_message(explain(PAIRED, evidence), "group=b")
    assert judge(GOOD, pairs("b", 60, worse=50)).verdict is Verdict.HARM


def test_each_analysis_step_proves_the_segments_again():
    evidence = judge(GOOD, pairs("b", 400))
    assert evidence.verdict is Verdict.SAFE
    assert judge(GOOD, evidence=reset_safety(evidence)).verdict is Verdict.INCONCLUSIVE


@pytest.mark.parametrize(
    ("code", "window"),
    [
        ("ColumnNotRecorded", paired_window(pairs("a", 20), untagged=4000)),
        ("ColumnNotSent", paired_window(pairs("(absent)", 4000))),
        ("ColumnNotSent", paired_window(pairs("(missing)", 4000), pairs("a", 3))),
        ("TooManyValues", paired_window(pairs("(other)", 4000), pairs("a", 3))),
    ],
)
def test_a_column_that_cannot_be_judged_blocks_only_if_the_gate_names_it(code, window):
    named, default = (update(PAIRED, start(is_required=one), window) for one in (True, False))
    assert (named.verdict, default.verdict) == (Verdict.INCONCLUSIVE, Verdict.SAFE)
    assert [one.code for one in list_unjudged_columns(default)] == [code]
    assert list_findings(PAIRED, default) == []
    assert_message(f"{explain(PAIRED, named)}\n{explain(PAIRED, default)}", "group")


def test_a_mostly_empty_column_is_judged_if_one_value_is_common_enough():
    evidence = judge(pairs("(missing)", 3800), pairs("b", 200))
    assert list_verdicts(evidence) == {"(missing)": "Safe", "b": "Safe"}


def test_the_alphas_of_all_tests_add_up_to_the_gate_alpha():
    evidence = Evidence(segments=tuple(ColumnEvidence(column=name) for name in "xyz"))
    segments = 3 * MAX_SEGMENTS * get_segment_alpha(PAIRED, evidence)
    assert get_overall_test(PAIRED, evidence).alpha_harm + segments == pytest.approx(0.01)


@pytest.mark.parametrize("side", ["harm", "safe"])
def test_a_segment_at_its_limit_is_misjudged_at_most_as_often_as_alpha_allows(side):
    tolerance, margin = compute_limits(PAIRED, 0.1)
    loss, rng = tolerance if side == "harm" else margin, np.random.default_rng(3)
    counts, proven = np.zeros((1000, 3)), np.zeros(1000, dtype=bool)
    for _ in range(20):
        counts += rng.multinomial(25, [0.05 + loss, 0.05, 0.9 - loss], len(counts))
        sums = [pairs("", w + b + s, w, b).sums for w, b, s in counts.tolist()]
        tests = SegmentTests(PAIRED, sums)
        logs = (tests.log_harm if side == "harm" else tests.log_safe)(sums, [loss] * len(sums))
        proven |= logs >= np.log(20)
    assert 0 < proven.mean() <= 0.05


def test_the_evidence_of_a_column_is_bounded_and_survives_a_restart():
    test, rng, evidence = OTHER_TESTS["split error"], np.random.default_rng(1), start()
    for has_labels in (1, 1, 0):
        counts = tuple(
            SegmentCounts(
                f"{number:064}",
                10**9,
                0,
                LabelSums(1e9, *rng.random(2).tolist(), has_labels * 1e8, *rng.random(2).tolist()),
            )
            for number in range(200)
        )
        column = ColumnCounts(column="group", segments=counts)
        window = replace(build_window(test, a=(10, 0.1, 0.1)), segments=(column,))
        evidence = update(test, evidence, window)
    (column,) = evidence.segments
    assert len(column.segments) == MAX_SEGMENTS
    assert sum(one.predictions for one in column.segments) == 600 * 10**9
    assert len(json.dumps(evidence.to_json()["segments"])) < 11_000
    assert Evidence.from_json(json.loads(json.dumps(evidence.to_json()))) == evidence


@pytest.mark.parametrize(
    ("other", "where"), [(GOOD, "in segment group=b"), (pairs("a", 3600, 400, 200), "overall")]
)
def test_proven_overall_harm_is_reported_before_a_harmed_segment(other, where):
    gate = Gate(name="quality", metric="Accuracy", comparison="Paired", margin=0.02)
    test = build_hypotheses(gate)
    evidence = update(test, start(), paired_window(other, pairs("b", 400, worse=100, better=10)))
    sentence = explain(test, evidence)
    assert sentence.startswith(f"harm proven {where}")
    assert (sentence.code, sentence.params["value"]) == ("SegmentHarm", "b")
    assert (" in segment " in sentence) == (other is GOOD)
    status = Status(deployment="a", gates={gate.name: GateState(test=test, evidence=evidence)})
    assert assess_quality(spec().model_copy(update={"gates": (gate,)}), status).endswith(where)
