"""Evaluates a model on the hold-out, applies the acceptance rules and writes the results."""

import pickle
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from pydantic import TypeAdapter
from sklearn.base import is_regressor
from sluice_core.api.gate import MAX_SEGMENT_COLUMNS
from sluice_package.contract import PredictionInterval
from sluice_package.history import History as RecipeHistory
from sluice_package.objective import Objective
from sluice_package.portable.output_rule import NO_RULE, OutputRule

from sluice_components.errors import ModelError, SourceError
from sluice_components.evaluate.acceptance import check_rule
from sluice_components.evaluate.baseline import build_column_baseline, build_constant
from sluice_components.evaluate.champion import (
    Challenger,
    ChampionPackage,
    History,
    compare_with_champion,
)
from sluice_components.evaluate.checks import ExaminedModel, run_checks
from sluice_components.evaluate.curves import (
    calibration,
    class_reports,
    count_points,
    roc_curves,
    threshold_curve,
)
from sluice_components.evaluate.holdout_rows import (
    read_holdout,
    read_unlabelled_days,
    require_unseen_rows,
    select_examples,
)
from sluice_components.evaluate.importance import importance_metric, importances
from sluice_components.evaluate.metrics import confusion_table, measure_all
from sluice_components.evaluate.objective_checks import (
    build_objective,
    check_beats_constant,
    check_detection,
    check_harm,
    check_loss,
    check_losses,
    check_outlier,
    check_probabilities,
    excuse_refit,
)
from sluice_components.evaluate.performance import measure_performance
from sluice_components.evaluate.report import html_report, markdown_verdict
from sluice_components.evaluate.segments import assign_segments, define_segments, measure_segments
from sluice_components.evaluate.slices import slice_by
from sluice_components.evaluate.text_memory import remember_texts
from sluice_components.evaluation_report import (
    CheckResult,
    CheckState,
    Evaluation,
    FeatureSelection,
    Refit,
    Search,
    Slice,
    TunedThreshold,
    unpack_report,
)
from sluice_components.holdout_predictions import (
    AnyPredictions,
    RegressionPredictions,
    class_texts,
    find_classes,
)
from sluice_components.model_inputs import (
    LabelledRows,
    read_labelled_rows,
    select_inputs,
    select_truth,
)
from sluice_components.objective import apply_objective
from sluice_components.parameter import unpack
from sluice_components.personal import hide_groups
from sluice_components.prediction_interval import widen
from sluice_components.project.checks import Acceptance, Champion, Checks
from sluice_components.project.metrics import Metric
from sluice_components.project.target import StatedObjective
from sluice_components.registry import Reference, folder_at
from sluice_components.reviewed_rows import drop_reviewed
from sluice_components.row_sample import read_sample
from sluice_components.row_units import RowUnits, localize, read_units
from sluice_components.split_plan import parse_plan
from sluice_components.step_failure import report_permanent_failure

Plain = dict[str, Any]

_MOST_ASKED_AGAIN: Final = 1000
"""The approximate number of training rows that the constant-model check may predict."""


@dataclass(frozen=True, slots=True, kw_only=True)
class EvaluationConfig:
    """The evaluation settings of a project."""

    target: str
    features: tuple[str, ...]
    acceptance: tuple[Acceptance, ...] = ()
    champion: Champion | None = None
    checks: Checks = field(default_factory=Checks)
    numeric: tuple[str, ...] = ()
    """Features that are used as numbers."""
    slices: tuple[str, ...] = ()
    protected: tuple[str, ...] = ()
    time: str | None = None
    """The timestamp column."""
    group: tuple[str, ...] = ()
    """The columns that are equal for dependent rows."""
    seed: int = 0
    interval: PredictionInterval | None = None
    """The prediction interval from training, or None if the model has none."""
    output_rule: OutputRule = NO_RULE
    """Applied to every prediction, as in serving."""
    refit: bool = False
    """Whether the packaged model will be a second fit on all rows."""
    has_reserve: bool = False
    views: tuple[str, ...] = ()
    """The project's feature views, as `identify_view` names them."""
    timezone: str | None = None
    """The zone in which the main source's local times were read."""
    replaced: tuple[str, ...] = ()
    """The columns that hold masks or pseudonyms."""
    chooses_calendar: bool = False
    """Whether the final fit may encode dates differently than the evaluated one."""
    objective: StatedObjective | None = None
    tuned: TunedThreshold | None = None
    """Set if training chose the threshold of `output_rule`."""

    @property
    def baseline_column(self) -> str | None:
        """The column that the model must beat, if there is one."""
        return self.checks.baseline.column if self.checks.baseline else None


