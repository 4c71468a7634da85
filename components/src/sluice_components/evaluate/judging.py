"""Judges a new model against the champion as a rollout would, by the champion's objective.

Gross faults reject a model in training, even where a rollout would only pause or wait.
"""

from collections.abc import Container, Iterator
from dataclasses import replace
from typing import Any, Final

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sluice_core.api.metric import Metric
from sluice_core.tally import ModelObjective
from sluice_core.text import format_count
from sluice_core.types import Verdict
from sluice_judge.compare.result import GateResult
from sluice_judge.outcome import TRADE_OFF
from sluice_judge.table_verdict import compare_table
from sluice_judge.tables import PairTable
from sluice_judge.validity.flaws import check_gap_outputs
from sluice_package.holdout import compute_error_losses
from sluice_package.objective import Goal, Objective, read_objective
from sluice_package.package import ModelPackage

from sluice_components.evaluation_report import ChampionResult, Comparison, Loss, format_value
from sluice_components.holdout_predictions import AnyPredictions, Predictions
from sluice_components.objective import convert_objective
from sluice_components.row_sample import spread_positions
from sluice_components.row_units import RowUnits

_MAX_ROWS: Final = 2_000_000
"""A larger hold-out is sampled, to bound the memory."""
_CONFIDENCE: Final = 0.94
"""The bounds of a default gate err with 5% and 1%."""
_CLIPPED: Final = {Metric.MEAN_ABSOLUTE_ERROR, Metric.MEAN_SQUARED_ERROR, Metric.PINBALL_LOSS}
"""The metrics whose gates limit outlying errors."""
_NOTICEABLE: Final = 0.001
"""The relative difference from which a user who recomputes a figure gets other digits."""
_STANDINGS: Final = {
    Verdict.SAFE.value: (ChampionResult.NOT_WORSE, "not worse than the champion"),
    Verdict.HARM.value: (ChampionResult.WORSE, "worse than the champion"),
    TRADE_OFF: (ChampionResult.INCONCLUSIVE, "a trade-off, which pauses a rollout"),
    Verdict.INCONCLUSIVE.value: (ChampionResult.INCONCLUSIVE, "inconclusive"),
}

Pair = tuple[AnyPredictions, AnyPredictions]
"""The predictions of the new model and of the champion, for the same rows."""
_HALF: Final = 0.5
_STANDARD_ERRORS: Final = 2.576
"""Source: the normal distribution's 99.5th percentile."""
_MAX_BIAS: Final = 0.1
_MIN_CLASS_ROWS: Final = 5


def judge_pair(
    objective: Objective, pair: Pair, units: RowUnits, margin: float | None = None
) -> Comparison:
    """Return the verdict of the default gates. Its losses are their findings other than Harm.

    Raises:
        SpecError: The objective does not fit the predictions.
    """
    rows, note = np.arange(pair[0].rows), ""
    if units.times is not None and (lacking := np.isnan(units.times)).any():
        if lacking.all():
            reason = "inconclusive: no row has a time"
            return Comparison(standing=ChampionResult.INCONCLUSIVE, reason=reason)
        rows, note = (
            rows[~lacking],
            f"; {format_count(int(lacking.sum()), 'row')} without a time left out",
        )
    if len(rows) > _MAX_ROWS:
        rows = rows[spread_positions(len(rows), _MAX_ROWS, np.random.default_rng(0))]
    pair = pair[0].at(rows), pair[1].at(rows)
    found = compare_table(_build_table(pair, units.at(rows)), _convert(objective, pair), margin)
    findings = (
        Loss(reason=gate.message.removesuffix("."))
        for gate in found.gates
        if gate.concern or gate.verdict == Verdict.HARM
    )
    standing, conclusion = _STANDINGS[found.verdict]
    note += _describe_clipping(found.gates[0], pair, objective)
    return Comparison(
        standing=standing,
        reason=f"{conclusion}: {found.message.removesuffix('.')}{note}",
        verdict=found.verdict,
        margin=found.gates[0].margin,
        **_describe_figure(found.gates[0]),
        losses=() if found.verdict == Verdict.HARM else tuple(findings),
    )


def check_unlabelled(judged: Comparison, pair: Pair, unlabelled: Pair) -> Comparison:
    """Make a result inconclusive if the models differ much more on the days without labels."""
    known, other = (_build_table(one, RowUnits()) for one in (pair, unlabelled))
    in_gap = np.repeat((False, True), (pair[0].rows, unlabelled[0].rows))
    predictions = np.hstack((known.predictions, other.predictions))
    confidences = np.hstack((known.confidences, other.confidences))
    if not (flaw := check_gap_outputs(in_gap, (predictions, confidences))):
        return judged
    changes = {
        "standing": ChampionResult.INCONCLUSIVE,
        "verdict": Verdict.INCONCLUSIVE.value,
        "reason": f"inconclusive: {flaw.problem}; {flaw.remedy}",
    }
    return judged.model_copy(update=changes)


def _describe_figure(gate: GateResult) -> dict[str, Any]:
    """Return the fields for the quality gate's main figure, if it could be measured."""
    if not gate.figures:
        return {}
    name, old, new, sign, _ = gate.figures[0]
    scale = 1.0 if gate.metric == Metric.ACCURACY else float(old)
    return {
        "metric": name.lower().replace(" ", "_"),
        "value": float(new),
        "champion_value": float(old),
        "difference": float(sign * (new - old)),
        "low": gate.high and -gate.high * scale,
        "high": gate.low and -gate.low * scale,
        "confidence": _CONFIDENCE,
    }


