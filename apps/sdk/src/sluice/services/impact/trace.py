"""Traces one change through projects, models and deployments."""

from collections.abc import Iterator, Mapping
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from sluice_base.masking import hide_passwords
from sluice_base.text import Phrase, Text, join_texts
from sluice_components.errors import ProjectError
from sluice_components.project.load import load_project
from sluice_components.project.yaml_document import read_document

from sluice.errors import InvalidInputError
from sluice.services.impact.change import Change, Use
from sluice.services.impact.change_kind import ChangeKind
from sluice.services.impact.code import PackageChange, StepChange
from sluice.services.impact.column import ColumnChange
from sluice.services.impact.file import FileChange
from sluice.services.impact.inventory import (
    Deployment,
    Inventory,
    ProjectFile,
    Scope,
    take_inventory,
)


def check_draft(kind: ChangeKind, to: object) -> None:
    """Raise `InvalidInputError` if there is an edited copy of something other than a file."""
    if to is not None and kind is not ChangeKind.FILE:
        example = Phrase(
            cli="in: sluice impact file sluice.yaml",
            python='in impact("file", "sluice.yaml", to=...)',
        )
        raise InvalidInputError(
            Text("{--to} applies only to a project file, as {}", example),
            code="ConflictingArguments",
        )


def trace_impact(scope: Scope, kind: ChangeKind, name: str, to: Path | None) -> dict[str, Any]:
    """Return what the change affects and what could not be inspected, as JSON-compatible values.

    Raises:
        ProjectError: The name is unknown, or `to` is given and `name` is not a project file.
    """
    is_project = kind is ChangeKind.FILE and _is_project_file(Path(name))
    if to is not None and not is_project:
        raise ProjectError(
            Text(
                "{}: no such project file; {--to} compares an existing project file with an edited"
                " copy",
                name,
            ),
            code="ProjectFileNotFound",
        )
    draft = load_project(to) if to else None
    inventory = take_inventory(scope, [Path(name)] if is_project else [])
    changes: dict[ChangeKind, Change] = {
        ChangeKind.FILE: FileChange(address=name, inventory=inventory, draft=draft),
        ChangeKind.COLUMN: ColumnChange(name=name, inventory=inventory),
        ChangeKind.STEP: StepChange(name=name),
        ChangeKind.PACKAGE: PackageChange(typed=name),
    }
    impact = {"kind": kind, "name": hide_passwords(name), **trace_change(changes[kind], inventory)}
    if not impact["projects"] and not impact["models"]:
        lines = [f"{name}: {changes[kind].explain_absence()}", *format_coverage(impact)]
        raise ProjectError(join_texts("\n", lines), code="UnknownName")
    return impact


def format_coverage(impact: Mapping[str, Any]) -> list[str]:
    """Return one line for what was inspected, and one for each item that was not."""
    counts = ", ".join(f"{what} {count:,}" for what, count in impact["lookedAt"].items())
    return [f"inspected: {counts}", *("not inspected: " + gap for gap in impact["notLookedAt"])]


def _is_project_file(file: Path) -> bool:
    """Return whether a file is meant as a project. A shared view has `key`, but no `target`."""
    if file.suffix not in {".yaml", ".yml"} or not file.is_file():
        return False
    try:
        keys = read_document(file).values.keys()
    except ProjectError:
        return True  # loading it reports the cause
    return "key" not in keys or "target" in keys


def trace_change(change: Change, inventory: Inventory) -> dict[str, Any]:
    """Return everything that the change affects, as JSON-compatible values."""
    projects = {one.file: use for one in inventory.projects if (use := change.trace_project(one))}
    models = {
        uri: use
        for uri, model in inventory.models.items()
        if model.project and (use := change.trace_model(model, model.project))
    }
    return {
        "projects": [{"file": str(file), **asdict(use)} for file, use in projects.items()],
        "models": [
            {"uri": uri, "aliases": inventory.models[uri].aliases, "role": use.role, "why": use.why}
            for uri, use in models.items()
        ],
        "deployments": [asdict(one) for one in _trace_deployments(inventory, projects, models)],
        "lookedAt": {
            "projects": len(inventory.projects),
            "models": sum(not model.problem for model in inventory.models.values()),
            "deployments": len(inventory.deployments),
        },
        "notLookedAt": [hide_passwords(gap) for gap in dict.fromkeys(inventory.gaps)],
    }


