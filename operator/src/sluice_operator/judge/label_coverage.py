"""Label coverage: does the candidate change which answers get a label?

More unlabelled answers than stable's are harm, and so are fewer: either way accuracy is counted on
other requests. Both sides have one half of the bets.
"""

from dataclasses import dataclass

import numpy as np
from typing_extensions import override

from sluice_operator.judge.counts import MISSING_COVERAGE, count_unlabelled
from sluice_operator.judge.e_values import DOWN, HALF, FloatArray, log_e_value
from sluice_operator.judge.hypothesis import GateHypotheses
from sluice_operator.judge.ratio import RatioTest, ratio_factors
from sluice_operator.message import Message
from sluice_operator.types import Arm, Window


@dataclass(frozen=True, slots=True)
class LabelCoverageTest(RatioTest):
    """Counts: as those of ratios, of matured answers and of those without a label."""

    @override
    def problem(self, test: GateHypotheses, window: Window) -> str:
        """See `SequentialTest`."""
        if window.coverage is None:
            return MISSING_COVERAGE
        for who, cohort in zip(("stable", "candidate"), window.coverage, strict=True):
            if not 0 <= cohort.labelled <= cohort.matured:
                counts = f"{cohort.labelled} labelled of {cohort.matured}"
                return Message(
                    "InvalidCoverage",
                    f"impossible counts of {who}: {counts}",
                    role=who,
                    labelled=cohort.labelled,
                    matured=cohort.matured,
                )
        return ""

    @override
    def arms(self, window: Window) -> tuple[Arm, Arm]:
        """What is compared: of stable, of the candidate."""
        assert window.coverage
        stable, candidate = window.coverage
        return count_unlabelled(stable), count_unlabelled(candidate)

    @override
    def safe(self, test: GateHypotheses, counts: FloatArray) -> FloatArray:
        """Ratios below the margin against it, beside ratios above its inverse against that."""
        under = ratio_factors(counts, test.margin, DOWN)
        over = ratio_factors(counts, 1.0 / test.margin, 1.0 / DOWN)
        return np.concatenate((under, over), axis=1)

    @override
    def log_harm(self, harm: FloatArray, below: FloatArray | None) -> FloatArray:
        """The mean over ratios above 1 and below."""
        assert below is not None
        return log_e_value(np.concatenate((harm, below), axis=1))

    @override
    def log_safe(self, safe: FloatArray) -> FloatArray:
        """Both sides must be proven."""
        return weaker_side(safe)


def weaker_side(wealth: FloatArray) -> FloatArray:
    """Logarithm of the lesser of two e-values, each on one half of the grid.

    Source: intersection-union test: a hypothesis that one of two things is wrong is rejected when
    both are rejected, and each keeps its whole alpha (Berger 1982).
    """
    one, other = log_e_value(wealth[:, :HALF]), log_e_value(wealth[:, HALF:])
    weaker: FloatArray = np.minimum(one, other)
    return weaker
