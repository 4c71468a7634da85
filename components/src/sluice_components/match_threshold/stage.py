"""Moves an automatic threshold so that the model flags about as many rows as the champion.

A rollout needs a person if the flag rate changes much. This stage reads no labels.
"""

import pickle
import shutil
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
from pydantic import BaseModel, ConfigDict
from sluice_package.errors import PackageError
from sluice_package.layout import ROW_HASHES
from sluice_package.objective import Costs, Goal, read_objective
from sluice_package.package import ModelPackage
from sluice_package.portable.output_rule import OutputRule

from sluice_components.dataset import read_frame
from sluice_components.evaluate.champion import load_champion
from sluice_components.evaluate.champion_views import OwnViews
from sluice_components.evaluation_report import (
    MAX_FLAG_FACTOR,
    FeatureSelection,
    ThresholdChoice,
    TunedThreshold,
    pack_report,
    unpack_report,
)
from sluice_components.match_threshold.flag_rate import (
    Flags,
    Mask,
    compare_flags,
    is_within_reach,
    select_threshold,
)
from sluice_components.model_inputs import EXAMPLE_ROWS, class_text, read_some_rows, select_inputs
from sluice_components.parameter import unpack
from sluice_components.project.config import AUTO, Target
from sluice_components.registry import Reference, folder_at
from sluice_components.reviewed_rows import drop_reviewed
from sluice_components.row_hashes import find_seen_rows
from sluice_components.step_failure import report_permanent_failure

Plain = dict[str, Any]


class MatchPlan(BaseModel):
    """The settings of a project that decide whether and how the champion can be matched."""

    model_config = ConfigDict(frozen=True)

    target: Target
    features: tuple[str, ...]
    goal: Goal = Goal.DETECT
    costs: Costs | None = None
    time: str | None = None
    views: tuple[str, ...] = ()
    """The project's feature views, as `identify_view` names them."""
    replaced: tuple[str, ...] = ()
    """The columns that hold masks or pseudonyms."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Fit:
    """A new model with its own threshold."""

    paths: Mapping[str, str]
    features: Sequence[str]
    tuned: TunedThreshold
    rule: OutputRule
    choice: ThresholdChoice

    def keep_own(self, reason: str) -> ThresholdChoice:
        note = f"The threshold was chosen by cross-validation alone, because {reason}."
        return self.choice.model_copy(update={"note": note})


@report_permanent_failure()
def match_threshold_plain(
    paths: Mapping[str, str], plan: Plain, champion: str, facts: Plain
) -> Plain:
    """Copy the model, and return its metadata with the final threshold.

    Args:
        paths: The inputs `fitted`, `train` and optionally `holdout`, and the output `model`.
        plan: The fields of a `MatchPlan`.
        champion: A `Reference` to the champion's package as text, or empty if there is none.
        facts: The metadata of `fitted`.
    """
    Path(paths["model"]).parent.mkdir(parents=True, exist_ok=True)
    shutil.copyfile(paths["fitted"], paths["model"])
    tuned = unpack_report(TunedThreshold, facts.get("threshold"))
    if tuned is None or tuned.rule is None or (own := tuned.rule.threshold) is None:
        return facts
    wanted = MatchPlan.model_validate(unpack(plan))
    selection = unpack_report(FeatureSelection, facts.get("selection"))
    fit = _Fit(
        paths=paths,
        features=[one for one in wanted.features if not selection or one not in selection.dropped],
        tuned=tuned,
        rule=tuned.rule,
        choice=ThresholdChoice(rows=facts["training_digest"], own=own, threshold=own),
    )
    if not champion:
        return _apply(facts, tuned, fit.keep_own("there is no champion yet"))
    return _apply(facts, tuned, _choose(fit, wanted, Reference.parse(champion)))


def restore_threshold(facts: Plain, recorded: ModelPackage) -> Plain:
    """Return a model's metadata with the threshold that a package records for the same fit."""
    tuned = unpack_report(TunedThreshold, facts.get("threshold"))
    if tuned is None or tuned.rule is None:
        return facts
    choice = _find_same_fit(recorded, facts["training_digest"], tuned.rule)
    return facts if choice is None else _apply(facts, tuned, choice)


def _find_same_fit(package: ModelPackage, rows: str, rule: OutputRule) -> ThresholdChoice | None:
    choices = map(ThresholdChoice.model_validate, package.metrics.get("threshold_choices", ()))
    return next((one for one in choices if (one.rows, one.own) == (rows, rule.threshold)), None)


