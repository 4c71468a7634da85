"""Fits the evaluated estimator again, on the training rows, the hold-out and the gap between them.

Features and parameters are those of the evaluated fit. An automatic threshold is chosen again,
because the probabilities of the final fit differ. The evaluation can choose a window and the
calendar features.
"""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import pandas as pd

from sluice_components.dataset import Dataset, read_frame, write_frame
from sluice_components.evaluation_report import (
    Evaluation,
    FeatureSelection,
    TunedThreshold,
    unpack_report,
)
from sluice_components.model_file import dump_model
from sluice_components.own_steps.stage import run_step
from sluice_components.parameter import unpack
from sluice_components.project.config import as_parameter
from sluice_components.project.engine import EngineSettings
from sluice_components.project.estimator import Estimator
from sluice_components.project.features import Features
from sluice_components.reviewed_rows import REVIEWED_BY
from sluice_components.split.reserve import drop_reserved, locate_reserve
from sluice_components.split.sample import draw_sample
from sluice_components.split.stage import select_labelled
from sluice_components.split.target import derive_target
from sluice_components.split_plan import SplitPlan, parse_plan, select_window
from sluice_components.step_failure import report_permanent_failure
from sluice_components.train.recent_rows import select_recent
from sluice_components.train.stage import find_threshold, train

Plain = dict[str, Any]


@report_permanent_failure()
def refit_plain(paths: Mapping[str, str], split: Plain, plan: Plain, evaluated: Plain) -> Plain:
    """Write the final model and the rows on which it was fitted.

    Args:
        paths: The inputs `clean`, `train` and optionally `evaluation`, and the outputs `model`
            and `rows`, which also has the rows outside a chosen window.
        split: The plan of the step `split`.
        plan: The plan of the step `train`, and under `steps` the own steps that follow the split.
        evaluated: The metadata of the evaluated model.

    Returns:
        The metadata of the final model.

    Raises:
        TrainingError: The fit failed.
    """
    plan, parts = unpack(plan), parse_plan(split)
    rows = _select_rows(paths["clean"], parts)
    for step in plan.get("steps", ()):
        rows = run_step(rows, *step)
    rows = _add_reviewed(rows, paths["train"])
    digest = write_frame(rows, paths["rows"]).digest
    features = Features.model_validate(plan["features"])
    if selection := unpack_report(FeatureSelection, evaluated.get("selection")):
        features = features.without(selection.dropped)
    file = paths.get("evaluation")
    if history := file and Evaluation.model_validate_json(Path(file).read_bytes()).history:
        features = features.model_copy(update={"calendar": history.choice.calendar})
        days, time = history.choice.window_days, str(parts.time)
        rows = select_recent(rows, days, time=time, classes=parts.class_column, features=features)
    chosen = {"estimator": evaluated["estimator"]} if "estimator" in evaluated else {}
    fitted = train(
        rows,
        features=features,
        target=plan["target"],
        estimator=Estimator.model_validate((plan | chosen)["estimator"]),
        seed=int(plan["seed"]),
        task=plan.get("task"),
    )
    Path(paths["model"]).parent.mkdir(parents=True, exist_ok=True)
    Path(paths["model"]).write_bytes(dump_model(fitted.model))
    if (tuned := unpack_report(TunedThreshold, evaluated.get("threshold"))) and tuned.rule:
        plan = plan | {"threshold": plan["threshold"] | {"positive": tuned.rule.positive}}
    threshold = find_threshold(fitted, rows, plan | chosen | {"features": as_parameter(features)})
    return fitted.facts() | chosen | threshold | {"training_digest": digest}


def _select_rows(clean: str, plan: SplitPlan) -> pd.DataFrame:
    """Return the unreserved labelled rows, or a sample of a table of parts if they do not fit."""
    dataset = Dataset.open(clean)
    plan, _ = locate_reserve(dataset, plan)
    if dataset.engine is None:
        return select_labelled(read_frame(clean), plan)

    def read() -> Iterator[pd.DataFrame]:
        return (
            derive_target(drop_reserved(select_window(one, plan), plan), plan.target)
            for one in dataset.iter_frames()
        )

    return draw_sample(read, plan, EngineSettings.model_validate(dataset.engine))


def _add_reviewed(labelled: pd.DataFrame, train: str) -> pd.DataFrame:
    """Append the reviewed rows of the training table, which the source does not have."""
    if REVIEWED_BY not in Dataset.open(train).schema.names:
        return labelled.reset_index(drop=True)
    training = read_frame(train)
    rows = pd.concat([labelled, training[training[REVIEWED_BY].notna()]], ignore_index=True)
    rows.attrs = {**training.attrs, **labelled.attrs}
    return rows
