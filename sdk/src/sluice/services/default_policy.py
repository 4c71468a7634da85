"""Derives the quality gate of a new rollout policy from a model's hold-out results."""

import json
import re
from collections.abc import Sequence
from dataclasses import dataclass, replace
from math import sqrt

import yaml
from sluice_core.api.gate import MAX_SEGMENT_COLUMNS
from sluice_core.text import to_one_line
from sluice_operator.judge.segments import MIN_COVERED
from sluice_package.category_sketch import CategorySketch
from sluice_package.holdout import HoldoutPerformance, read_holdout_performance
from sluice_package.package import ModelPackage
from sluice_package.segments import OTHER, SegmentColumn

ACCURACY_SCALE = 0.05
"""The margin is this times the square root of the error rate. Two similar models disagree about
half as often as they are wrong, so a proof then takes about 2,000 labels at any error rate."""
MIN_ACCURACY_MARGIN, DEFAULT_ACCURACY_MARGIN = 0.005, 0.02
MIN_ERROR_MARGIN, MAX_ERROR_MARGIN = 0.05, 0.1
MIN_DISAGREEMENT, MAX_DISAGREEMENT = 0.05, 0.25
MIN_LABELS = 2_000
"""An equally good model needs about this many anyway. A model that starts well needs no fewer."""
_NO_HOLDOUT = "The package has no hold-out results, so this is the default margin."


@dataclass(frozen=True, slots=True, kw_only=True)
class QualityGate:
    """A gate as YAML fields, with the comment that explains it."""

    name: str
    fields: str
    comment: str
    warnings: tuple[str, ...] = ()
    """What may keep the gate from being Safe or from judging a column, with the remedy."""


def build_quality_gate(package: ModelPackage) -> QualityGate:
    """Return a gate that compares both models with the labels of the same requests."""
    holdout = read_holdout_performance(package)
    if package.contract.classes:
        metric, (margin, origin) = "Accuracy", _choose_accuracy_margin(package, holdout)
        promoted = f"{_format_points(100 * margin)} of accuracy"
        harm = _format_points(50 * margin)
    else:
        metric, (margin, origin) = "MeanAbsoluteError", _choose_error_margin(holdout)
        promoted, harm = f"{100 * margin:g}% in mean absolute error", f"{50 * margin:g}%"
    return QualityGate(
        name="quality",
        fields=(
            f'metric: {metric}, comparison: Paired, margin: "{margin:g}",'
            f' tolerance: "{margin / 2:g}", minSamples: {MIN_LABELS}'
        ),
        comment=(
            f"A candidate passes once it is proven to lose less than {promoted} (margin), and is"
            f" rolled back once it is proven to lose more than {harm} (tolerance). {origin}"
            f" It needs {MIN_LABELS:,} labels, so that a good start alone cannot pass."
        ),
    )


def _format_points(points: float) -> str:
    number = f"{points:g}"
    return f"{number} point{'' if number == '1' else 's'}"


def add_segments(gate: QualityGate, columns: Sequence[SegmentColumn]) -> QualityGate:
    """Return the quality gate with the package's segment columns in `by`, protected ones first."""
    if not columns:
        return gate
    ordered = sorted(columns, key=lambda one: not one.protected)
    named, left = ordered[:MAX_SEGMENT_COLUMNS], ordered[MAX_SEGMENT_COLUMNS:]
    comment = (
        f"{gate.comment} Each segment of the columns in `by` is judged too, with wider limits. If"
        " you add `slices` or `protected` columns to the project, add them here."
    )
    warnings = []
    if extra := [one for one in named if not one.is_input]:
        warnings.append(
            f"Clients must send {_format_columns(extra)} with each request, in addition to the"
            " model's inputs. Otherwise the gate is never Safe. If they cannot send a column,"
            " remove it from `by`."
        )
    if scattered := [one for one in named if _has_mostly_rare_values(one)]:
        warnings.append(
            f"Nearly all hold-out rows have a rare value in {_format_columns(scattered)}. With"
            " such requests the gate is never Safe, so replace the column in `by` with one that has"
            " fewer values, or remove it."
        )
    if left:
        warnings.append(
            f"`by` is full, so it omits {_format_columns(left)}. To check such a column, swap it"
            " for one in `by`."
        )
    return replace(
        gate,
        fields=f"{gate.fields}, by: [{_format_columns(named)}]",
        comment=" ".join((comment, *warnings)),
        warnings=tuple(warnings),
    )


