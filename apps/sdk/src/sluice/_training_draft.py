"""Applies the arguments `objective`, `costs` and `threshold` of `train` to a project."""

from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from sluice_components.draft.project import Draft
from sluice_components.project.target import StatedObjective
from sluice_package.objective import (
    Goal,
    infer_quantile,
)

from sluice._training_request import Table, TrainingRequest
from sluice.services.installation.previous_version import (
    find_previous_classes,
    find_previous_objective,
)
from sluice.services.installation.target import Target
from sluice.services.training.objective import parse_objective
from sluice.services.training.project_text import infer_text, parse_draft, read_draft

_SETTINGS = ("quantile", "capacity", "weight", "loss")
_MIN_RANK_CORRELATION = 0.2
"""Replaces the drafted rule on r2, which a correct quantile forecast can fail."""


def draft_request(
    request: TrainingRequest, workspace: Path, target: Target
) -> tuple[Draft, dict[str, Any]]:
    """Return the text of the project, and the top-level keys to replace in it."""
    data, changes = request.data, dict(request.config)
    stated = parse_objective(
        request.objective, request.costs, capacity=request.capacity, weight=request.weight
    )
    is_table = isinstance(data, Table)
    draft = (
        _infer(data, request, workspace, target) if isinstance(data, Table) else read_draft(data)
    )
    if draft.words:
        changes["estimator"] = draft.add_words(changes["estimator"])
    sections = {**parse_draft(draft).values, **changes}
    if request.threshold is not None and isinstance(sections.get("target"), dict):
        changes["target"] = sections["target"] | {"threshold": request.threshold}
    own = sections.get("objective")
    if stated is not None:
        kept = own if isinstance(own, dict) and not is_table else {}
        goal = request.objective or kept.get("goal", stated.goal.value)
        costs = request.costs or kept.get("costs")
        changes["objective"] = {"goal": goal} | ({"costs": dict(costs)} if costs else {})
        settings = {name: getattr(stated, name) or kept.get(name) for name in _SETTINGS}
        changes["objective"] |= {name: value for name, value in settings.items() if value}
    elif is_table and "objective" not in changes:
        # The drafted goal may not fit a changed target, so the evaluation infers it again.
        is_outdated = changes.keys() & {"target", "schema"}
        changes["objective"] = None if is_outdated else sections["objective"] | {"inferred": True}
    if request.loss is not None:
        settled = _to_dict(changes.get("objective") or own)
        changes["objective"] = {k: v for k, v in settled.items() if k != "inferred"}
        changes["objective"]["loss"] = request.loss
        if is_table:  # the check against a constant uses the loss instead
            changes.setdefault("acceptance", None)
    if is_table and "acceptance" not in changes and _has_quantile(sections, request):
        changes["acceptance"] = [{"metric": "rank_correlation", "minimum": _MIN_RANK_CORRELATION}]
    # The evaluation's notes name the objective that was finally used.
    drafted = draft.objective and draft.objective.describe()
    return replace(draft, findings=tuple(o for o in draft.findings if o != drafted)), changes


def _has_quantile(sections: dict[str, Any], request: TrainingRequest) -> bool:
    estimator, objective = (_to_dict(sections.get(key)) for key in ("estimator", "objective"))
    parameters = {**_to_dict(estimator.get("parameters")), **request.params}
    return bool(
        objective.get("quantile") or infer_quantile(str(estimator.get("class")), parameters)
    )


def _to_dict(section: Any) -> dict[str, Any]:
    return section if isinstance(section, dict) else {}


def _infer(table: Table, request: TrainingRequest, workspace: Path, target: Target) -> Draft:
    """Draft a project with the previous version's classes, and with its goal in a close case."""
    infer = partial(
        infer_text,
        table.name,
        table.path,
        request.base,
        table.target,
        is_frame=table.is_frame,
        own=request.own,
    )
    has_target = "target" in request.config
    section = _to_dict(request.config.get("objective"))
    stated = (
        None
        if has_target
        else parse_objective(
            section.get("goal", request.objective),
            section.get("costs", request.costs),
            capacity=request.capacity,
        )
    )
    draft = infer(objective=stated)
    classes = find_previous_classes(target, workspace, table.name) if draft.other_classes else ()
    positive = _to_dict(request.config.get("target")).get("positive")
    if draft.other_classes and positive in (0, 1, "0", "1"):
        classes = ("0", "1")
    if classes and {*classes} == draft.other_classes:
        infer = partial(infer, previous_classes=classes)
        draft = infer(objective=stated)
    if has_target or stated or not (draft.objective and draft.objective.is_borderline):
        return draft
    previous = find_previous_objective(target, workspace, table.name)
    others = {Goal.DETECT, Goal.CLASSIFY} - {draft.objective.section.goal}
    if previous is None or previous.goal not in others:
        return draft
    draft = infer(objective=StatedObjective(goal=previous.goal))
    note = f"kept the objective {previous.goal} of the previous version; `objective` changes it"
    return replace(draft, findings=(*draft.findings, note))
