"""Periods are the units on which two series of losses are compared."""

import numpy as np
import pytest
from sluice_core.types import Verdict
from sluice_judge.period_losses import compare_periods


@pytest.mark.parametrize(
    ("losses", "verdict"),
    [
        ([0.0] * 6, Verdict.SAFE),
        ([-0.9, 0.01, -0.02, 0.0, 0.02, -0.01, 0.0], Verdict.SAFE),
        ([0.9, 0.01, -0.02, 0.0, 0.02, -0.01, 0.0], Verdict.INCONCLUSIVE),
        ([0.2, 0.25, 0.15, 0.3, 0.2, 0.22], Verdict.HARM),
    ],
    ids=["equal", "one large gain", "one large loss", "always worse"],
)
def test_the_verdict_follows_the_losses(losses, verdict):
    assert compare_periods(np.ones(len(losses)), 1 + np.array(losses), 0.05).verdict is verdict


@pytest.mark.parametrize("periods", [6, 26])
def test_a_loss_at_the_margin_is_rarely_safe(periods):
    draws = 1.05 + np.random.default_rng(0).normal(0, 0.1, (1000, periods))
    verdicts = [compare_periods(np.ones(periods), one, 0.05).verdict for one in draws]
    assert verdicts.count(Verdict.SAFE) <= 60
