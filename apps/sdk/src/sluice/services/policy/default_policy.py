"""Derives the quality gate of a new rollout policy from a model's objective and hold-out."""

import json
import re
from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import timedelta
from typing import Final

import yaml
from sluice_base.text import Text
from sluice_core.api.defaults import MAX_DURATION_FOR_RARE_CLASS, MAX_DURATION_WITH_LABELS
from sluice_core.api.gate import MAX_SEGMENT_COLUMNS, Gate, Labels
from sluice_core.api.metric import METRICS, POSITIVE_METRICS, WEIGHTED_METRICS, Metric
from sluice_core.api.scalars import LONGEST, format_with_days
from sluice_core.errors import SpecError
from sluice_core.tally import ModelObjective
from sluice_core.text import to_one_line
from sluice_judge.policy import (
    build_canary_gates,
    build_main_gate,
    choose_accuracy_margin,
    choose_error_margin,
    choose_quality_metric,
    get_default_margin,
    list_companions,
    list_weighted_gates,
)
from sluice_judge.segments import MIN_COVERED
from sluice_operator.rollout.model_interface import ObjectiveInterface
from sluice_operator.rollout.objective import convert_objective
from sluice_package.holdout import HoldoutPerformance, read_holdout_performance
from sluice_package.objective import Goal, Objective, read_objective
from sluice_package.package import ModelPackage
from sluice_package.segments import OTHER, SegmentColumn, read_segments
from sluice_package.sketch import CategorySketch

from sluice.services.messages.notices import inform, warn

MIN_DISAGREEMENT, MAX_DISAGREEMENT = 0.05, 0.25
MIN_DAYS, MAX_DURATION_FOR_DAYS = 7, timedelta(days=35)
_NO_HOLDOUT = "There are no hold-out results, so this is the default margin."

DEFAULT_MATURITY: Final = timedelta(hours=24)


@dataclass(frozen=True, slots=True, kw_only=True)
class QualityGate:
    """A gate as YAML fields, with the comment that explains it."""

    name: str
    fields: str
    comment: str
    warnings: tuple[str, ...] = ()
    """What may keep the gate from being Safe or from judging a column, with the remedy."""
    choice: str = ""
    """Which metric was chosen and why, as one sentence."""
    companions: tuple["QualityGate", ...] = ()
    """Further gates that the shadow step waits for."""
    max_duration: timedelta = MAX_DURATION_WITH_LABELS


_COMPANION_COMMENTS = {
    **dict.fromkeys(
        WEIGHTED_METRICS,
        "By weight, the candidate must be proven to lose less than {margin:.0%}. Send the weight"
        " column with each request. Otherwise, every rollout waits for a Safe backtest.",
    ),
    Metric.RANKING: "The candidate must also be proven to lose less than {margin:g} of ROC AUC.",
    Metric.CLASS_RECALL: (
        "Accuracy can hide the loss of a rare class. The rollout pauses if a class is proven to"
        " lose more than {tolerance:.0%} of its recall."
    ),
}


def build_quality_gate(package: ModelPackage) -> QualityGate:
    """Return a gate that compares both models by the package's objective, on the same requests."""
    objective = read_objective(package)
    known = convert_objective(ObjectiveInterface.model_validate(objective.model_dump()))
    metric = choose_quality_metric(known)
    margin, origin = _choose_margin(metric, package)
    gate = build_main_gate(known, margin)
    least, unit = gate.min_samples, "positives" if metric in POSITIVE_METRICS else "labels"
    fields = (
        f'metric: {metric}, comparison: Paired, margin: "{margin:g}",'
        f' tolerance: "{gate.tolerance:g}", minSamples: {least}'
    )
    if gate.costs:
        costs = gate.costs.model_dump(mode="json", by_alias=True)
        listed = ", ".join(f'{name}: "{cost}"' for name, cost in costs.items())
        fields += f", costs: {{{listed}}}"
    if gate.loss:
        fields += f", loss: {json.dumps(gate.loss)}"
    if gate.on_harm:
        fields += f", onHarm: {gate.on_harm}"
        origin += (
            " This gate ignores the weights, so it pauses the rollout instead of rolling back."
        )
    is_rare = objective.goal is Goal.DETECT or metric in POSITIVE_METRICS
    return QualityGate(
        name="quality",
        fields=fields,
        comment=(
            f"{_describe_limits(metric, margin)} {origin}"
            f" It needs {least:,} {unit}, so that a good start alone cannot pass."
        ),
        choice=_describe_choice(metric, objective),
        companions=_list_companions(known, package),
        max_duration=MAX_DURATION_FOR_RARE_CLASS if is_rare else MAX_DURATION_WITH_LABELS,
    )