def _apply(facts: Plain, tuned: TunedThreshold, choice: ThresholdChoice) -> Plain:
    rule = tuned.rule and replace(tuned.rule, threshold=choice.threshold)
    final = TunedThreshold(rule=rule, warning=tuned.warning, choice=choice)
    return facts | {"threshold": pack_report(final)}


def _choose(fit: _Fit, plan: MatchPlan, reference: Reference) -> ThresholdChoice:
    folder = folder_at(reference.source)
    try:
        package = ModelPackage.open(folder, expect_digest=reference.digest or None)
        if difference := _find_difference(package, plan, fit.rule):
            return fit.keep_own(difference)
        # Otherwise, each training on unchanged data would register another threshold.
        if same := _find_same_fit(package, fit.choice.rows, fit.rule):
            note = "The threshold is unchanged, because the champion is the same model."
            return same.model_copy(update={"note": note})
        return _match(fit, package, plan)
    except PackageError:
        return fit.keep_own("the champion's package is unusable")
    except (ValueError, TypeError, AttributeError, ImportError):  # these may quote personal values
        return fit.keep_own("the two models cannot predict the same rows")


def _find_difference(champion: ModelPackage, plan: MatchPlan, rule: OutputRule) -> str:
    """Return why the champion's flag rate is no guide for this model, or an empty string."""
    target = champion.lineage.get("parameters", {}).get("values", {}).get("target", {})
    if champion.is_imported or target.get("threshold") != AUTO or not champion.contract.threshold:
        return "the champion has no automatic threshold"
    if (target.get("column"), target.get("above")) != (plan.target.column, plan.target.above):
        return "the champion has another target"
    known = read_objective(champion)
    if (known.goal, known.positive, known.costs) != (plan.goal, rule.positive, plan.costs):
        return "the champion has another goal, positive class or costs"
    return ""


def _match(fit: _Fit, package: ModelPackage, plan: MatchPlan) -> ThresholdChoice:
    rows, is_seen = _read_rows(fit.paths, plan.time)
    champion = load_champion(package.folder, package.digest)
    usable = set(rows.columns) - set(plan.replaced)
    if OwnViews.select(package.views, plan.views, "") or not usable >= set(champion.features):
        return fit.keep_own("the champion needs features that the training data lacks")
    model = pickle.loads(Path(fit.paths["fitted"]).read_bytes())  # noqa: S301 - made by `train`
    ratios = compare_flags(
        Flags(is_flagged=_flag(model, rows, fit.features, fit.rule), is_seen=is_seen),
        Flags(
            is_flagged=_flag(champion.model, rows, champion.features, champion.rule),
            is_seen=find_seen_rows(package, [rows])
            if ROW_HASHES in package.manifest.files
            else None,
        ),
        fit.tuned.bias,
        is_chronological=plan.time is not None,
    )
    if ratios is None or not fit.tuned.alternatives:
        return fit.keep_own("too few rows are flagged for a comparison with the champion")
    ratio = float(np.mean(ratios))
    if not is_within_reach(ratios):
        return fit.keep_own(
            f"it flags {1 / ratio:.2f} times as many rows as the champion, and training corrects "
            f"at most a factor of {MAX_FLAG_FACTOR}"
        )
    threshold, factor = select_threshold(fit.tuned, ratios)
    flags = f"flags an estimated {factor / ratio:.2f} times as many rows as the champion"
    note = (
        f"The threshold from cross-validation was kept. The model {flags}."
        if threshold == fit.choice.own
        else f"The threshold was moved from {fit.choice.own:g} to {threshold:g}, so that the model "
        f"{flags} instead of {1 / ratio:.2f} times."
    )
    return fit.choice.model_copy(update={"threshold": threshold, "note": note})


def _read_rows(paths: Mapping[str, str], time: str | None) -> tuple[pd.DataFrame, Mask]:
    """Return the rows to compare on, oldest first, and which of them the new model has seen."""
    parts = [drop_reviewed(read_frame(paths["train"]))]  # reviewed rows are a biased sample
    if "holdout" in paths:
        parts.append(read_some_rows(paths["holdout"], EXAMPLE_ROWS))
    rows = pd.concat(parts, ignore_index=True)
    if time is not None:
        rows = rows.sort_values(time, kind="stable", na_position="first")
    return rows, np.asarray(rows.index < len(parts[0]))


def _flag(model: Any, rows: pd.DataFrame, features: Sequence[str], rule: OutputRule) -> Mask:
    classes = [class_text(name) for name in model.classes_]
    chosen = rule.apply_threshold(model.predict_proba(select_inputs(rows, features)), classes)
    return np.asarray(chosen == classes.index(str(rule.positive)))