def _has_mostly_rare_values(column: SegmentColumn) -> bool:
    rows = {name: one.rows for name, one in column.holdout.items()}
    return rows.get(OTHER, 0) > (1 - MIN_COVERED) * sum(rows.values())


def _format_columns(columns: Sequence[SegmentColumn]) -> str:
    """Quote each name that YAML might read as something other than that text."""
    return ", ".join(
        one.column
        if re.fullmatch(r"[A-Za-z_]\w*", one.column) and yaml.safe_load(one.column) == one.column
        else to_one_line(json.dumps(one.column, ensure_ascii=False))
        for one in columns
    )


def build_prediction_gate(package: ModelPackage) -> QualityGate:
    """Return a gate that compares the predictions of both models and needs no labels."""
    limits = "It cannot show which model is better: a better model that differs more fails too."
    if not package.contract.classes:
        return QualityGate(
            name="predictions",
            fields='metric: PredictionShift, answer: Number, margin: "1.5"',
            comment=(
                "Each decile of the current model's predictions must be at most 1.5 times as"
                f" frequent, or as rare, in the candidate's. {limits}"
            ),
        )
    holdout = read_holdout_performance(package)
    margin = _clip(
        round(0.75 * holdout.loss if holdout else 0, 2), MIN_DISAGREEMENT, MAX_DISAGREEMENT
    )
    return QualityGate(
        name="predictions",
        fields=f'metric: PredictionShift, comparison: Paired, margin: "{margin:g}"',
        comment=f"The two models may disagree on at most {margin:.0%} of the requests. {limits}",
    )


def _choose_accuracy_margin(
    package: ModelPackage, holdout: HoldoutPerformance | None
) -> tuple[float, str]:
    if holdout is None:
        return DEFAULT_ACCURACY_MARGIN, _NO_HOLDOUT
    accuracy = 1 - holdout.loss
    origin = f"Both are derived from the hold-out accuracy of {accuracy:.1%}."
    margin = ACCURACY_SCALE * sqrt(holdout.loss)
    labels = package.profile.columns.get(package.contract.target)
    if isinstance(labels, CategorySketch) and labels.categories:
        # A model that always predicts the most common class must not be within the margin.
        lead = accuracy - max(labels.categories.values()) / labels.count
        margin = min(margin, max(lead / 2, 2 * MIN_ACCURACY_MARGIN))
        if lead <= max(margin, MIN_ACCURACY_MARGIN):
            origin += " Note: always predicting the most common class is about as accurate."
    return max(round(margin, 3), MIN_ACCURACY_MARGIN), origin


def _choose_error_margin(holdout: HoldoutPerformance | None) -> tuple[float, str]:
    """Widen the margin for more variable errors, so that a proof needs about as many labels."""
    if holdout is None or not holdout.capped_loss:
        return MIN_ERROR_MARGIN, _NO_HOLDOUT
    variation = sqrt(holdout.variance) / holdout.capped_loss
    margin = _clip(round(MIN_ERROR_MARGIN * variation, 2), MIN_ERROR_MARGIN, MAX_ERROR_MARGIN)
    return margin, f"Both are derived from the hold-out errors, whose mean is {holdout.loss:.4g}."


def _clip(value: float, lowest: float, highest: float) -> float:
    return min(max(value, lowest), highest)
