"""Approvers see only the differences that matter."""

import pytest
from sluice.services.approvals.comparison import Estimate, Evaluation, compare_metrics


@pytest.mark.parametrize(
    ("metric", "stable", "candidate", "is_worse"),
    [
        ("roc_auc", 0.95, 0.94998, False),
        ("roc_auc", 1.0, 0.99998, False),
        ("brier", 0.1, 0.10002, False),
        ("accuracy", 0.999, 0.995, True),
        ("recall", 0.02, 0.015, True),
        ("mean_absolute_error", 1e-5, 3e-5, True),
    ],
)
def test_a_loss_counts_in_proportion_to_its_metric(metric, stable, candidate, is_worse):
    both = (Evaluation(metrics={metric: Estimate(one)}) for one in (candidate, stable))
    (pair,) = compare_metrics(*both)
    assert (pair.gain < 0, pair.is_negligible) == (is_worse, not is_worse)
