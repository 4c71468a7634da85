"""`sluice environment`: run a model with the libraries that its package pins."""

from dataclasses import asdict
from pathlib import Path
from typing import Annotated

import typer
from sluice.services.installation.target import DEFAULT_WORKSPACE, Target

from sluice_cli.options import (
    Output,
    OutputOption,
    WorkspaceOption,
    with_target,
)

app = typer.Typer(help="Run models with their own library versions.", no_args_is_help=True)

_MODEL = "models:/NAME/NUMBER, a package folder, or a deployment for its stable model"
_RegistryOption = Annotated[str, typer.Option("--registry", help="URI of another MLflow registry")]


@app.command()
@with_target
def create(
    target: Target,
    model: Annotated[str, typer.Argument(help=_MODEL)],
    python: Annotated[
        Path | None, typer.Option("--python", help="use this interpreter, and install nothing")
    ] = None,
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    registry: _RegistryOption = "",
    output: OutputOption = Output.TEXT,
) -> None:
    """Install a model's libraries on this machine with uv, and test the model with them."""
    from sluice.services.packages.environments import create_environment
    from sluice.services.predict.settings import ModelSettings

    from sluice_cli.output import print_json

    settings = ModelSettings(place=target, model=model, workspace=workspace, registry=registry)
    made = create_environment(settings, python)
    if output is Output.JSON:
        print_json(asdict(made))
    else:
        typer.echo(f"{made.model} works in the environment {made.name} ({made.python})")


@app.command()
@with_target
def image(
    target: Target,
    models: Annotated[list[str], typer.Argument(help=_MODEL)],
    to: Annotated[Path, typer.Option("--to", help="folder for the build context")],
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    registry: _RegistryOption = "",
    output: OutputOption = Output.TEXT,
) -> None:
    """Write the build context of an image that has the libraries of these models."""
    from sluice.services.packages.environments import write_build_context
    from sluice.services.predict.settings import ModelSettings

    from sluice_cli.output import print_json

    chosen = [
        ModelSettings(place=target, model=one, workspace=workspace, registry=registry)
        for one in models
    ]
    names = write_build_context(chosen, to)
    if output is Output.JSON:
        print_json({"folder": str(to), "environments": names})
        return
    for uri, name in names.items():
        typer.echo(f"{uri}: {to / name}.txt")
    typer.echo(
        f"Build {to / 'Dockerfile'} with your serving image as BASE_IMAGE. Then set the Helm value"
        " seldon.server.environments.NAME to IMAGE@sha256:DIGEST, and add NAME@ with the first 16"
        " digits of that digest to spec.model.requirements."
    )
