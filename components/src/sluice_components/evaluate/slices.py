"""Evaluates the model on slices of the hold-out, including the gaps between protected groups."""

from collections.abc import Callable, Iterator, Mapping
from types import MappingProxyType
from typing import Any, Final

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from scipy.stats import norm, t
from sluice_package.segments import MAX_VALUES, MISSING, OTHER, name_ranges

from sluice_components.evaluate.metrics import measure
from sluice_components.evaluation_report import (
    CheckResult,
    CheckState,
    Group,
    RegressionGroup,
    Slice,
    format_value,
    wilson_interval,
)
from sluice_components.holdout_predictions import (
    AnyPredictions,
    Predictions,
    RegressionPredictions,
)
from sluice_components.project.checks import FairnessCheck
from sluice_components.project.metrics import Metric, RegressionMetric
from sluice_components.ranges import split_into_ranges

MOST_GROUPS: Final = MAX_VALUES
"""The maximum number of values shown. The rest are combined into one group."""
LEAST_ROWS: Final = 30
"""Smaller groups are shown but excluded from gaps, because they are too noisy."""

CONFIDENCE: Final = 0.95
Groups = Mapping[str, "pd.Series[Any]"]
"""The protected columns of the hold-out."""
Finding = tuple[CheckState, str]
_WORST_FIRST: Final = (CheckState.FAILED, CheckState.WARNING, CheckState.PASSED)
_COUNTED_ROWS: Final = {
    "true_positive_rate": "rows of the positive class",
    "false_positive_rate": "rows of the negative class",
}


def slice_by(column: str, values: "pd.Series[Any]", predictions: AnyPredictions) -> Slice:
    """Compute metrics per value. Values are ordered by frequency, and ranges ascending."""
    names = name_groups(values)
    sizes = names.value_counts()
    order = list(sizes.index)
    if isinstance(names.dtype, pd.CategoricalDtype):
        order = [name for name in names.cat.categories if sizes[name]]
    shown = order[:MOST_GROUPS]
    groups = [
        _measure_group(str(name), predictions.at((names == name).to_numpy())) for name in shown
    ]
    if len(order) > MOST_GROUPS:
        groups.append(_measure_group(OTHER, predictions.at((~names.isin(shown)).to_numpy())))
    return Slice(column=column, groups=tuple(groups), gaps=_find_gaps(groups))


def name_groups(values: "pd.Series[Any]") -> "pd.Series[Any]":
    """Return each row's group name. Numeric ranges are returned as ordered categories."""
    if pd.api.types.is_numeric_dtype(values.dtype) and values.nunique() > MOST_GROUPS:
        return _name_ranges(values.astype("float64"))
    return values.astype("str").where(values.notna(), MISSING)


def _name_ranges(values: "pd.Series[float]") -> "pd.Series[Any]":
    codes, edges = split_into_ranges(values)
    names = name_ranges(edges.tolist())
    ordered = pd.CategoricalDtype([*names, MISSING], ordered=True)
    return codes.map(dict(enumerate(names))).fillna(MISSING).astype(ordered)


def _measure_group(name: str, predictions: AnyPredictions) -> Group | RegressionGroup:
    if isinstance(predictions, RegressionPredictions):
        return _measure_errors(name, predictions)
    right = int((predictions.predicted == predictions.truth).sum())
    low, high = wilson_interval(right, predictions.rows)
    measured = {key: value(predictions) for key, value in _METRICS.items() if predictions.binary}
    return Group(
        value=name,
        rows=predictions.rows,
        accuracy=right / predictions.rows,
        accuracy_low=low,
        accuracy_high=high,
        metrics={key: value for key, value in measured.items() if value is not None},
    )


def _measure_errors(name: str, predictions: RegressionPredictions) -> RegressionGroup:
    errors, rows = predictions.predicted - predictions.truth, predictions.rows
    middle, spread = float(np.abs(errors).mean()), 0.0
    if rows > 1:
        spread = float(np.abs(errors).std(ddof=1) / np.sqrt(rows) * t.ppf(0.975, df=rows - 1))
    measured = {metric.value: measure(metric, predictions) for metric in _REGRESSION_METRICS}
    return RegressionGroup(
        value=name,
        rows=rows,
        mean_absolute_error=middle,
        mean_absolute_error_low=max(0.0, middle - spread),
        mean_absolute_error_high=middle + spread,
        metrics={"mean_error": float(errors.mean())}
        | {key: value for key, value in measured.items() if value is not None},
    )


def _find_gaps(groups: list[Group | RegressionGroup]) -> dict[str, float]:
    large = [group for group in groups if group.rows >= LEAST_ROWS]
    tables = [{group.score.name: group.score.value, **group.metrics} for group in large]
    names = {name for table in tables for name in table}
    gaps = {}
    for name in sorted(names):
        values = [table[name] for table in tables if name in table]
        if len(values) > 1:
            gaps[name] = max(values) - min(values)
    return gaps


def _share(predictions: Predictions, among: NDArray[np.bool_] | None, said: bool) -> float | None:
    rows = predictions.predicted if said else predictions.truth
    chosen = rows if among is None else rows[among]
    return float((chosen == 1).mean()) if len(chosen) else None


_METRICS: Mapping[str, Callable[[Predictions], float | None]] = MappingProxyType(
    {
        "positive_rate": lambda predictions: _share(predictions, None, said=False),
        "predicted_rate": lambda predictions: _share(predictions, None, said=True),
        "true_positive_rate": lambda predictions: _share(
            predictions, predictions.truth == 1, said=True
        ),
        "false_positive_rate": lambda predictions: _share(
            predictions, predictions.truth == 0, said=True
        ),
        "roc_auc": lambda predictions: measure(Metric.ROC_AUC, predictions),
        "brier": lambda predictions: measure(Metric.BRIER, predictions),
    }
)
"""Metrics for binary classification. The rates refer to the second (positive) class."""
_REGRESSION_METRICS: Final = (
    RegressionMetric.MEDIAN_ABSOLUTE_ERROR,
    RegressionMetric.INTERVAL_COVERAGE,
)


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
    for name, limit in rule.limits.items():
        chosen = _select_values(name, said)
        if chosen is None:
            yield (
                CheckState.FAILED,
                f"{name} requires exactly two classes; set a limit on `accuracy` instead",
            )
            continue
        values, counted = chosen
        table = pd.Series(values[counted]).groupby(names[counted]).agg(["mean", "var", "size"])
        table = table[table["size"] >= rule.minimum_rows]
        if len(table) < 2:  # noqa: PLR2004 - a gap needs two groups
            rows = f"{rule.minimum_rows} {_COUNTED_ROWS.get(name, 'rows')}"
            text = (
                f"{column}: {name} was not compared, because fewer than two groups have at least"
                f" {rows} in the hold-out; hold out more rows, or lower `minimum_rows`"
            )
            yield CheckState.WARNING, text
            continue
        yield _judge_gap(f"{column}: {name}", table, limit, is_share=name != "mean_error")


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