def evaluate(
    model: Any,
    train: LabelledRows,
    holdout: LabelledRows,
    config: EvaluationConfig,
    champion: ChampionPackage | None = None,
    unlabelled: pd.DataFrame | None = None,
) -> Evaluation:
    """Evaluate the model on the hold-out. The result is deterministic.

    Args:
        model: The fitted pipeline.
        train: The training rows, which determine the constant baseline.
        holdout: The rows to evaluate on.
        config: The project's evaluation settings.
        champion: The champion's package, or None if there is no champion.
        unlabelled: The rows on days without any label, if there are any.

    Raises:
        SourceError: The hold-out is empty or lacks a column.
        ModelError: The model cannot predict the hold-out.
    """
    frame = holdout.frame
    _require_columns(holdout, config)
    (inputs, examples), model = select_examples(holdout, config.features), remember_texts(model)
    challenger = Challenger(
        model=model,
        frame=frame,
        inputs=inputs,
        truth=_read_truth(frame, config.target, model),
        interval=config.interval,
        rule=config.output_rule,
        dataset=holdout.dataset,
        views=config.views,
        timezone=config.timezone,
        replaced=config.replaced,
        unlabelled=unlabelled,
        history=History(
            train=train.frame,
            target=config.target,
            holdout_digest=holdout.digest,
            has_time=config.time is not None,
            chooses_calendar=config.chooses_calendar,
        ),
    )
    predictions = _predict(challenger)
    learned = _read_truth(drop_reviewed(train.frame), config.target, model)
    objective = build_objective(model, learned, predictions, config.objective)
    predictions = apply_objective(predictions, objective)
    challenger = replace(challenger, objective=objective)
    ruled = [rule.metric.value for rule in config.acceptance]
    ruled += [Metric.CUSTOM_LOSS.value] * bool(objective.custom_loss)
    metrics = _put_first(ruled, measure_all(predictions, ruled))
    constant = build_constant(_read_truth(train.frame, config.target, model), predictions)
    required = constant if config.checks.constant else None
    if config.baseline_column and isinstance(predictions, RegressionPredictions):
        constant = build_column_baseline(frame[config.baseline_column], predictions)
    refit = Refit(
        evaluated_rows=len(train.frame),
        mean_predictions=predictions.means,
        has_reserve=config.has_reserve,
    )
    answered = predictions if examples is None else predictions.at(examples)
    examined = ExaminedModel(
        model=model,
        inputs=inputs,
        learned=_select_some(train, config.features),
        answered=answered,
        said=predictions,
        metrics=metrics,
        constant=constant and replace(constant, objective=objective),
        importances=importances(model, inputs, answered, config.seed, train.frame),
        numeric=config.numeric,
        groups={name: hide_groups(frame, name) for name in config.protected},
    )
    units = read_units(frame, config.time, config.group)
    performance = measure_performance(
        predictions, units.times, _find_new_groups(train, units, config)
    )
    segments = tuple(
        define_segments(
            frame, name, is_input=name in config.features, protected=name in config.protected
        )
        for name in dict.fromkeys((*config.protected, *config.slices))
    )
    if champion and config.champion:
        judged = {one.column: assign_segments(one, frame) for one in segments[:MAX_SEGMENT_COLUMNS]}
        local = localize(units, frame, config.time, config.timezone)
        challenger = replace(challenger, units=replace(local, segments=judged))
    compared = compare_with_champion(champion, config.champion, challenger, config.seed)
    if config.champion and not config.champion.metric:
        compared = check_harm(compared, is_refused=config.checks.objective)
    # A first model with the user's own threshold replaces nothing that works.
    is_exempt = config.output_rule.threshold and not config.tuned and champion is None
    doubt = config.tuned.warning if config.tuned else ""
    findings = (
        CheckResult(name="threshold", state=CheckState.WARNING, reason=doubt) if doubt else None,
        check_beats_constant(
            examined, required, objective, challenger.read_weights(objective.weight)
        ),
        check_outlier(learned, predictions),
        check_probabilities(objective),
        check_loss(predictions),
        check_detection(examined, objective, is_refused=config.checks.detection and not is_exempt),
        check_losses(compared.losses, is_refused=config.checks.objective),
    )
    return Evaluation(
        rows=predictions.rows,
        holdout_digest=holdout.digest,
        training_digest=train.digest,
        metrics=metrics,
        baseline=None if constant is None else constant.measure(metrics),
        **_describe_task(predictions, objective.positive),
        importances=examined.importances,
        importance_metric=importance_metric(predictions),
        slices=tuple(_slice(frame, name, predictions) for name in config.slices),
        protected=tuple(_slice(frame, name, predictions) for name in config.protected),
        acceptance=tuple(check_rule(rule, metrics) for rule in config.acceptance),
        champion=compared.model_copy(update={"losses": ()}),
        checks=(*run_checks(examined, config.checks), *filter(None, findings)),
        objective=objective,
        answers=predictions.answers,
        refit=refit if config.refit else None,
        sample=read_sample(train.frame.attrs),
        output_rule=None if config.output_rule == NO_RULE else config.output_rule,
        performance=performance,
        segments=tuple(measure_segments(one, frame, predictions, performance) for one in segments),
    )


