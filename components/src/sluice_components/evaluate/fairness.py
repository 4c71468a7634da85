"""Measures the gaps between protected groups, and whether they are statistically significant."""

from collections.abc import Iterator, Mapping
from typing import Any, Final

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from scipy.stats import norm

from sluice_components.evaluate.slices import name_groups
from sluice_components.evaluation_report import CheckResult, CheckState, format_value
from sluice_components.holdout_predictions import AnyPredictions, RegressionPredictions
from sluice_components.project.checks import FairnessCheck

CONFIDENCE: Final = 0.95
Groups = Mapping[str, "pd.Series[Any]"]
"""The protected columns of the hold-out."""
Finding = tuple[CheckState, str]
_WORST_FIRST: Final = (CheckState.FAILED, CheckState.WARNING, CheckState.PASSED)
_COUNTED_ROWS: Final = {
    "true_positive_rate": "rows of the positive class",
    "false_positive_rate": "rows of the negative class",
}


def check_fairness(groups: Groups, said: AnyPredictions, rule: FairnessCheck) -> CheckResult:
    """Check the gaps between groups. An excess that is not significant is only a warning."""
    found = [
        finding
        for column, values in groups.items()
        for finding in _compare_groups(column, name_groups(values).to_numpy(), said, rule)
    ]
    worst = next(state for state in _WORST_FIRST if any(state is one for one, _ in found))
    reason = "; ".join(text for state, text in found if state is worst)
    return CheckResult(name="fairness", state=worst, reason=reason)


def _compare_groups(
    column: str, names: NDArray[Any], said: AnyPredictions, rule: FairnessCheck
) -> Iterator[Finding]:
    for measure, limit in rule.limits.items():
        chosen = _select_values(measure, said)
        if chosen is None:
            yield (
                CheckState.FAILED,
                f"{measure} requires exactly two classes; set a limit on `accuracy` instead",
            )
            continue
        values, counted = chosen
        table = pd.Series(values[counted]).groupby(names[counted]).agg(["mean", "var", "size"])
        table = table[table["size"] >= rule.minimum_rows]
        if len(table) < 2:  # noqa: PLR2004 - a gap needs two groups
            rows = f"{rule.minimum_rows} {_COUNTED_ROWS.get(measure, 'rows')}"
            text = (
                f"{column}: {measure} was not compared, because fewer than two groups have at least"
                f" {rows} in the hold-out; hold out more rows, or lower `minimum_rows`"
            )
            yield CheckState.WARNING, text
            continue
        yield _judge_gap(f"{column}: {measure}", table, limit, is_share=measure != "mean_error")


def _judge_gap(what: str, table: pd.DataFrame, limit: float, *, is_share: bool) -> Finding:
    """Report the gap that most clearly exceeds the limit, or else the largest gap."""
    means = table["mean"].to_numpy()
    gaps = means[:, None] - means
    proven = _find_lower_ends(table, is_share=is_share)
    state = CheckState.FAILED if proven.max() > limit else CheckState.WARNING
    chosen = proven if state is CheckState.FAILED else gaps
    high, low = map(int, np.unravel_index(int(chosen.argmax()), chosen.shape))
    if high == low:  # all groups are equal, so name any two
        low = (high + 1) % len(means)
    gap = float(gaps[high, low])
    text = (
        f"{what} is {format_value(means[high])} for {table.index[high]!r} and "
        f"{format_value(means[low])} for {table.index[low]!r}, a gap of {format_value(gap)}"
    )
    if gap <= limit:
        return CheckState.PASSED, f"{text}, within the limit of {limit:.15g}"
    chance = "" if state is CheckState.FAILED else ", but not significantly"
    return state, f"{text}, above the limit of {limit:.15g}{chance}"


def _find_lower_ends(table: pd.DataFrame, *, is_share: bool) -> NDArray[np.float64]:
    """Return the lower bounds of simultaneous intervals for all pairwise differences.

    Source: Agresti and Caffo (2000), Simple and effective confidence intervals for proportions and
    differences of proportions, The American Statistician 54(4); Bonferroni over all pairs.
    """
    means, rows = table["mean"].to_numpy(), table["size"].to_numpy()
    variance = table["var"].to_numpy() / rows
    if is_share:
        means = (means * rows + 1) / (rows + 2)
        variance = means * (1 - means) / (rows + 2)
    pairs = len(table) * (len(table) - 1) / 2
    reach = float(norm.ppf(1 - (1 - CONFIDENCE) / (2 * pairs)))
    spread = np.sqrt(variance[:, None] + variance)
    return np.asarray(means[:, None] - means - reach * spread)


def _select_values(
    measure: str, said: AnyPredictions
) -> tuple[NDArray[Any], NDArray[np.bool_]] | None:
    """Return the values to average and a row mask, or None if the measure does not apply."""
    every = np.ones(said.rows, dtype=bool)
    if isinstance(said, RegressionPredictions):
        return said.predicted - said.truth, every
    if measure == "accuracy":
        return (said.predicted == said.truth).astype(float), every
    if not said.binary:
        return None
    among = {"true_positive_rate": said.truth == 1, "false_positive_rate": said.truth == 0}
    return said.predicted.astype(float), among.get(measure, every)
