"""The sections of a project as the arguments of pipeline tasks."""

import json
from dataclasses import asdict
from typing import Any, NamedTuple

from sluice_components.own_steps.plan import plan_step
from sluice_components.parameter import pack, unpack
from sluice_components.project.config import Project, as_parameter
from sluice_components.project.estimator import Tune
from sluice_components.project.metrics import Metric, RegressionMetric, ServingMetric
from sluice_components.project.split import TemporalSplit
from sluice_components.project.target import AUTO, Task
from sluice_components.tune.default_space import build_default_space
from sluice_features.definition import identify_view
from sluice_package.objective import Goal, infer_quantile
from sluice_package.portable.output_rule import OutputRule


class TaskArguments(NamedTuple):
    """The sections of a project as Kubeflow parameters, by the task that takes them."""

    ingest: dict[str, Any]
    validate: dict[str, Any]
    plan: dict[str, Any]
    train: dict[str, Any]
    search: dict[str, Any]
    """Empty without a search."""
    demands: dict[str, Any]
    project: dict[str, Any]
    refit: dict[str, Any]
    recipe: dict[str, Any]
    """The project without the own code and the serving test, which `evaluate` does not use."""

    def format_history(self) -> dict[str, Any]:
        """Return the arguments with which `evaluate` also validates at rolling origins.

        The step reads the features from the project, because both lists may not fit its argument.
        """
        demands = {
            k: v for k, v in unpack(self.demands).items() if k not in {"features", "numeric"}
        }
        texts = {"split": json.dumps(self.plan), "project": json.dumps(self.recipe)}
        return {"demands": pack(demands), **texts}


def build_arguments(project: Project) -> TaskArguments:
    """Return the arguments of each task."""
    whole = _describe_recipe(project)
    target = project.target.name
    # Only `split` receives the sample size, so that a change does not read the sources again.
    limits = dict(whole.get("engine", {}))
    sample = {"sample": limits.pop("sample")} if "sample" in limits else {}
    engine = [{"engine": limits}] if "engine" in whole else []
    train = (
        _select_sections(whole, "features", "estimator", "seed")
        | {"target": target}
        | ({"task": project.task.value} if project.estimator.function else {})
        | _ask_for_intervals(project)
        | _ask_for_threshold(project)
        | _ask_for_detected_class(project)
        | (_name_owner(project) if project.features.select else {})
    )
    steps = [[*plan_step(project, step)] for step in project.steps if step.after == "split"]
    return TaskArguments(
        ingest={
            "source": pack(whole["source"]),
            "joins": pack([*whole["joins"], *_list_views(whole), *engine]),
            "schema": pack([one for one in whole["schema"] if one["name"] not in project.computed]),
        },
        validate={
            "schema": pack([*whole["schema"], *_list_table_rules(project)]),
            "max_quarantined": project.max_quarantined,
        },
        plan=pack(
            _select_sections(whole, "split", "time", "window", "seed")
            | {"target": whole["target"] | {"task": project.task.value}}
            | sample
            | _plan_reserve(project)
        ),
        train=pack(train),
        refit=pack(train | ({"steps": steps} if steps else {})),
        search=pack(_ask_for_search(project)),
        demands=pack(
            {"acceptance": whole["acceptance"]}
            | _select_sections(whole, "champion", "checks", "slices", "protected", "seed")
            | {
                "target": target,
                "features": list(project.features.names),
                "numeric": list(project.features.numeric),
            }
            | _select_sections(whole, "time", "refit", "objective")
            | _format_output_rule(project.output_rule)
            | ({"chooses_calendar": True} if project.features.calendar == AUTO else {})
            | ({"has_reserve": True} if project.reserve else {})
            | ({"group": list(project.group)} if project.group else {})
            | _name_views(project)
            | _name_replaced(project)
            | _select_sections(whole["source"], "timezone")
        ),
        project=pack(as_parameter(project)),
        recipe=pack(whole),
    )


def _describe_recipe(project: Project) -> dict[str, Any]:
    """Return the sections without own checks, comments in code, and the serving test."""
    whole = as_parameter(project)
    whole.get("checks", {}).pop("own", None)
    whole.pop("steps", None)
    whole.pop("serving_test", None)
    whole["acceptance"] = _list_rules(project, on_serving=False)
    if steps := [one for one in project.steps if one.after != "evaluate"]:
        whole["steps"] = [as_parameter(one) | {"files": one.normalize_files()} for one in steps]
    if function := project.estimator.function:
        whole["estimator"]["function"] = as_parameter(function.prune())
    return whole