def _find_new_groups(
    train: LabelledRows, units: RowUnits, config: EvaluationConfig
) -> NDArray[np.uint64] | None:
    """Return the groups that training lacks. The others recur, so live rows have them too."""
    known = read_units(train.frame, None, config.group).groups
    if known is None or units.groups is None:
        return None
    return np.where(np.isin(units.groups, known), np.uint64(0), units.groups)


def _read_truth(frame: pd.DataFrame, target: str, model: Any) -> NDArray[Any]:
    """Return the targets as canonical class texts, or as numbers for regression."""
    truth = select_truth(frame, target, model)
    return truth if is_regressor(model) else class_texts(truth)


def _put_first(names: Iterable[str], metrics: Mapping[str, float]) -> dict[str, float]:
    """Reorder the metrics so that the named ones come first."""
    return {name: metrics[name] for name in dict.fromkeys([*names, *metrics]) if name in metrics}


def _select_some(train: LabelledRows, features: tuple[str, ...]) -> pd.DataFrame:
    """Return the inputs of evenly spaced training rows."""
    step = max(1, len(train.frame) // _MOST_ASKED_AGAIN)
    return select_inputs(train.frame.iloc[::step], features)


def _describe_task(predictions: AnyPredictions, positive: str | None) -> dict[str, Any]:
    """Return the results that are specific to classification or regression."""
    if isinstance(predictions, RegressionPredictions):
        said, truth = predictions.predicted, predictions.truth
        return {
            "actual": count_points(said, truth),
            "residuals": count_points(said, truth - said),
            "interval": predictions.interval,
            "widened": predictions.interval and widen(predictions.interval, said, truth),
        }
    return {
        "classes": predictions.classes,
        "per_class": class_reports(predictions),
        "confusion": tuple(tuple(row) for row in confusion_table(predictions).tolist()),
        "roc": roc_curves(predictions),
        "thresholds": threshold_curve(predictions, positive),
        "calibration": calibration(predictions),
    }


@report_permanent_failure()
def evaluate_plain(  # noqa: PLR0913, PLR0917 - the pipeline's arguments
    paths: Mapping[str, str],
    demands: Plain,
    trained_on: str,
    champion: str,
    title: str,
    interval: Plain | None = None,
    search: Plain | None = None,
    selection: Plain | None = None,
    base: str = "",
    tuned: Plain | None = None,
    split: Plain | None = None,
    validate: Callable[[Objective], RecipeHistory | None] | None = None,
) -> Evaluation:
    """Run `evaluate` with plain pipeline arguments, and write its three output files.

    Args:
        paths: The inputs `model`, `train` and `holdout`, and the outputs `evaluation`, `report` and
            `verdict`.
        demands: Fields of `EvaluationConfig`, as plain values.
        trained_on: The digest of the training table, from the model's metadata.
        champion: A `Reference` to the champion's package as text, or empty if there is none.
        title: The heading of the report.
        interval: The prediction interval from training, if one was requested.
        search: The search trials as packed by `tune`, if any.
        selection: The feature selection as packed by `train`, if any.
        base: Where the relative source paths of the champion's feature views start.
        tuned: The automatic threshold as packed by `train`, if any.
        split: The plan of the split. With it, `paths` also has the input `clean`.
        validate: Returns the validation at rolling origins, given the model's objective.
    """
    config = TypeAdapter(EvaluationConfig).validate_python(unpack(demands))
    model = pickle.loads(Path(paths["model"]).read_bytes())  # noqa: S301 - made by `train`
    train = read_labelled_rows(paths["train"])
    grouping = (*config.group, *config.slices, *config.protected)
    reported = (config.target, config.time, config.baseline_column, *grouping)
    holdout = read_holdout(paths["holdout"], reported, len(getattr(model, "classes_", ())))
    require_unseen_rows(train, holdout, trained_on)
    if interval:
        config = replace(config, interval=PredictionInterval.model_validate(interval))
    if threshold := unpack_report(TunedThreshold, tuned):
        config = replace(config, output_rule=threshold.rule or config.output_rule, tuned=threshold)
    chosen = unpack_report(FeatureSelection, selection)
    if chosen:
        config = _drop_features(config, chosen.dropped)
    current = _find_champion(champion, base) if champion else None
    unlabelled = None
    if current and split:
        plan = parse_plan(split)
        unlabelled = read_unlabelled_days(paths["clean"], plan, holdout.frame, config.timezone)
    found = evaluate(model, train, holdout, config, current, unlabelled)
    trials = unpack_report(Search, search)
    found = found.model_copy(update={"search": trials, "selection": chosen})
    if validate and (objective := found.objective):
        history = validate(objective)
        checks = tuple(excuse_refit(one, history, objective) for one in found.checks)
        found = found.model_copy(update={"history": history, "checks": checks})
    Path(paths["evaluation"]).write_text(found.model_dump_json(indent=1), encoding="utf-8")
    Path(paths["report"]).write_text(html_report(found, title), encoding="utf-8")
    Path(paths["verdict"]).write_text(markdown_verdict(found), encoding="utf-8")
    return found


def _drop_features(config: EvaluationConfig, dropped: tuple[str, ...]) -> EvaluationConfig:
    return replace(
        config,
        features=tuple(name for name in config.features if name not in dropped),
        numeric=tuple(name for name in config.numeric if name not in dropped),
    )


def _slice(frame: pd.DataFrame, column: str, predictions: AnyPredictions) -> Slice:
    return slice_by(column, hide_groups(frame, column), predictions)


def _find_champion(champion: str, base: str) -> ChampionPackage:
    reference = Reference.parse(champion)
    return ChampionPackage(
        folder=folder_at(reference.source),
        digest=reference.digest or None,
        model=reference.model,
        base=base,
    )


def _predict(challenger: Challenger) -> AnyPredictions:
    try:
        if challenger.is_regression:
            return challenger.predict(classes=())
        classes = find_classes(challenger.model, challenger.truth, challenger.rule.positive)
        return challenger.predict(classes)
    except ValueError as error:
        raise ModelError(
            f"the model cannot predict the hold-out: {error}",
            hint="if the hold-out has categories that were not seen in training, set"
            " `features.unseen: ignore`, or change `split`",
            code="PredictionFailed",
        ) from error


def _require_columns(holdout: LabelledRows, config: EvaluationConfig) -> None:
    if holdout.frame.empty:
        raise SourceError(
            "the hold-out has no rows", hint="change `split` or `window`", code="NoRows"
        )
    wanted = (*config.features, config.target, *config.slices, *config.protected)
    absent = [name for name in wanted if name not in holdout.columns]
    if absent:
        raise SourceError(
            f"the hold-out has no column {absent[0]!r}",
            hint="add it to `schema` and to the source, or remove it from the project file",
            code="UnknownColumn",
        )
