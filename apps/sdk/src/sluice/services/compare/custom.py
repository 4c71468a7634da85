"""Calls a user's own loss or metric, and checks that its values can be trusted."""

import os
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from functools import partial
from statistics import NormalDist
from typing import Any, Final, NamedTuple

import numpy as np
import pandas as pd
from sluice_base.text import Text
from sluice_core.errors import SpecError
from sluice_core.loss import TURN_AROUND, RowLoss, is_valid, to_numbers
from sluice_core.tally import ModelObjective
from sluice_core.text import format_count
from sluice_core.types import Verdict
from sluice_judge.compare.result import Comparison, GateResult
from sluice_judge.e_values import BoolArray, FloatArray
from sluice_judge.one_look import convert_t
from sluice_judge.outcome import TRADE_OFF
from sluice_judge.pairs.measure import Figure
from sluice_judge.pairs.rows import Places, Values, is_present
from sluice_judge.pairs.unit_keys import DAY_SECONDS
from sluice_judge.policy import AMOUNT
from sluice_judge.tables import PairTable

from sluice.errors import InvalidInputError
from sluice.services.compare.column import Column
from sluice.services.compare.loss_expression import Function, order_arguments
from sluice.services.compare.options import CompareOptions

Metrics = dict[str, dict[str, float]]
_PROBED_ROWS, _DRAWS = 200, 400
"""The rows, the days and the groups are each resampled `_DRAWS` times."""
_MIN_ROWS, _MIN_UNITS = 100, 7
_MARGIN: Final = 0.05
_MAX_REWARDED: Final = 0.25
"""The share of the predictions that may have a lower loss than perfect ones."""
_SCORES: Final = np.array([NormalDist().inv_cdf(one) for one in (0.99, 0.95)])
"""The normal scores of Harm and of Safe, as in the default gates."""


class Inputs(NamedTuple):
    """How a function receives the rows, so that they are as the user has passed them."""

    label_type: str
    """A NumPy kind: `O` for strings, `b` for booleans, or `f` for numbers."""
    scored_class: str | None
    """The class whose probabilities are the predictions, if they are not classes or amounts."""

    def convert(self, table: PairTable) -> tuple[Values, list[Values]]:
        """Return the labels, and the predictions of stable, the candidate and a perfect model."""
        labels = self._convert(table.labels)
        if self.scored_class is None:
            return labels, [*map(self._convert, table.predictions), labels]
        scores = RowLoss("probability", self.scored_class).compute(
            labels, table.predictions, table.confidences
        )
        return labels, [*scores, 1.0 * (table.labels == self.scored_class)]

    def _convert(self, values: Values) -> Values:
        if values.dtype.kind == "f":
            return values
        if self.label_type == "O" or np.isnan(numbers := to_numbers(values)).any():
            return values.astype(object)
        if self.label_type == "b":
            return numbers.astype(bool)
        return numbers if (numbers % 1).any() else numbers.astype(np.int64)


def find_label_type(data: Any, label: Column) -> str:
    """Return `Inputs.label_type`. The text of a file is read as numbers if it can be."""
    if label.holds_text and not (isinstance(data, str | os.PathLike) and label.is_numeric):
        return "O"
    return "b" if str(label.cells.type) == "bool" else "f"


def _refuse(problem: str, hint: str) -> InvalidInputError:
    return InvalidInputError(problem, hint=hint, code="InvalidLoss")


def add_losses(
    table: PairTable,
    objective: ModelObjective,
    is_predicted: BoolArray,
    options: CompareOptions,
    inputs: Inputs,
) -> tuple[PairTable, ModelObjective]:
    """Add each row's custom loss to the table, and name it in the objective, if there is one.

    Raises:
        InvalidInputError: The loss fails, is random, or is lower for worse predictions.
    """
    if options.loss is None or options.error:
        return table, objective
    places = np.flatnonzero(is_used := is_predicted & is_present(table.labels))
    rows, loss, losses = table.select(is_used), options.loss, np.zeros((3, len(is_used)))
    if isinstance(loss, str):
        found = _evaluate(RowLoss(loss, objective.positive), rows, objective, inputs)
    else:
        (labels, models), call = inputs.convert(rows), order_arguments(loss)
        found = np.stack([_call_loss(call, labels, one) for one in models[:2]] + [0.0 * places])
        with suppress(InvalidInputError):  # such as the logarithm of a probability of 0
            found[2] = _call_loss(call, labels, models[2])
    if (is_wrong := ~is_valid(found[:2])).any():
        model, row = np.argwhere(is_wrong)[0]
        labels, models = inputs.convert(rows)
        raise _refuse(
            f"the loss is negative or not a finite number in"
            f" {format_count(int(is_wrong.any(axis=0).sum()), 'row')}: it is {found[model, row]:g}"
            f" for the label {labels[row]} and the prediction {models[model][row]} in row"
            f" {places[row] + 1:,}",
            "define it for every row, such that 0 is the best value",
        )
    perfect = np.nan_to_num(found[2]).clip(0) / (1 + 1e-9)
    if perfect.sum() > found[:2].sum(axis=1).min() or (perfect > found[:2]).mean() > _MAX_REWARDED:
        raise _refuse("perfect predictions have a higher loss than a model's", TURN_AROUND)
    losses[:, places] = found
    name = loss if isinstance(loss, str) else "function"
    return replace(table, losses=losses), replace(objective, custom_loss=name)


