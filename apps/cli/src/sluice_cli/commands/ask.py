"""`sluice ask`: request predictions for the rows of a table from a served model."""

from pathlib import Path
from typing import Annotated

import typer
from sluice.services.installation.target import Target

from sluice_cli.commands.rollout import NameArgument
from sluice_cli.options import Output, OutputOption, parse_pairs, with_target_excluding


@with_target_excluding("url")
def ask(  # noqa: PLR0913 - each is an option of the command
    target: Target,
    name: NameArgument,
    table: Annotated[
        str | None,
        typer.Argument(
            help="file, folder, glob pattern or URL; if omitted, an example row is sent",
            show_default=False,
        ),
    ] = None,
    rows: Annotated[int, typer.Option("--rows", min=1, help="send the first N rows")] = 5,
    url: Annotated[
        str,
        typer.Option(
            "--url",
            metavar="URL",
            help="URL of a remote router, such as http://sluice-gateway.sluice",
            show_default="the local router, or with -n the cluster's gateway",
        ),
    ] = "",
    project: Annotated[
        Path | None,
        typer.Option(
            "--file",
            "-f",
            help="project file that specifies the table's format",
            show_default="sluice.yaml, if it belongs to this model",
        ),
    ] = None,
    output: OutputOption = Output.TEXT,
    token_file: Annotated[
        Path | None,
        typer.Option(
            help="file with an API token or a JWT, for a deployment with spec.access",
            show_default="the token in $SLUICE_TOKEN",
        ),
    ] = None,
    *,
    probabilities: Annotated[
        bool, typer.Option("--probabilities", help="show the probability of each class")
    ] = False,
    reasons: Annotated[
        bool, typer.Option("--reasons", help="show how much each input contributed")
    ] = False,
    user: Annotated[
        str,
        typer.Option(
            "--user",
            metavar="ID",
            help="send the requests as this user, who stays on one revision during a rollout",
            show_default=False,
        ),
    ] = "",
    subject: Annotated[
        str,
        typer.Option(
            "--subject",
            metavar="ID",
            help="the person that the rows are about, for `sluice erase`",
            show_default="the user",
        ),
    ] = "",
    inputs: Annotated[
        list[str] | None,
        typer.Option(
            "--input",
            metavar="FIELD=VALUE",
            help="send this value instead of the example's or the table's, such as a key; may be"
            " repeated",
            show_default=False,
        ),
    ] = None,
    source: Annotated[
        list[str] | None,
        typer.Option(
            metavar="KEY=VALUE", help="a format option, such as encoding=utf-16; may be repeated"
        ),
    ] = None,
) -> None:
    """Request predictions for the rows of a table, one request per row.

    Prints each row's file and line, the prediction, its confidence or interval, and the revision
    that served it.
    """
    from sluice.services.serving.ask import (
        Question,
        ask_model,
        format_cells,
        require_answers,
        to_dict,
    )

    from sluice_cli.output import print_json, print_text

    question = Question(
        name=name,
        url=url,
        target=target,
        project=project,
        table=table,
        rows=rows,
        token_file=token_file,
        probabilities=probabilities,
        reasons=reasons,
        user=user,
        subject=subject,
        inputs=dict(parse_pairs(inputs, "--input", "FIELD")),
        source=dict(parse_pairs(source, "--source", "KEY")),
    )
    results = ask_model(question, print_text if output is Output.TEXT else None)
    if output is Output.JSON:
        print_json([to_dict(result) for result in results])
    elif cells := format_cells(results):
        print_text(_align(cells))
        for one in results:
            if one.reasons:
                print_text(f"{one.row.line}: {one.reasons.describe()}")
    require_answers(results)


def _align(rows: list[tuple[str, ...]]) -> str:
    """Pad the columns. They are never truncated, because a label needs the full request ID."""
    from rich.cells import cell_len, set_cell_size

    widths = [max(map(cell_len, column)) for column in zip(*rows, strict=True)]
    return "\n".join("  ".join(map(set_cell_size, row, widths)).rstrip() for row in rows)
