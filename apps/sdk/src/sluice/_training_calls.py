"""The functions that run in a helper process."""

from collections.abc import Callable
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
from sluice_package.package import ModelPackage
from sluice_pipelines.git import find_commit
from sluice_pipelines.module_runner import ModuleRunner
from sluice_pipelines.settings import FILE as SETTINGS_FILE

from sluice._run import Run, Verification
from sluice._run_records import add_evaluation, read_run
from sluice._training_request import PROJECT_FILE, Table, TrainingRequest
from sluice.errors import NotFoundError
from sluice.services.idempotency import KEY_TAG
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.model_version import ModelVersion
from sluice.services.installation.previous_version import (
    find_previous_classes,
    find_previous_objective,
)
from sluice.services.installation.registry_access import open_registry
from sluice.services.installation.target import Target
from sluice.services.messages.notices import inform, show_steps, warn
from sluice.services.messages.python_wording import render, render_stored
from sluice.services.training.objective import parse_objective
from sluice.services.training.project_text import (
    PreparedProject,
    infer_text,
    parse_draft,
    prepare_project,
    read_draft,
)

_SETTINGS = ("quantile", "capacity", "weight", "loss")
_MIN_RANK_CORRELATION = 0.2
"""Replaces the drafted rule on r2, which a correct quantile forecast can fail."""


def train_here(request: TrainingRequest, workspace: Path, runner: ModuleRunner) -> Run:
    """Train on this machine."""
    return _train_once(request, workspace, Target(), partial(_run_here, request, workspace, runner))


def train_in_cluster(request: TrainingRequest, workspace: Path, target: Target) -> Run:
    """Train in Kubeflow if the installation has it, and otherwise in a Job."""
    train = partial(_run_in_cluster, request, workspace, target)
    return _train_once(request, workspace, target, train)


def _train_once(
    request: TrainingRequest,
    workspace: Path,
    target: Target,
    train: Callable[[PreparedProject], Run],
) -> Run:
    """Train, unless a version already has the idempotency key of the request."""
    draft, changes = _draft_request(request, workspace, target)
    prepared = prepare_project(draft, request.base, changes, request.params)
    if not request.key:
        return train(prepared)
    name = prepared.project.registered_name
    if choose_installation(target).has_registry(workspace):
        with open_registry(target, workspace, None, store=False) as registry:
            query = f"name='{name}' and tag.`{KEY_TAG}` = '{request.key}'"
            known = registry.connect().search_model_versions(query)
        for version in known:
            uri = f"models:/{name}/{version.version}"
            inform(f"an earlier try has already registered {uri}")
            run = read_run(target, workspace, uri)
            return replace(run, project=prepared.text, _base=request.base)
    run = train(prepared)
    with open_registry(target, workspace, None, store=False) as registry:
        registry.connect().set_model_version_tag(name, str(run.model.version), KEY_TAG, request.key)
    return run


def _run_here(
    request: TrainingRequest, workspace: Path, runner: ModuleRunner, prepared: PreparedProject
) -> Run:
    from sluice_pipelines.runner import run_local

    from sluice.services.training.summary import summarize

    with show_steps() as on_progress:
        result = run_local(
            prepared.project,
            base=request.base,
            workspace=workspace,
            on_progress=on_progress,
            runner=runner,
            commit=find_commit(Path.cwd()) if request.base == workspace else "",
            home=request.home,
        )
    summary, rows = summarize(result, prepared.project), result.rows
    warnings = list(summary.data["warnings"])
    if rows.quarantined:
        warnings.append(
            f"{rows.quarantined:,} of {rows.read:,} rows were quarantined and not used:"
            f" {rows.reasons}; see {result.quarantine}"
        )
        warn(warnings[-1])
    model = ModelVersion(
        name=result.model_name,
        version=int(result.version),
        digest=result.digest,
        workspace=workspace,
    )
    run = Run(
        id=result.run_id,
        name=model.name,
        metrics=dict(result.metrics),
        _model=model,
    )
    run = add_evaluation(run, ModelPackage.open(result.built or result.package_path))
    return replace(
        run,
        warnings=tuple(map(render_stored, warnings)),
        notes=(*map(render, prepared.findings), *map(render_stored, (*run.notes, *summary.hints))),
        project=prepared.text,
        report=result.report,
        quarantine=result.quarantine,
        _base=request.base,
    )


def _run_in_cluster(
    request: TrainingRequest, workspace: Path, target: Target, prepared: PreparedProject
) -> Run:
    from sluice.services.training.installation import train_in_installation
    from sluice.services.training.remote import PipelineOptions, RemoteMode

    settings = (Path.cwd() if request.base == workspace else request.base) / SETTINGS_FILE
    options = PipelineOptions(
        file=request.base / PROJECT_FILE,
        project=prepared.project,
        settings=settings if settings.exists() else None,
        target=target,
    )
    result = train_in_installation(options, RemoteMode(workspace=workspace, key=request.key))
    if "model" not in result or options.load_cluster().settings.tracking_uri:
        raise NotFoundError(
            f"run {result['run']} succeeded, but its model is not in the installation's registry",
            hint=f"remove `tracking_uri` from {SETTINGS_FILE}, or train with the command line",
            code="ModelVersionNotFound",
        )
    run = read_run(target, workspace, result["model"])
    return replace(
        run,
        notes=(*map(render, prepared.findings), *map(render_stored, run.notes)),
        project=prepared.text,
        _base=request.base,
    )


def verify(model: str, folder: Path | None, workspace: Path, target: Target) -> Verification:
    """Reproduce a model. Without a folder, use the workspace if it has the model's table."""
    from sluice.services.training.verification import verify_model

    found = verify_model(model, folder, target, workspace, None)
    return Verification(
        summary=found.verdict,
        step=found.data["step"],
        differences=tuple(found.data["differences"]),
        notes=tuple(map(render_stored, found.notes)),
    )


def _draft_request(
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