def _choose_margin(metric: Metric, package: ModelPackage) -> tuple[float, str]:
    """Return the margin, and a sentence for the gate's comment."""
    if metric is Metric.ACCURACY:
        return _choose_accuracy_margin(package, read_holdout_performance(package))
    if metric is Metric.MEAN_ABSOLUTE_ERROR:
        return _choose_error_margin(read_holdout_performance(package))
    margin = get_default_margin(metric)
    if metric is Metric.DETECTION:
        return margin, "The gate pauses the rollout if a candidate trades recall against precision."
    return margin, "Both are shares of stable's value."


def _list_companions(objective: ModelObjective, package: ModelPackage) -> tuple[QualityGate, ...]:
    is_multiclass = len(package.contract.classes) > 2  # noqa: PLR2004 - binary
    others = list_companions(choose_quality_metric(objective), is_multiclass=is_multiclass)
    return tuple(
        QualityGate(
            name=one.name,
            fields=f'metric: {one.metric}, margin: "{one.margin:g}", tolerance: "{one.tolerance:g}"'
            + (f", onHarm: {one.on_harm}" if one.on_harm else ""),
            comment=_COMPANION_COMMENTS[one.metric].format(
                margin=one.margin, tolerance=one.tolerance
            ),
        )
        for one in (*list_weighted_gates(objective), *others)
    )


def _describe_choice(metric: Metric, objective: Objective) -> str:
    origin = "" if objective.is_declared else "inferred "
    return (
        f"The quality gate uses {metric}, because the model's {origin}objective is to"
        f" {objective.describe()}."
    )


def _describe_limits(metric: Metric, margin: float) -> str:
    noun = "mean absolute error" if metric is Metric.MEAN_ABSOLUTE_ERROR else METRICS[metric].noun
    promoted, harm = f"{100 * margin:g}% in {noun}", f"{50 * margin:g}%"
    if metric is Metric.ACCURACY:
        promoted, harm = f"{_format_points(100 * margin)} of accuracy", _format_points(50 * margin)
    return (
        f"A candidate passes once it is proven to lose less than {promoted} (margin), and is"
        f" rolled back once it is proven to lose more than {harm} (tolerance)."
    )


def add_days(gate: QualityGate, package: ModelPackage) -> QualityGate:
    """Return the quality gate with `minDays` if the hold-out's errors depend on the day."""
    holdout = read_holdout_performance(package)
    if holdout is None or not holdout.depends_on_day:
        return gate
    notice = (
        "The model's errors on the hold-out differ from day to day, so a shadow needs labels from"
        f" at least {MIN_DAYS} days. A Safe backtest replaces this wait. To decide sooner, remove"
        " `minDays` from the quality gate."
    )
    return replace(
        gate,
        fields=f"{gate.fields}, minDays: {MIN_DAYS}",
        comment=f"{gate.comment} {notice}",
        warnings=(*gate.warnings, notice),
        max_duration=max(gate.max_duration, MAX_DURATION_FOR_DAYS),
    )


