"""Prediction shift test: whether each class's frequency is within a margin of stable's.

Each class gets a ratio test in both directions. So does the rest, which holds classes without their
own layer and classes below 1% of the predictions. Only earlier windows determine the layer of a
class, so each bet is fair.
"""

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np
from sluice_core.message import Message
from sluice_core.types import CategoryCounts, Window

from sluice_judge.counts import add_arms, describe_metric
from sluice_judge.e_values import (
    COARSE,
    COARSE_DOWN,
    COARSE_UP,
    BoolArray,
    FloatArray,
    log_e_value,
    log_mean,
)
from sluice_judge.evidence import Effect, Evidence
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.multi_test import (
    NO_SLOTS,
    PLACES,
    add_new_classes,
    add_wealth,
    classes_problem,
    classes_to_prove,
    counts_per_class,
    pad_wealth,
    ratio_rows,
    tally,
    to_tuples,
)
from sluice_judge.ratio import ratio_factors
from sluice_judge.sequential_test import EvidenceUpdate


@dataclass(frozen=True, slots=True)
class PredictionShiftTest:
    """Layers: the rest, then classes in the order in which they appeared."""

    def problem(self, test: GateHypotheses, window: Window) -> str:
        """See `SequentialTest`."""
        return classes_problem(window)

    def samples(self, window: Window) -> int:
        """See `SequentialTest`."""
        assert window.candidate
        return window.candidate.total

    def changes(
        self, test: GateHypotheses, evidence: Sequence[Evidence], windows: Sequence[Window]
    ) -> list[EvidenceUpdate]:
        """See `SequentialTest`."""
        return [_change(test, one, window) for one, window in zip(evidence, windows, strict=True)]

    def effect(self, test: GateHypotheses, evidence: Evidence) -> Effect:
        """Return the share ratio of the class with the strongest evidence, without bounds."""
        told = _worst(evidence)
        if told is None:
            return Effect()
        (stable, total), (mine, all_mine) = told[1]
        return Effect(est=(mine / all_mine) / (stable / total) if stable and all_mine else None)

    def summary(self, test: GateHypotheses, evidence: Evidence) -> str:
        """See `SequentialTest`."""
        told = _worst(evidence)
        if told is None:
            text = f"{describe_metric(test.metric)}: no samples yet"
            return Message("NoClassesYet", text, metric=test.metric)
        name, ((stable, total), (mine, all_mine)) = told
        effect = self.effect(test, evidence)
        ratio = "unknown" if effect.est is None else f"{effect.est:.3g}"
        counts = f"candidate {mine:,} of {all_mine:,} vs stable {stable:,} of {total:,}"
        what = describe_metric(test.metric)
        return Message(
            "ClassShiftSummary",
            f"{what}: strongest evidence of a shift in {name}, {counts}, ratio {ratio}",
            metric=test.metric,
            name=name,
            candidate=(mine, all_mine),
            stable=(stable, total),
            effect=effect,
        )


def _change(test: GateHypotheses, evidence: Evidence, window: Window) -> EvidenceUpdate:
    assert window.table
    if evidence.table is None:  # the first window only defines the classes, so it has no bets
        table = add_new_classes(NO_SLOTS, window.table)
        return EvidenceUpdate(fields={"table": table}, log_harm=0.0, log_safe=0.0)
    return _add_counts(test, evidence, evidence.table, window)


def _add_counts(
    test: GateHypotheses, evidence: Evidence, before: CategoryCounts, window: Window
) -> EvidenceUpdate:
    assert window.stable
    assert window.candidate
    assert window.table
    totals = (evidence.stable, evidence.candidate)
    counts = ratio_rows(
        counts_per_class(before, totals, window.table), window.stable, window.candidate
    )
    harm = _update_wealth(evidence.layers, counts, test.margin, COARSE_UP)
    safe = _update_wealth(evidence.safe_layers, counts, test.margin, COARSE_DOWN)
    stable, candidate = add_arms(window.stable, totals[0]), add_arms(window.candidate, totals[1])
    after = tally(before, window.table)
    table = add_new_classes(after, window.table)
    matters = classes_to_prove(after, (stable, candidate))
    is_provable = len(table.names) == len(before.names) and matters.any()
    fields = {
        "table": table,
        "stable": stable,
        "candidate": candidate,
        "layers": to_tuples(harm),
        "safe_layers": to_tuples(safe),
    }
    return EvidenceUpdate(
        fields=fields,
        log_harm=log_mean(_both(harm), 2 * PLACES),
        log_safe=_weakest_safety(safe, matters) if is_provable else 0.0,
    )


def _update_wealth(
    wealth: tuple[tuple[float, ...], ...], counts: FloatArray, margin: float, tilts: FloatArray
) -> FloatArray:
    """Return the new log wealth: ratios above the margin, then those below its inverse.

    Shapes: counts: (layers, 4); result: (layers, 2 * COARSE).
    """
    up = ratio_factors(counts, margin, tilts)
    down = ratio_factors(counts[:, (2, 3, 0, 1)], margin, tilts)
    before = pad_wealth(wealth, len(counts), 2 * COARSE)
    return add_wealth(before, np.concatenate((up, down), axis=1))


def _both(wealth: FloatArray) -> FloatArray:
    """Return the log e-values of both directions, with shape (layers, 2)."""
    return np.stack((log_e_value(wealth[:, :COARSE]), log_e_value(wealth[:, COARSE:])), axis=1)


def _weakest_safety(wealth: FloatArray, matters: BoolArray) -> float:
    """Return the smallest log e-value, since each relevant class needs proof both ways."""
    return float(_both(wealth)[matters].min())


_Counts = tuple[tuple[int, int], tuple[int, int]]


def _worst(evidence: Evidence) -> tuple[str, _Counts] | None:
    """Return the name and both revisions' counts of the layer with the largest e-value."""
    table = evidence.table
    if table is None or len(table.names) == 1:
        return None
    wealth = pad_wealth(evidence.layers, len(table.names), 2 * COARSE)
    place = int(_both(wealth).max(axis=1).argmax())
    stable = (table.stable[place], evidence.stable.total)
    return table.names[place], (stable, (table.candidate[place], evidence.candidate.total))
