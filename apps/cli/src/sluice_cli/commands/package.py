"""`sluice package`: create, verify, sign, repair and export model packages."""

from pathlib import Path
from typing import Annotated

import typer
from sluice.services import defaults
from sluice.services.installation.target import DEFAULT_WORKSPACE, Target

from sluice_cli.options import (
    Output,
    OutputOption,
    WorkspaceOption,
    complete_from_workspace,
    is_typed,
    with_target_excluding,
)

app = typer.Typer(no_args_is_help=True)

_RegistryOption = Annotated[
    str,
    typer.Option(
        "--registry",
        metavar="URI",
        help="MLflow registry; defaults to the workspace, then MLFLOW_REGISTRY_URI or"
        " MLFLOW_TRACKING_URI",
    ),
]


def _complete_model(context: typer.Context, incomplete: str) -> list[str]:
    """Complete a registered version. The shell completes folder names."""
    from sluice.services.training.runs import complete_versions  # slow to import

    found = complete_from_workspace(context, complete_versions, "models:/")
    return [one for one in found if one.startswith(incomplete)]


ModelArgument = Annotated[
    str,
    typer.Argument(
        help="models:/NAME/3, models:/NAME@ALIAS or a package folder",
        autocompletion=_complete_model,
    ),
]


@app.callback(invoke_without_command=True)
@with_target_excluding("register_in", home=False)
def make_package(  # noqa: PLR0913 - each is an option of the command
    place: Target,
    line: typer.Context,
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
        typer.Option("--data", metavar="TABLE", help="sample of rows like those in production"),
    ] = "",
    target: Annotated[
        str, typer.Option("--target", metavar="COLUMN", help="label column, if the sample has one")
    ] = "",
    code: Annotated[
        list[str] | None,
        typer.Option(
            "--code",
            metavar="PATH",
            help="your module, package or file, if it is not found automatically; may be repeated",
        ),
    ] = None,
    python: Annotated[
        Path | None,
        typer.Option(
            "--python",
            metavar="PATH",
            help="interpreter that saved the model; verifies it, and runs it if necessary",
        ),
    ] = None,
    expected: Annotated[
        list[str] | None,
        typer.Option(
            "--expected", metavar="A,B", help="columns with the model's original predictions"
        ),
    ] = None,
    allow_unverified: Annotated[
        bool,
        typer.Option(
            "--allow-unverified",
            help="accept that the model may predict differently than where it was saved",
        ),
    ] = False,
    training_data: Annotated[
        str,
        typer.Option(
            "--training-data", metavar="TABLE", help="all training rows; backtests leave them out"
        ),
    ] = "",
    trained_until: Annotated[
        str | None,
        typer.Option(
            "--trained-until",
            metavar="DATE",
            help="last day or time of the training rows; backtests use only later rows",
        ),
    ] = None,
    time: Annotated[
        str, typer.Option("--time", metavar="COLUMN", help="column with each row's time")
    ] = "",
    group: Annotated[
        str,
        typer.Option(
            "--group",
            metavar="COLUMN",
            help="column that is equal for dependent rows, such as a customer",
        ),
    ] = "",
    features: Annotated[
        list[str] | None,
        typer.Option("--features", metavar="A,B", help="ordered inputs, if the model has no names"),
    ] = None,
    classes: Annotated[
        list[str] | None,
        typer.Option("--classes", metavar="A,B", help="class names, in the model's order"),
    ] = None,
    regression: Annotated[
        bool, typer.Option("--regression", help="the model predicts numbers, not classes")
    ] = False,
    answer: Annotated[
        str, typer.Option("--answer", metavar="NAME", help="output to serve, if there are several")
    ] = "",
    personal: Annotated[
        list[str] | None,
        typer.Option("--personal", metavar="A,B", help="columns with personal data to keep hidden"),
    ] = None,
    fills: Annotated[
        list[str] | None,
        typer.Option(
            "--fill",
            metavar="COLUMN=VALUE",
            help="value that replaced missing values before training; may be repeated",
        ),
    ] = None,
    objective: Annotated[
        str,
        typer.Option(
            "--objective",
            metavar="GOAL",
            help="detect, classify, score or amount; inferred from the sample by default",
        ),
    ] = "",
    costs: Annotated[
        list[str] | None,
        typer.Option(
            "--cost",
            metavar="ERROR=VALUE",
            help="cost of a false_positive or a false_negative; specify both",
        ),
    ] = None,
    quantile: Annotated[
        float | None,
        typer.Option(
            "--quantile", help="quantile that the model forecasts; defaults to the estimator's"
        ),
    ] = None,
    capacity: Annotated[
        float | None,
        typer.Option(
            "--capacity", metavar="SHARE", help="share of top-scoring rows that you act on"
        ),
    ] = None,
    weight: Annotated[
        str | None,
        typer.Option(
            "--weight", metavar="COLUMN", help="column that weights each row; needs --objective"
        ),
    ] = None,
    keep_missing: Annotated[
        list[str] | None,
        typer.Option(
            "--keep-missing", metavar="A,B", help="columns whose missing values were not filled"
        ),
    ] = None,
    stated: Annotated[
        list[str] | None,
        typer.Option(
            "--source",
            metavar="KEY=VALUE",
            help="format option for the sample, such as sheet=2026; may be repeated",
        ),
    ] = None,
    registry: Annotated[
        str,
        typer.Option(
            "--registry",
            metavar="URI",
            help="MLflow to load the model from; defaults to MLFLOW_REGISTRY_URI or"
            " MLFLOW_TRACKING_URI, then the workspace or, with -n, the cluster's",
        ),
    ] = "",
    to: Annotated[
        Path | None, typer.Option("--to", help="output folder; defaults to one in the workspace")
    ] = None,
    name: Annotated[
        str, typer.Option("--register", metavar="NAME", help="register the package under this name")
    ] = "",
    alias: Annotated[
        str, typer.Option("--alias", help="alias to move to the new version")
    ] = defaults.ALIAS,
    register_in: Annotated[
        str,
        typer.Option(
            "--register-in",
            metavar="URI",
            help="MLflow to register in; defaults to the workspace or, with -n, the cluster's",
        ),
    ] = "",
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    verbose: Annotated[
        bool, typer.Option("--verbose", "-v", help="also show whether it was compiled to ONNX")
    ] = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """Package a model that was trained outside Sluice, or verify, sign or export a package.

    --from accepts an MLflow model, or an XGBoost, LightGBM, CatBoost, ONNX, pickle or joblib file.
    Loading a model runs its code, so import only models that you trust.
    """
    typed = {key: value for key, value in locals().items() if key != "line"}
    if command := line.invoked_subcommand:
        if any(is_typed(line, key) for key in line.params):
            raise typer.BadParameter(
                f"options before `{command}` do not apply to it; move or remove them"
            )
        return
    if not (model and data):
        raise typer.BadParameter(
            "specify a model with --from, and a sample of its input rows with --data"
        )
    from sluice_cli.package_import import import_and_print

    import_and_print(**typed)


