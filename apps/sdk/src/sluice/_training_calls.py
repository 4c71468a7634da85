"""The functions that run in a helper process."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path

from sluice_package.package import ModelPackage
from sluice_pipelines.git import find_commit
from sluice_pipelines.module_runner import ModuleRunner
from sluice_pipelines.settings import FILE as SETTINGS_FILE

from sluice._run import Run, Verification
from sluice._run_records import add_evaluation, read_run
from sluice._training_draft import draft_request
from sluice._training_request import PROJECT_FILE, TrainingRequest
from sluice.errors import NotFoundError
from sluice.services.idempotency import KEY_TAG
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.model_version import ModelVersion
from sluice.services.installation.registry_access import open_registry
from sluice.services.installation.target import Target
from sluice.services.messages.notices import inform, show_steps, warn
from sluice.services.messages.python_wording import render, render_stored
from sluice.services.training.project_text import (
    PreparedProject,
    prepare_project,
)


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
    draft, changes = draft_request(request, workspace, target)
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