def _evaluate(
    loss: RowLoss, rows: PairTable, objective: ModelObjective, inputs: Inputs
) -> FloatArray:
    is_amount = objective.goal == AMOUNT
    try:
        loss.check(() if is_amount else {*pd.unique(rows.labels), *pd.unique(rows.predictions[0])})
    except SpecError as error:
        raise _refuse(error.problem, error.hint) from None
    if inputs.scored_class and loss.uses("prediction"):
        hint = Text("write `probability` instead, or turn them into classes with {--threshold}")
        raise _refuse("the loss uses `prediction`, but the predictions are probabilities", hint)
    if loss.uses("probability") and not objective.has_probabilities:
        hint = Text("write `prediction` instead, or pass them with {--stable-proba}")
        raise _refuse("the loss uses `probability`, but the models have no probabilities", hint)
    found = loss.compute(rows.labels, rows.predictions, rows.confidences)
    return np.vstack((found, loss.compute(rows.labels, rows.labels, 1.0)))


def _call_loss(loss: Function, labels: Values, predictions: Values) -> FloatArray:
    """Call the function with arrays if it accepts them, and otherwise for each row."""
    some = np.arange(len(labels))[:: -max(len(labels) // _PROBED_ROWS, 1)]
    with np.errstate(all="ignore"):
        found = _call_with_arrays(loss, labels, predictions)
        if found is None:
            found = _call_with_rows(loss, labels, predictions)
            again: FloatArray | None = _call_with_rows(loss, labels[some], predictions[some])
        else:
            some = some[::2]
            again = _call_with_arrays(loss, labels[some], predictions[some])
    if again is None or not np.allclose(again, found[some], rtol=1e-6, atol=0, equal_nan=True):
        raise _refuse(
            "the loss of a row is random, or depends on other rows",
            "compute it from the row's label and prediction, or pass the function as `metric`",
        )
    return found


def _call_with_arrays(loss: Function, labels: Values, predictions: Values) -> FloatArray | None:
    kinds: tuple[Callable[[Values], Any], ...] = np.asarray, pd.Series
    for kind in kinds:
        with suppress(Exception):  # a function for scalars can fail on arrays in any way
            found = np.asarray(loss(kind(labels.copy()), kind(predictions.copy())), np.float64)
            break
    else:
        return None
    # A function for scalars can return one truth value, as `str(label) != str(prediction)` does.
    if not found.ndim and np.isfinite(found) and found.item() not in {0, 1}:
        raise _refuse(
            "the loss returns one number for all rows",
            "return the loss of each row, or pass the function as `metric`",
        )
    return found if found.shape == labels.shape else None


def _call_with_rows(loss: Function, labels: Values, predictions: Values) -> FloatArray:
    found = np.empty(len(labels))
    for row, (label, value) in enumerate(zip(labels.tolist(), predictions.tolist(), strict=True)):
        try:
            found[row] = float(loss(label, value))
        except Exception as error:
            problem = f"the loss fails for the label {label!r} and the prediction {value!r}"
            raise _refuse(f"{problem}: {error!r}", "return a number for every row") from error
    return found


def add_metric(
    found: Comparison, metrics: Metrics, table: PairTable, options: CompareOptions, inputs: Inputs
) -> tuple[Comparison, Metrics]:
    """Add a gate for a function of all rows. Safe needs it and the other gates.

    Raises:
        InvalidInputError: The function fails or is random, or its direction is unclear.
    """
    assert options.metric
    gate = _judge_metric(options, table.select(is_present(table.labels)), inputs)
    verdict, message = found.verdict, f"{gate.message}; {found.message}"
    if gate.verdict == Verdict.HARM or (verdict == Verdict.SAFE and gate.objects):
        verdict, message = gate.verdict, gate.message
    elif verdict == Verdict.HARM and not gate.objects:
        verdict = TRADE_OFF
    need = (found.need or gate.need) * (verdict == Verdict.INCONCLUSIVE)
    name, stable, candidate, *_ = gate.figures[0]
    found = replace(found, verdict=verdict, message=message, need=need, gates=(*found.gates, gate))
    return found, {name: {"stable": stable, "candidate": candidate}} | metrics


def _judge_metric(options: CompareOptions, table: PairTable, inputs: Inputs) -> GateResult:
    assert options.metric
    (labels, models), margin = inputs.convert(table), options.margin or _MARGIN
    name = getattr(options.metric, "__name__", "<lambda>").replace("<lambda>", "custom_metric")
    metric = order_arguments(options.metric)
    measure = partial(_call_metric, metric, labels, models)
    stable, candidate, perfect = measure(np.arange(len(labels)))
    if not np.allclose(measure(np.arange(len(labels))[::-1]), (stable, candidate, perfect), atol=0):
        raise _refuse("the metric is random, or depends on the order of the rows", "remove that")
    sign = int(np.sign(2 * perfect - stable - candidate))
    if not (sign and stable) or min(sign * (perfect - one) for one in (stable, candidate)) < 0:
        raise _refuse(
            f"the metric is {stable:g} for stable, {candidate:g} for the candidate and {perfect:g}"
            " for perfect predictions",
            "use one that is best for perfect predictions, and not 0 for stable",
        )
    measure = partial(_call_metric, metric, labels, models[:2])
    loss, widths = sign * (stable - candidate) / abs(stable), []
    for units in _list_units(table):
        old, new = np.array([measure(rows) for rows in _resample(units)]).T
        draws = sign * (old - new) / np.where(old, np.abs(old), abs(stable))
        widths.append(_find_widths(draws - loss, int(units.max()) + 1))
    below, above = np.max(widths, axis=0) if len(labels) >= _MIN_ROWS else (np.inf, np.inf)
    low, high = float(loss - below), float(loss + above)
    verdict = Verdict.SAFE if high < margin else Verdict.INCONCLUSIVE
    verdict = Verdict.HARM if low > margin / 2 else verdict
    need = "a verdict needs more labels, days or groups" * (verdict is Verdict.INCONCLUSIVE)
    bounds = f" ({low:+.1%} to {high:+.1%}, by resampling)" if np.isfinite(high) else ""
    return GateResult(
        name="metric",
        metric=name,
        verdict=verdict.value,
        concern=None,
        is_required=True,
        objects=verdict is not Verdict.SAFE,
        margin=margin,
        tolerance=margin / 2,
        loss=loss,
        low=low if bounds else None,
        high=high if bounds else None,
        need=need,
        figures=(Figure(name, stable, candidate, sign),),
        segments=(),
        message=f"the loss in {name} is {loss:+.1%}{bounds}, and the margin is {margin:.1%}"
        + f"; {need}" * bool(need),
    )


def _call_metric(
    metric: Function, labels: Values, models: list[Values], rows: Places
) -> list[float]:
    try:
        values = [float(metric(labels[rows], one[rows])) for one in models]
    except Exception as error:
        raise _refuse(f"the metric fails: {error!r}", "return one number for all rows") from error
    if not np.isfinite(values).all():
        raise _refuse("the metric is not a finite number", "define it for any sample of the rows")
    return values


def _list_units(table: PairTable) -> Iterator[Places]:
    """Yield each row's unit: the row itself, then its day and its group."""
    yield np.arange(len(table.labels))
    days = None if table.times is None else table.times // DAY_SECONDS
    for keys in (days, table.groups):
        if keys is not None:
            yield np.unique(keys, return_inverse=True)[1]


def _resample(units: Places) -> Iterator[Places]:
    random, count = np.random.default_rng(0), int(units.max()) + 1
    for _ in range(_DRAWS):
        times = np.bincount(random.integers(count, size=count), minlength=count)
        yield np.repeat(np.arange(len(units)), times[units])


def _find_widths(errors: FloatArray, units: int) -> tuple[float, float]:
    """Return the distances to both bounds: the widest of the percentile, basic and normal ones.

    Few units widen them, as in Student's t.
    """
    if units < _MIN_UNITS:
        return np.inf, np.inf
    spread, sizes = errors.std(), np.abs(np.quantile(errors, [[0.01, 0.99], [0.05, 0.95]]))
    factor = np.sqrt(units / (units - 1)) * 3 / convert_t(3, units - 1)
    below, above = factor * np.maximum(sizes.max(axis=1), spread * _SCORES)
    return below, above
