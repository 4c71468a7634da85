"""`sluice package`: make a model package, check it, and export it."""

from pathlib import Path
from typing import Annotated

import typer

from sluice_cli.commands.options import DEFAULT_WORKSPACE, Output, OutputOption, WorkspaceOption

app = typer.Typer(no_args_is_help=True)


def _complete_model(context: typer.Context, incomplete: str) -> list[str]:
    """Registered versions; folders are left to the shell."""
    from sluice_cli.runs import complete_versions  # slow to import

    found = complete_versions(
        Path(context.params.get("workspace") or DEFAULT_WORKSPACE), "models:/"
    )
    return [one for one in found if one.startswith(incomplete)]


@app.callback(invoke_without_command=True)
def make_package(  # noqa: PLR0913 - each is an option of the command
    context: typer.Context,
    *,
    model: Annotated[
        str,
        typer.Option(
            "--from",
            metavar="MODEL",
            help="models:/NAME/3, models:/NAME@ALIAS, runs:/ID/PATH, a folder or a file",
        ),
    ] = "",
    data: Annotated[
        str,
        typer.Option("--data", metavar="TABLE", help="a sample of rows like those it will answer"),
    ] = "",
    target: Annotated[
        str, typer.Option("--target", metavar="COLUMN", help="the truth, if the sample has it")
    ] = "",
    features: Annotated[
        list[str] | None,
        typer.Option("--features", metavar="A,B", help="inputs in order, if the model names none"),
    ] = None,
    classes: Annotated[
        list[str] | None,
        typer.Option("--classes", metavar="A,B", help="names of its classes, in the model's order"),
    ] = None,
    regression: Annotated[
        bool, typer.Option("--regression", help="its answers are numbers, not classes")
    ] = False,
    answer: Annotated[
        str, typer.Option("--answer", metavar="NAME", help="which of several outputs to serve")
    ] = "",
    personal: Annotated[
        list[str] | None,
        typer.Option("--personal", metavar="A,B", help="columns whose values must stay hidden"),
    ] = None,
    stated: Annotated[
        list[str] | None,
        typer.Option(
            "--source",
            metavar="KEY=VALUE",
            help="how the sample is written, such as sheet=2026; may be repeated",
        ),
    ] = None,
    registry: Annotated[
        str,
        typer.Option(
            "--registry",
            metavar="URI",
            help="MLflow that has the model; else MLFLOW_TRACKING_URI, else the workspace's",
        ),
    ] = "",
    to: Annotated[
        Path | None, typer.Option("--to", help="folder of the package; else in the workspace")
    ] = None,
    name: Annotated[
        str, typer.Option("--register", metavar="NAME", help="register it under this name")
    ] = "",
    alias: Annotated[
        str, typer.Option("--alias", help="is moved to the new version")
    ] = "challenger",
    register_in: Annotated[
        str,
        typer.Option(
            "--register-in", metavar="URI", help="MLflow to register in; else the workspace's"
        ),
    ] = "",
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    output: OutputOption = Output.TEXT,
) -> None:
    """Model packages: make one of a model that was trained elsewhere, check or export one.

    --from takes an MLflow model, or a file of XGBoost, LightGBM, ONNX, pickle or joblib. Loading a
    model runs its code: import only models that you trust.
    """
    typed = {key: value for key, value in locals().items() if key != "context"}
    if command := context.invoked_subcommand:
        if any(
            getattr(context.get_parameter_source(key), "name", "") == "COMMANDLINE" for key in typed
        ):
            raise typer.BadParameter(
                f"options before `{command}` do not apply to it; move or remove them"
            )
        return
    if not (model and data):
        raise typer.BadParameter("give a model with --from, and a sample of its rows with --data")
    from sluice_cli.package_import import ImportOptions, import_package

    import_package(ImportOptions(**typed))


@app.command("verify")
def verify_package(
    folder: Annotated[Path, typer.Argument(help="folder of the package")],
    output: OutputOption = Output.TEXT,
) -> None:
    """Check every file against the manifest; names the first that differs."""
    from rich.markup import escape
    from sluice_package.verify import verify

    from sluice_cli.output import console, print_json

    found = verify(folder)
    if output is Output.JSON:
        print_json({"digest": found.digest, "difference": found.difference})
    elif found.difference is None:
        console.print(f"{escape(str(folder))}: intact, {found.digest}")
    else:
        console.print(f"[red]{escape(f'{folder}: {found.difference}')}[/]")
    raise typer.Exit(0 if found.difference is None else 1)


@app.command("export")
def export_package(  # noqa: PLR0913 - each is an option of the command
    model: Annotated[
        str,
        typer.Argument(
            help="models:/NAME/3, models:/NAME@ALIAS or a package folder",
            autocompletion=_complete_model,
        ),
    ],
    *,
    edge: Annotated[
        bool, typer.Option("--edge", help="as a folder for ONNX Runtime and numpy")
    ] = False,
    to: Annotated[Path | None, typer.Option("--to", help="the new folder; else NAME_edge")] = None,
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    registry: Annotated[
        str,
        typer.Option(
            "--registry",
            metavar="URI",
            help="MLflow; else the workspace's, else MLFLOW_TRACKING_URI",
        ),
    ] = "",
    output: OutputOption = Output.TEXT,
) -> None:
    """Write a model for a device without a model server."""
    if not edge:
        raise typer.BadParameter("no format is chosen; pass --edge")
    from sluice_cli.package_export import export_bundle

    export_bundle(model, to, workspace, registry, output)