def _describe_clipping(gate: GateResult, pair: Pair, objective: Objective) -> str:
    """Return a clause with the plain mean errors, if the gate's figures differ from them."""
    if not gate.figures or gate.metric not in _CLIPPED:
        return ""
    power, figure = 2 if gate.metric == Metric.MEAN_SQUARED_ERROR else 1, gate.figures[0]
    errors = (np.asarray(one.truth - one.predicted, dtype=float) for one in pair)
    losses = (compute_error_losses(one, objective.quantile) for one in errors)
    new, old = (float(np.mean(one**power)) for one in losses)
    if np.allclose((new, old), (figure.candidate, figure.stable), rtol=_NOTICEABLE, atol=0):
        return ""
    return (
        "; the comparison limits outlying errors, and without this limit the values are"
        f" {format_value(new)} and {format_value(old)}"
    )


def _build_table(pair: Pair, units: RowUnits) -> PairTable:
    new, old = pair
    rows, labels = np.arange(new.rows), new.truth
    predictions, confidences = (
        np.stack((old.predicted, new.predicted)),
        np.full((2, new.rows), np.nan),
    )
    for place, one in enumerate((old, new)):
        if isinstance(one, Predictions) and one.probability is not None:
            confidences[place] = one.probability[rows, one.predicted]
    names = np.array(new.classes, dtype=object) if isinstance(new, Predictions) else None
    return PairTable(
        labels=labels.astype(np.float64) if names is None else names[labels.astype(np.intp)],
        predictions=predictions if names is None else names[predictions],
        confidences=confidences,
        hashes=pd.util.hash_array(rows),
        times=units.times,
        groups=units.groups,
        segments=units.segments,
        weights=units.weights,
    )


def _convert(objective: Objective, pair: Pair) -> ModelObjective:
    has_probabilities = all(
        isinstance(one, Predictions) and one.binary and one.probability is not None for one in pair
    )
    known = convert_objective(objective, has_probabilities=has_probabilities)
    if isinstance(new := pair[0], Predictions) and new.binary:
        rarer = int(np.bincount(new.truth, minlength=2).argmin())
        return replace(known, minority=new.classes[rarer])
    return known


def find_gross_faults(
    champion: ModelPackage, classes: Container[str], pair: Pair
) -> Iterator[Loss]:
    """Yield lost classes and probabilities, halved recall, and a wrong total."""
    objective, (new, old) = read_objective(champion), pair
    yield from _find_lost_classes(champion, classes)
    if not isinstance(new, Predictions):
        yield from _check_total(pair) if objective.has_total else ()
    elif objective.goal is Goal.SCORE and new.probability is None:
        yield Loss(reason="the model has no probabilities", is_harm=True)
    elif objective.costs is None:
        yield from _find_halved_recall(objective, new, old)


def _find_lost_classes(champion: ModelPackage, classes: Container[str]) -> Iterator[Loss]:
    reports = champion.metrics.get("per_class", ())
    found = {o["name"] for o in reports if o["rows"] >= _MIN_CLASS_ROWS and o["recall"] >= _HALF}
    for name in champion.contract.classes:
        if name not in classes:
            reason = f"the model cannot predict the champion's class {name!r}"
            yield Loss(reason=reason, is_harm=name in found)


def _find_halved_recall(
    objective: Objective, new: Predictions, old: AnyPredictions
) -> Iterator[Loss]:
    """With two classes, one's loss is usually the other's gain, so only a detected one counts."""
    for place, name in enumerate(new.classes):
        ours, theirs = (1.0 * (one.predicted[one.truth == place] == place) for one in (new, old))
        is_detected = objective.goal is Goal.DETECT and name == objective.positive
        if _exceeds(_HALF * theirs, ours) and (
            is_detected or (not new.binary and theirs.mean() >= _HALF)
        ):
            change = f"{ours.mean():.0%} instead of {theirs.mean():.0%}"
            yield Loss(reason=f"recall of the class {name!r} is {change}", is_harm=True)


def _check_total(pair: Pair) -> Iterator[Loss]:
    new, old = pair
    ours, theirs, actual = new.predicted.sum(), old.predicted.sum(), new.truth.sum()
    is_further = actual > 0 and abs(ours - actual) > abs(theirs - actual)
    if is_further and _differs(new.predicted, old.predicted) and _differs(new.predicted, new.truth):
        share = f"{ours / actual:.0%} of the true total instead of {theirs / actual:.0%}"
        yield Loss(reason=f"the predicted total is {share}", is_harm=True)


def _differs(values: NDArray[Any], usual: NDArray[Any]) -> bool:
    return _exceeds(values, (1 + _MAX_BIAS) * usual) or _exceeds((1 - _MAX_BIAS) * usual, values)


def _exceeds(larger: NDArray[Any], smaller: NDArray[Any]) -> bool:
    """Test paired values with a self-normalized sum, which six rows or fewer can never pass."""
    gaps = larger - smaller
    return bool(gaps.sum() > _STANDARD_ERRORS * np.linalg.norm(gaps))