@app.command("verify")
@with_target_excluding("workspace", home=False)
def verify_package(
    target: Target,
    folder: Annotated[
        str,
        typer.Argument(
            help="folder of the package, models:/NAME/3 or models:/NAME@ALIAS",
            autocompletion=_complete_model,
        ),
    ],
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    output: OutputOption = Output.TEXT,
    key: Annotated[
        Path | None,
        typer.Option("--key", metavar="FILE", help="also require a signature by this public key"),
    ] = None,
) -> None:
    """Verify every file against the manifest, and report the first mismatch."""
    _require_registered(target, folder)
    from sluice_cli.package import verify_and_print

    raise typer.Exit(0 if verify_and_print(folder, target, workspace, output, key) else 1)


@app.command("sign")
@with_target_excluding("workspace", "registry", home=False)
def sign_package(
    target: Target,
    model: ModelArgument,
    *,
    key: Annotated[
        Path | None,
        typer.Option("--key", metavar="FILE", help="private key; defaults to SLUICE_SIGNING_KEY"),
    ] = None,
    signature: Annotated[
        Path | None,
        typer.Option(
            "--signature", metavar="FILE", help="store this signature from `model_signing sign key`"
        ),
    ] = None,
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    registry: _RegistryOption = "",
    output: OutputOption = Output.TEXT,
) -> None:
    """Sign a package in the OpenSSF model-signing format, and store the signature beside it."""
    _require_registered(target, model)
    from dataclasses import asdict

    from sluice.services.installation.registry_access import open_registry
    from sluice.services.packages.signing import sign_model

    from sluice_cli.output import print_result

    with open_registry(target, workspace, registry) as opened:
        done = sign_model(model, opened, key, signature)
    lines = f"{done.model}: signed, {done.digest}", f"signature: {done.location}"
    print_result(asdict(done), lines, output)


@app.command("bom")
@with_target_excluding("workspace", "registry", home=False)
def print_bom(
    target: Target,
    model: ModelArgument,
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    registry: _RegistryOption = "",
    output: OutputOption = Output.JSON,
) -> None:
    """Print a package's CycloneDX bill of materials. The output is always JSON."""
    _require_registered(target, model)
    from sluice.services.packages.bom import describe_model

    from sluice_cli.output import print_json

    print_json(describe_model(model, target, workspace, registry))


@app.command("repair")
@with_target_excluding("workspace", "registry", home=False)
def repair_package(
    target: Target,
    model: Annotated[
        str,
        typer.Argument(help="models:/NAME/3 or models:/NAME@ALIAS", autocompletion=_complete_model),
    ],
    *,
    backup: Annotated[
        list[Path] | None,
        typer.Option(
            "--from",
            metavar="FOLDER",
            help="folder with a copy of the package, in addition to the workspace; repeatable",
            exists=True,
            file_okay=False,
        ),
    ] = None,
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    registry: _RegistryOption = "",
    output: OutputOption = Output.TEXT,
) -> None:
    """Restore the damaged package of a registered version from intact copies of its files."""
    from sluice_cli.package import repair_and_print

    repair_and_print(model, target, workspace, registry, backup or (), output)


def _require_registered(target: Target, model: str) -> None:
    if not (target.traits.reads_local_files or model.startswith("models:")):
        raise typer.BadParameter(
            f"{model} is not in a cluster's registry; use models:/NAME/3, or omit the cluster's"
            " options"
        )


@app.command("export")
@with_target_excluding("workspace", "registry", home=False)
def export_package(
    target: Target,
    model: ModelArgument,
    *,
    edge: Annotated[
        bool, typer.Option("--edge", help="export a folder for ONNX Runtime and numpy")
    ] = False,
    to: Annotated[
        Path | None, typer.Option("--to", help="output folder; defaults to NAME_edge")
    ] = None,
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    registry: _RegistryOption = "",
    output: OutputOption = Output.TEXT,
) -> None:
    """Export a model for a device that has no model server."""
    if not edge:
        raise typer.BadParameter("no export format specified; pass --edge")
    _require_registered(target, model)
    from sluice.services.installation.registry_access import open_registry

    from sluice_cli.package import export_and_print

    with open_registry(target, workspace, registry) as opened:
        export_and_print(model, to, opened, output)
