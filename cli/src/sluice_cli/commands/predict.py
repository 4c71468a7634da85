"""`sluice predict`: a model answers each row of a table."""

from pathlib import Path
from typing import Annotated

import typer

from sluice_cli.commands.ledger import LedgerOption
from sluice_cli.commands.options import (
    DEFAULT_WORKSPACE,
    HostOption,
    ImageOption,
    SettingsOption,
    Target,
    WorkspaceOption,
    complete_deployment,
    with_target,
)


@with_target
def predict(  # noqa: PLR0913 - each is an option of the command
    place: Target,
    *,
    model: Annotated[
        str,
        typer.Argument(
            help="models:/NAME/3, models:/NAME@ALIAS, a package folder, or a deployment",
            autocompletion=complete_deployment,
        ),
    ],
    source: Annotated[str, typer.Argument(help="a file, folder, pattern, address or database")],
    target: Annotated[
        str,
        typer.Option(
            "--output",
            "-o",
            metavar="TARGET",
            help="a .csv, .parquet or .jsonl file, also at s3://; or a database, with --table",
        ),
    ],
    table: Annotated[str, typer.Option("--table", help="table of the target database")] = "",
    query: Annotated[
        str,
        typer.Option("--query", metavar="SELECT", help="of a source database: a select or a table"),
    ] = "",
    stated: Annotated[
        list[str] | None,
        typer.Option(
            "--source",
            metavar="KEY=VALUE",
            help="a key of `source`, such as sheet=2026 or decimal=','; may be repeated",
        ),
    ] = None,
    keep: Annotated[
        list[str] | None,
        typer.Option("--keep", metavar="A,B", help="columns of the source to write; else all"),
    ] = None,
    prefix: Annotated[
        str, typer.Option("--prefix", help="for the names of the added columns")
    ] = "",
    probabilities: Annotated[
        bool, typer.Option("--probabilities", help="add a column probability_CLASS for each class")
    ] = False,
    base: Annotated[
        str,
        typer.Option("--base", help="the project's folder, for tables that it joins; else here"),
    ] = "",
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    registry: Annotated[
        str,
        typer.Option(
            "--registry",
            metavar="URI",
            help="MLflow; else the workspace's, else MLFLOW_TRACKING_URI",
        ),
    ] = "",
    ledger: LedgerOption = None,
    no_record: Annotated[
        bool, typer.Option("--no-record", help="keep a deployment's batch out of the ledger")
    ] = False,
    as_json: Annotated[bool, typer.Option("--json", help="print the result as JSON")] = False,
    report: Annotated[
        Path | None, typer.Option("--report", help="write the drift with plots to this .html file")
    ] = None,
    exit_code: Annotated[
        bool, typer.Option("--exit-code", help="exit with 2 if rows were refused or have drifted")
    ] = False,
    pipeline: Annotated[
        bool, typer.Option("--pipeline", help="run through Kubeflow's local runner")
    ] = False,
    pods: Annotated[bool, typer.Option("--pods", help="run in a Pod, without Kubeflow")] = False,
    cluster: Annotated[bool, typer.Option("--cluster", help="run in Kubeflow")] = False,
    no_wait: Annotated[
        bool, typer.Option("--no-wait", help="with --cluster: return when the run is started")
    ] = False,
    schedule: Annotated[
        str,
        typer.Option("--schedule", metavar="CRON", help="run in Kubeflow at these times, in UTC"),
    ] = "",
    compile_to: Annotated[
        Path | None, typer.Option("--compile", help="only write the pipeline to this file")
    ] = None,
    settings: SettingsOption = None,
    host: HostOption = "",
    image: ImageOption = "",
) -> None:
    """Predict each row of a table of any size, and check it for drift.

    The target gets one row for each row of the source, in order: with the prediction, or with the
    reason why there is none. It is replaced when all rows are written. {date} in SOURCE, TARGET,
    --query and --table is the day of the run, in UTC.
    """
    typed = dict(locals())
    from sluice_cli.predict.options import PredictOptions

    options = PredictOptions(**typed)
    if options.is_remote:
        from sluice_cli.predict.remote import predict_remote

        raise typer.Exit(predict_remote(options))
    from sluice_cli.predict.local import predict_here

    raise typer.Exit(predict_here(options))
