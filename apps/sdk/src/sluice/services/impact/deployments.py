"""Traces a change to deployments through their models, followed aliases and retraining."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from sluice_base.text import Text

from sluice.services.impact.change import Use
from sluice.services.impact.inventory import Deployment, Inventory, ProjectFile


@dataclass(frozen=True, slots=True, kw_only=True)
class DeploymentImpact:
    """A deployment that is or may be affected."""

    name: str
    reasons: list[str]
    retrains: bool | None
    """Whether the change starts a training run, or None if that is unknown."""
    retraining: str
    """A description of whether retraining starts, and why."""


def trace_deployments(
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