def add_labels(gate: QualityGate, labels: Labels | None) -> QualityGate:
    """Return the quality gate with a declaration of how labels arrive."""
    if labels is None:
        return gate
    fields = f"maturity: {format_with_days(labels.maturity)}"
    comment = "All Paired gates count a prediction once it is as old as `maturity`."
    if labels.default is not None:
        fields += f", default: {to_one_line(json.dumps(labels.default, ensure_ascii=False))}"
        comment += " If it has no label by then, they use `default`."
    return replace(
        gate, fields=f"{gate.fields}, labels: {{{fields}}}", comment=f"{gate.comment} {comment}"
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
        " you add `slices` or `protected` columns, add them here too."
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
        warnings=(*gate.warnings, *warnings),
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
        return get_default_margin(Metric.ACCURACY), _NO_HOLDOUT
    accuracy = 1 - holdout.loss
    origin = f"Both are derived from the hold-out accuracy of {accuracy:.1%}."
    labels, lead = package.profile.columns.get(package.contract.target), None
    if isinstance(labels, CategorySketch) and labels.categories:
        lead = accuracy - max(labels.categories.values()) / labels.count
    margin = choose_accuracy_margin(holdout.loss, lead)
    if lead is not None and lead <= margin:
        origin += " Note: always predicting the most common class is about as accurate."
    return margin, origin


def _choose_error_margin(holdout: HoldoutPerformance | None) -> tuple[float, str]:
    if holdout is None or not holdout.capped_loss:
        return get_default_margin(Metric.MEAN_ABSOLUTE_ERROR), _NO_HOLDOUT
    margin = choose_error_margin(holdout.capped_loss, holdout.variance)
    return margin, f"Both are derived from the hold-out errors, whose mean is {holdout.loss:.4g}."


def _clip(value: float, lowest: float, highest: float) -> float:
    return min(max(value, lowest), highest)


_CLASS_SHARES: Final = QualityGate(
    name="predictions",
    fields='metric: PredictionShift, margin: "1.5"',
    comment="Each class must be predicted at most 1.5 times as often, or as rarely, as by stable.",
)


def build_canary_gate(
    package: ModelPackage, *, has_labels: bool, labels: Labels | None = None
) -> QualityGate:
    """Return a gate with the limits of the built-in guardrails for split traffic.

    Raises:
        SpecError: The objective or the labels require both predictions for each row.
    """
    objective = read_objective(package)
    has_default = labels is not None and labels.default is not None
    if has_default or (has_labels and objective.goal is Goal.SCORE):
        option = Text("{--label-default}" if has_default else "{--objective score}")
        raise SpecError(
            option + " needs the predictions of both versions for each request",
            hint=Text("add {--allow-mirroring} if a repeated request has no side effects"),
            code="MissingArgument",
        )
    inform(
        Text(
            "a candidate serves 10% of the requests while it is judged; with {--allow-mirroring},"
            " it gets only copies and needs far fewer labels"
        )
    )
    if not has_labels:
        return _CLASS_SHARES if package.contract.classes else build_prediction_gate(package)
    if labels is None:
        warn(Text("predictions wait 24 hours for their labels; set this with {--label-maturity}"))
    maturity = labels.maturity if labels else DEFAULT_MATURITY
    known = ModelObjective(goal=objective.goal.value, positive=objective.positive)
    main, *others = (_describe(one, maturity) for one in build_canary_gates(known))
    others += [_CLASS_SHARES] if package.contract.classes[2:] else []  # accuracy hides a rare class
    limit = MAX_DURATION_FOR_RARE_CLASS if objective.goal is Goal.DETECT else main.max_duration
    main = replace(main, companions=tuple(others), max_duration=min(limit + maturity, LONGEST))
    return add_segments(main, read_segments(package))


def _describe(gate: Gate, maturity: timedelta) -> QualityGate:
    fields = (
        f'metric: {gate.metric}, margin: "{gate.margin:g}", tolerance: "{gate.tolerance:g}",'
        f" labels: {{maturity: {format_with_days(maturity)}}}"
    )
    noun, coverage = (
        METRICS[gate.metric].noun,
        " 80% of the predictions need a label by `maturity`.",
    )
    if gate.positive:
        fields += (
            f", positive: {to_one_line(json.dumps(gate.positive, ensure_ascii=False))}, by: []"
        )
        noun, coverage = "missed positives", ""
    return QualityGate(
        name="recall" if gate.positive else "quality",
        fields=fields,
        comment=f"A candidate passes once it is proven to have less than {gate.margin:g} times"
        f" stable's {noun}, and is rolled back above {gate.tolerance:g} times.{coverage}",
    )