@dataclass(frozen=True, slots=True, kw_only=True)
class DeploymentImpact:
    """A deployment that is or may be affected."""

    name: str
    reasons: list[str]
    retrains: bool | None
    """Whether the change starts a training run, or None if that is unknown."""
    retraining: str
    """A description of whether retraining starts, and why."""


def _trace_deployments(
    inventory: Inventory, projects: Mapping[Path, Use], models: Mapping[str, Use]
) -> Iterator[DeploymentImpact]:
    """Yield the deployments that use an affected project or model, or an unknown model."""
    touched = [p for p in inventory.projects if p.file in projects and projects[p.file].triggers]
    for deployment in inventory.deployments:
        name, reasons = deployment.metadata.name, []
        for role, model in inventory.served[name].items():
            if model.uri in models:
                reasons.append(f"{role} is {model.uri} ({models[model.uri].role})")
            elif model.problem:
                reasons.append(f"{role} is {model.uri} (unknown: it could not be inspected)")
        reasons += [link for one in touched for link in _list_links(deployment, one)]
        if reasons:
            own = [projects.get(p.file) for p in inventory.projects if _retrains(deployment, p)]
            retrains, why = _predict_retraining(deployment, own)
            yield DeploymentImpact(name=name, reasons=reasons, retrains=retrains, retraining=why)


def _list_links(deployment: Deployment, found: ProjectFile) -> Iterator[str]:
    """Describe each way in which a project's next model reaches the deployment."""
    project, model = found.project, deployment.spec.model
    if model.uri == f"models:/{project.registered_name}@{project.registration.alias}":
        result = (
            "model.digest pins the model, so no rollout starts"
            if model.digest
            else "that starts a rollout"
        )
        yield f"follows {model.uri}, which moves when {found.file} is next trained; {result}"
    elif _retrains(deployment, found):
        yield f"is retrained from {found.file}"
    manifest = found.cluster.manifest if found.cluster else {}
    if manifest.get("metadata", {}).get("name") == deployment.metadata.name:
        yield f"the deploy step of {found.file} applies it"


def _retrains(deployment: Deployment, found: ProjectFile) -> bool:
    """Return whether a deployment retrains from a project.

    A CronJob has its own copy of the project, so it is matched by the registered model name.
    """
    retraining = deployment.spec.retraining
    if retraining is None:
        return False
    if retraining.project:
        return Path(retraining.project).resolve() == found.file.resolve()
    return deployment.spec.model.uri.startswith(f"models:/{found.project.registered_name}@")


def _predict_retraining(deployment: Deployment, uses: list[Use | None]) -> tuple[bool | None, str]:
    retraining = deployment.spec.retraining
    if retraining is None:
        return False, "does not start: there is no spec.retraining"
    if retraining.suspend:
        return False, "does not start: it is suspended"
    if not uses:
        return None, Text("unknown: its project file was not read; specify it with {--file}")
    causes = sorted({trigger for use in uses if use for trigger in use.triggers})
    if not causes:
        return False, "does not start: its project does not depend on the change"
    if fired := [cause for cause in causes if cause in retraining.triggers]:
        job = (
            f", once the change reaches CronJob {retraining.cron_job}"
            if retraining.cron_job
            else ""
        )
        return True, f"is triggered by {', '.join(fired)} as soon as its limits allow{job}"
    lacking = " and ".join(causes)
    return False, f"does not start: its triggers lack {lacking}; any later run includes the change"