def _plan_reserve(project: Project) -> dict[str, Any]:
    if project.reserve is None:
        return {}
    reserve = project.reserve.model_copy(update={"by": project.reserve_key or None})
    return {"reserve": as_parameter(reserve), "has_reserve_id": project.has_reserve_id}


def _list_views(whole: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the `ViewJoin` to append to the joins. A project without views compiles unchanged."""
    return [_select_sections(whole, "views", "time")] if "views" in whole else []


def _list_rules(project: Project, *, on_serving: bool) -> list[dict[str, Any]]:
    rules = (r for r in project.acceptance if isinstance(r.metric, ServingMetric) == on_serving)
    return [as_parameter(rule) for rule in rules]


def complete_search(project: Project) -> Tune | None:
    """Return the `tune` section, with the default search space if it names no estimators."""
    if project.tune is None or project.tune.estimators:
        return project.tune
    space = build_default_space(project.task, project.estimator)
    return project.tune.model_copy(update={"estimators": space})


def _ask_for_search(project: Project) -> dict[str, Any]:
    """Return the `tune` section with an explicit metric, and the columns used for splitting."""
    tune = complete_search(project)
    if tune is None:
        return {}
    usual = RegressionMetric.R2 if project.task is Task.REGRESSION else Metric.ROC_AUC
    if infer_quantile(project.estimator.class_, project.estimator.parameters):
        usual = RegressionMetric.PINBALL_LOSS
    custom: dict[str, Any] = {}
    if project.objective and project.objective.loss:
        usual = Metric.CUSTOM_LOSS
        loss = {"expression": project.objective.loss, "positive": project.output_rule.positive}
        custom = {"loss": loss, "is_numeric": project.task is Task.REGRESSION}
    tune = tune.model_copy(update={"metric": tune.metric or usual})
    search = {"tune": as_parameter(tune)} | _format_output_rule(project.output_rule)
    return search | custom | _describe_folds(project)


def _ask_for_threshold(project: Project) -> dict[str, Any]:
    """Return the fields of a `ThresholdPlan`, if training chooses the threshold."""
    if project.target.threshold != AUTO:
        return {}
    stated = as_parameter(project.target) | as_parameter(project).get("objective", {})
    wanted = _select_sections(stated, "positive", "goal", "costs")
    return {"threshold": wanted | _describe_folds(project)}


def _ask_for_detected_class(project: Project) -> dict[str, Any]:
    detects = project.objective and project.objective.goal is Goal.DETECT
    return {"detects": True} if detects and project.target.positive is None else {}


def _describe_folds(project: Project) -> dict[str, Any]:
    """Return the time or group columns that cross-validation must respect."""
    if not isinstance(project.split, TemporalSplit):
        return _name_owner(project)
    return {"time": project.time, "gap": project.split.gap.total_seconds()}


def _format_output_rule(rule: OutputRule) -> dict[str, Any]:
    """Return the rule as part of a parameter, or nothing for the default rule."""
    stated = {key: value for key, value in asdict(rule).items() if value is not None}
    return {"output_rule": stated} if stated else {}


def _ask_for_intervals(project: Project) -> dict[str, Any]:
    """Return the interval coverage and the columns used to hold out calibration rows."""
    if project.interval is None:
        return {}
    is_temporal = isinstance(project.split, TemporalSplit)
    time = {"time": project.time} if is_temporal else {}
    return {"interval": project.interval} | time | _name_owner(project)


def _name_views(project: Project) -> dict[str, Any]:
    """Return the views whose features a champion can take from the hold-out, if there are any."""
    views = [identify_view(spec, project.time) for spec in project.view_specs]
    return {"views": views} if views else {}


def _name_replaced(project: Project) -> dict[str, Any]:
    names = [*project.mask, *project.pseudonymize]
    return {"replaced": names} if names else {}


def _name_owner(project: Project) -> dict[str, Any]:
    return {"by": list(project.owner)} if project.owner else {}


def _list_table_rules(project: Project) -> list[dict[str, Any]]:
    """Return the rules to append to the columns. A project without any compiles unchanged."""
    rules = project.table_rules
    return [] if rules is None else [as_parameter(rules)]


def has_freshness_rule(project: Project) -> bool:
    """Return whether the project has a freshness rule, so that valid data can expire."""
    return project.quality is not None and project.quality.freshness is not None


def _select_sections(whole: dict[str, Any], *keys: str) -> dict[str, Any]:
    return {key: whole[key] for key in keys if key in whole}


def list_serving_demands(project: Project) -> dict[str, Any]:
    """Return the settings and rules of the serving test, or nothing if the project has none."""
    demands = _select_sections(as_parameter(project), "serving_test")
    if rules := _list_rules(project, on_serving=True):
        demands["acceptance"] = rules
    return demands
