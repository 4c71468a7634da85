"""Writes the first ModelDeployment of a registered model or of a user's own server."""

from functools import partial
from pathlib import Path
from typing import Any

from sluice_base.text import Text
from sluice_core.errors import SpecError

from sluice.services.defaults import PROJECT_FILE
from sluice.services.installation.target import Target
from sluice.services.own_server.options import Server
from sluice.services.policy.deployment_file import write_deployment


def write_new_file(
    target: Target,
    name: str,
    file: Path | None,
    workspace: Path,
    server: Server | None,
    *,
    retrain: bool = False,
    project: Path | None = None,
    **policy: Any,
) -> tuple[Path, str]:
    """Return the file, which defaults to `NAME.yaml`, and a description of the next steps.

    Raises:
        SpecError: Retraining is requested for a user's own server.
    """
    project = project or (PROJECT_FILE if retrain else None)
    if project and server:
        raise SpecError(
            "Sluice retrains only the models of its projects, not your own server",
            hint=Text("remove {--retrain} and {--project}"),
            code="ConflictingArguments",
        )
    file = file or Path(f"{name}.yaml")
    if server is None:
        write = partial(write_deployment, target, name, file, workspace, project=project, **policy)
        if not (project and target.traits.runs_pods):
            return file, write()
        from sluice.services.deploy.retraining_job import write_with_jobs  # noqa: PLC0415 - slow

        return file, write_with_jobs(target, name, file, project, write)
    from sluice.services.own_server.manifest import write_manifest  # noqa: PLC0415 - slow to import

    return file, write_manifest(target, name, server, file, **policy)
