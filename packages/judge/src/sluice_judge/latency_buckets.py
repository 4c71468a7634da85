"""Latency test at several bucket boundaries, to detect a slower tail or a slower middle.

Harm uses the mean of one e-value per boundary, which is valid under any dependence between them.
Safety is proven only at the main boundary, whose counts are in the arms.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial

import numpy as np
from sluice_core.message import Message
from sluice_core.types import CategoryCounts, Window
from typing_extensions import override

from sluice_judge.bursts import NO_BURST_SUMS, compute_burst_factors
from sluice_judge.e_values import COARSE, COARSE_UP, FloatArray, log_e_value, log_mean
from sluice_judge.evidence import Evidence
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.late_harm import add_late_bets, log_late_e_value
from sluice_judge.multi_test import (
    add_to_table,
    add_wealth,
    classes_problem,
    pad_wealth,
    ratio_rows,
    select_counts,
    to_tuples,
)
from sluice_judge.ratio import RatioTest, add_nearby_bad, get_nearby_bad, ratio_factors
from sluice_judge.sequential_test import EvidenceUpdate


@dataclass(frozen=True, slots=True)
class LatencyBucketsTest(RatioTest):
    """Tests the main boundary on the full grid, and each other one as a coarse layer."""

    @override
    def problem(self, test: GateHypotheses, window: Window) -> str:
        """See `SequentialTest`."""
        if problem := classes_problem(window):
            return problem
        assert window.table
        return (
            ""
            if window.table.names
            else Message("MissingLatencyBuckets", "the data source returned no latency buckets")
        )

    @override
    def changes(
        self, test: GateHypotheses, evidence: Sequence[Evidence], windows: Sequence[Window]
    ) -> list[EvidenceUpdate]:
        """See `SequentialTest`."""
        main = super(LatencyBucketsTest, self).changes(test, evidence, windows)
        return list(map(partial(_with_edges, test), main, evidence, windows))


def _with_edges(
    test: GateHypotheses, main: EvidenceUpdate, evidence: Evidence, window: Window
) -> EvidenceUpdate:
    """Add the other boundaries to the main one's update. The first window fixes the set."""
    assert window.stable
    assert window.candidate
    assert window.table
    table = evidence.table or _empty(window.table.names)
    counts = select_counts(window.table, table.names)
    others = ratio_rows(counts[1:], window.stable, window.candidate)
    others = add_nearby_bad(others, [get_nearby_bad(window, n + 1) for n in range(len(others))])
    before = pad_wealth(evidence.layers, len(others), COARSE)
    factors = _compute_factors(test, evidence, others)
    if test.detects_late_harm:  # the layers keep no counter, so each window uses up one entry
        starts = np.full(len(others), float(evidence.windows))
        wealth, _ = add_late_bets(before, starts, factors)
        logs = np.array((main.log_harm, *log_late_e_value(wealth, starts + 1.0)))
    else:
        wealth = add_wealth(before, factors)
        logs = np.array((main.log_harm, *log_e_value(wealth)))
    fields = {"table": add_to_table(table, counts), "layers": to_tuples(wealth)}
    return replace(
        main, fields={**main.fields, **fields}, log_harm=log_mean(logs, len(table.names))
    )


def _compute_factors(test: GateHypotheses, evidence: Evidence, counts: FloatArray) -> FloatArray:
    """Return the log factors of the other edges, with the bursts measured at the main edge."""
    if test.max_burst <= 1:
        return ratio_factors(counts, 1.0, COARSE_UP)
    ones = np.ones(len(counts))
    sums = np.tile(evidence.bursts or NO_BURST_SUMS, (len(counts), 1))
    return compute_burst_factors(counts, ones, COARSE_UP, test.max_burst, sums)


def _empty(names: tuple[str, ...]) -> CategoryCounts:
    return CategoryCounts(names=names, stable=(0,) * len(names), candidate=(0,) * len(names))
