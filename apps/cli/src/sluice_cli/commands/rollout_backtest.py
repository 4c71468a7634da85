"""`sluice rollout backtest`: judge a candidate on past labels."""

from datetime import UTC
from typing import Annotated

import typer
from sluice.services.installation.target import DEFAULT_WORKSPACE, Target

from sluice_cli.options import (
    Output,
    OutputOption,
    WorkspaceOption,
    complete_deployment,
    parse_pairs,
    with_target_excluding,
)


@with_target_excluding("workspace")
def backtest(  # noqa: PLR0913 - one argument per option
    target: Target,
    name: Annotated[
        str, typer.Argument(help="name of the ModelDeployment", autocompletion=complete_deployment)
    ],
    table: Annotated[str, typer.Argument(help="a labelled file, folder, URL or database")] = "",
    *,
    model: Annotated[
        str,
        typer.Option(
            help="URI or package to test", show_default="the candidate, or the newest version"
        ),
    ] = "",
    query: Annotated[str, typer.Option(help="table name or SELECT statement for a database")] = "",
    source: Annotated[
        list[str] | None,
        typer.Option(
            metavar="KEY=VALUE", help="a format option, such as sheet=2026; may be repeated"
        ),
    ] = None,
    label: Annotated[
        str, typer.Option(help="column with the labels", show_default="the target")
    ] = "",
    time: Annotated[
        str, typer.Option(help="column with each row's time", show_default="the project's")
    ] = "",
    group: Annotated[
        str,
        typer.Option(
            help="column that is equal for dependent rows, such as a customer",
            show_default="the project's",
        ),
    ] = "",
    since: Annotated[str, typer.Option(help="use only rows from this day, time or age (30d)")] = "",
    recorded: Annotated[bool, typer.Option("--recorded", help="use only recorded inputs")] = False,
    assume_unseen: Annotated[
        bool,
        typer.Option(
            "--assume-unseen",
            help="confirm that a model with unknown training rows has not learned from these rows",
        ),
    ] = False,
    base: Annotated[str, typer.Option(help="folder of the tables that the project joins")] = "",
    exit_code: Annotated[
        bool,
        typer.Option(
            "--exit-code", help="exit with 0 if Safe, 2 for harm or a trade-off, and otherwise 3"
        ),
    ] = False,
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    output: OutputOption = Output.TEXT,
) -> None:
    """Judge a candidate against stable on past labels, with the deployment's own gates.

    Without a table, it uses the source of the backtest step, or else the recorded inputs or the
    project's source. Rows that a model has learned from are left out. Each backtest is counted,
    and makes the next one on the same rows stricter.
    """
    from sluice.services.audit_trail.times import parse_range
    from sluice.services.backtest.command import backtest_here
    from sluice.services.backtest.run import BacktestOptions

    from sluice_cli.backtest import EXIT_CODES, show_result
    from sluice_cli.output import divert_model_output
    from sluice_cli.predict import show_rows

    options = BacktestOptions(
        table=table,
        query=query,
        keys=dict(parse_pairs(source, "--source", "KEY")),
        label=label,
        time=time,
        group=group,
        since=parse_range(since or None, None, UTC)[0],
        recorded=recorded,
        assume_unseen=assume_unseen,
        base=base,
    )
    with divert_model_output(), show_rows() as on_rows:
        result = backtest_here(target, name, options, on_rows, model=model, workspace=workspace)
    show_result(result, output)
    if exit_code:
        raise typer.Exit(EXIT_CODES[result.verdict])
