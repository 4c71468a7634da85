"""Select the sequential test for a gate's metric and comparison."""

from sluice_judge.bounded_error import BoundedErrorTest
from sluice_judge.bounded_mean import BoundedErrorRatioTest, BoundedMeanTest
from sluice_judge.drift import FeatureDriftTest
from sluice_judge.feature_skew import FeatureSkewTest
from sluice_judge.feedback import FeedbackTest
from sluice_judge.hypothesis import (
    ABSOLUTE,
    COVERAGE,
    ERROR,
    FEATURES,
    KEY_FIGURE,
    LATENCY,
    PAIRED,
    PREDICTIONS,
    REJECTIONS,
    RELATIVE,
    SKEW,
    SPLIT,
    GateHypotheses,
)
from sluice_judge.label_coverage import LabelCoverageTest
from sluice_judge.latency_buckets import LatencyBucketsTest
from sluice_judge.paired_accuracy import PairedAccuracyTest
from sluice_judge.paired_predictions import PairedPredictionsTest
from sluice_judge.prediction_shift import PredictionShiftTest
from sluice_judge.rate import RateTest
from sluice_judge.ratio import RatioTest
from sluice_judge.rejections import RejectionTest
from sluice_judge.sample_ratio import SampleRatioTest
from sluice_judge.sequential_test import SequentialTest
from sluice_judge.unbounded_error import UnboundedErrorTest
from sluice_judge.unbounded_mean import UnboundedMeanTest

COMMON_TESTS: dict[str, SequentialTest] = {
    RELATIVE: RatioTest(),
    ABSOLUTE: RateTest(),
    PAIRED: PairedAccuracyTest(),
}
"""Tests for metrics that count bad events out of a total, by comparison."""
OWN_TESTS: dict[tuple[str, str], SequentialTest] = {
    (LATENCY, RELATIVE): LatencyBucketsTest(),
    (PREDICTIONS, RELATIVE): PredictionShiftTest(),
    (PREDICTIONS, PAIRED): PairedPredictionsTest(),
    (FEATURES, ABSOLUTE): FeatureDriftTest(),
    (SPLIT, ABSOLUTE): SampleRatioTest(),
    (COVERAGE, RELATIVE): LabelCoverageTest(),
    (KEY_FIGURE, RELATIVE): UnboundedMeanTest(),
    (REJECTIONS, RELATIVE): RejectionTest(),
    (SKEW, ABSOLUTE): FeatureSkewTest(),
    (ERROR, RELATIVE): UnboundedMeanTest(less_is_better=True),
    (ERROR, ABSOLUTE): UnboundedErrorTest(),
    (ERROR, PAIRED): UnboundedErrorTest(),
}
"""Dedicated tests, by metric and comparison."""
BOUNDED_TESTS: dict[tuple[str, str], SequentialTest] = {
    (KEY_FIGURE, RELATIVE): BoundedMeanTest(),
    (ERROR, RELATIVE): BoundedErrorRatioTest(),
    (ERROR, ABSOLUTE): BoundedErrorTest(),
    (ERROR, PAIRED): BoundedErrorTest(),
}
"""Tests that apply instead when a metric's values are bounded."""


def choose_test(test: GateHypotheses) -> SequentialTest:
    """Return the sequential test for the hypotheses."""
    if test.per_user:
        return FeedbackTest()
    if test.kind == LATENCY and test.detail:
        return COMMON_TESTS[test.comparison]
    if test.is_bounded and (test.kind, test.comparison) in BOUNDED_TESTS:
        return BOUNDED_TESTS[test.kind, test.comparison]
    return OWN_TESTS.get((test.kind, test.comparison)) or COMMON_TESTS[test.comparison]
