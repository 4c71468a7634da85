"""`sluice predict`: batch prediction for a table."""

from pathlib import Path
from typing import Annotated

import typer
from sluice.services.installation.target import DEFAULT_WORKSPACE, Target

from sluice_cli.commands.ledger import LedgerOption
from sluice_cli.options import (
    HostOption,
    ImageOption,
    SettingsOption,
    WorkspaceOption,
    complete_deployment,
    warn_about_workspace,
    with_target,
)


@with_target
def predict(  # noqa: PLR0913 - each is an option of the command
    place: Target,
    line: typer.Context,
    *,
    model: Annotated[
        str,
        typer.Argument(
            help="models:/NAME/3, models:/NAME@ALIAS, a package folder, or a deployment",
            autocompletion=complete_deployment,
        ),
    ],
    source: Annotated[str, typer.Argument(help="file, folder, glob pattern, URL or database")],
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
        typer.Option(
            "--query", metavar="SELECT", help="SELECT or table name, for a database source"
        ),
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
        typer.Option("--keep", metavar="A,B", help="source columns to keep; defaults to all"),
    ] = None,
    prefix: Annotated[
        str, typer.Option("--prefix", help="prefix for the names of the added columns")
    ] = "",
    probabilities: Annotated[
        bool, typer.Option("--probabilities", help="add a probability_CLASS column per class")
    ] = False,
    reasons: Annotated[
        bool, typer.Option("--reasons", help="add a reason_INPUT column with each contribution")
    ] = False,
    subject_column: Annotated[
        str,
        typer.Option(
            "--subject-column",
            metavar="NAME",
            help="source column with the person that each row is about, for `sluice erase`",
            show_default="the subject of the model's project",
        ),
    ] = "",
    base: Annotated[
        str,
        typer.Option(
            "--base", help="project folder, for joins and views; defaults to the current one"
        ),
    ] = "",
    engine: Annotated[
        str,
        typer.Option(
            "--engine",
            metavar="local|sc://HOST:PORT",
            help="predict in one process or on Spark; defaults to `engine` in the project file",
            autocompletion=lambda: ["local", "sc://"],
        ),
    ] = "",
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    registry: Annotated[
        str,
        typer.Option(
            "--registry",
            metavar="URI",
            help="MLflow registry; defaults to the workspace, then MLFLOW_REGISTRY_URI or"
            " MLFLOW_TRACKING_URI; with -n, to these variables, then the cluster's",
        ),
    ] = "",
    ledger: LedgerOption = None,
    no_record: Annotated[
        bool, typer.Option("--no-record", help="do not record a deployment's batch in the ledger")
    ] = False,
    as_json: Annotated[bool, typer.Option("--json", help="print the result as JSON")] = False,
    report: Annotated[
        Path | None, typer.Option("--report", help="write a drift report to this .html file")
    ] = None,
    exit_code: Annotated[
        bool, typer.Option("--exit-code", help="exit with 2 on rejected rows or drift")
    ] = False,
    pipeline: Annotated[
        bool, typer.Option("--pipeline", help="run as a pipeline on this machine")
    ] = False,
    pods: Annotated[bool, typer.Option("--pods", help="run in a Pod, without Kubeflow")] = False,
    cluster: Annotated[bool, typer.Option("--cluster", help="run in Kubeflow")] = False,
    no_wait: Annotated[
        bool, typer.Option("--no-wait", help="with --cluster: return once the run has started")
    ] = False,
    schedule: Annotated[
        str,
        typer.Option("--schedule", metavar="CRON", help="run in Kubeflow on this schedule, in UTC"),
    ] = "",
    compile_to: Annotated[
        Path | None, typer.Option("--compile", help="only write the pipeline to this file")
    ] = None,
    settings: SettingsOption = None,
    host: HostOption = "",
    image: ImageOption = "",
) -> None:
    """Run batch prediction on a table of any size, and check it for drift.

    The target gets one row per source row, in order, with the prediction or the reason why there is
    none. The target is replaced only after all rows are written. {date} in SOURCE, TARGET, --query
    and --table expands to the date of the run, in UTC.
    """
    if not (pipeline or pods):
        warn_about_workspace(place, line)
    from sluice_cli.predict import parse_options, run_batch

    raise typer.Exit(run_batch(parse_options(locals())))
