"""`sluice compare`: judge two columns of predictions."""

import csv
from contextlib import suppress
from pathlib import Path
from typing import Annotated, Any

import typer

from sluice_cli.options import Output, OutputOption, build_options, expand_path, parse_pairs

_MAX_HEADER_LENGTH = 2**16


def _complete_column(context: typer.Context) -> list[str]:
    """Read the header of a text file directly, because the table reader is slow to import."""
    path = expand_path(context.params.get("table") or next(iter(context.args), ""))
    if not path.is_file():
        return []
    with suppress(OSError, ValueError, csv.Error), path.open(encoding="utf-8-sig") as file:
        header = file.readline(_MAX_HEADER_LENGTH)
        names = next(csv.reader([header], delimiter=max(",;\t|", key=header.count)))
        return [name.strip() for name in names if name.isprintable()]
    return []


def _column(text: str) -> Any:
    return typer.Option(metavar="COLUMN", help=text, autocompletion=_complete_column)


def _choice(text: str, default: str, *choices: str) -> Any:
    return typer.Option(
        help=f"{text}: {', '.join(choices)}", show_default=default, autocompletion=lambda: choices
    )


def compare(  # noqa: PLR0913 - one argument per option
    table: Annotated[str, typer.Argument(help="a CSV, Parquet, Excel or JSON file, or a folder")],
    *,
    label: Annotated[str, _column("the true outcomes")],
    stable: Annotated[str, _column("the current model's classes, probabilities or numbers")],
    candidate: Annotated[str, _column("the new model's predictions, of the same kind")],
    time: Annotated[
        str | None, _column("each row's date or time, or `none`. Default: a column of dates")
    ] = None,
    group: Annotated[str | None, _column("what related rows share, such as a customer")] = None,
    weight: Annotated[str | None, _column("how much each row counts, such as an amount")] = None,
    segment: Annotated[
        list[str] | None, _column("also judge each of its values; may be repeated")
    ] = None,
    stable_proba: Annotated[str | None, _column("probabilities, if --stable has classes")] = None,
    candidate_proba: Annotated[
        str | None, _column("probabilities, if --candidate has classes")
    ] = None,
    objective: Annotated[
        str | None,
        _choice("what the models are for", "inferred", "classify", "detect", "score", "amount"),
    ] = None,
    loss: Annotated[
        str | None,
        typer.Option(
            help="squared, absolute, or an expression such as 'abs(prediction - label) > 5'",
            show_default="that of the objective",
            autocompletion=lambda: ("squared", "absolute"),
        ),
    ] = None,
    quantile: Annotated[
        float | None, typer.Option(help="the quantile that both models forecast, such as 0.9")
    ] = None,
    capacity: Annotated[
        float | None,
        typer.Option(help="the share of top-scoring rows that you act on, such as 0.01"),
    ] = None,
    positive: Annotated[
        str | None, typer.Option(metavar="CLASS", help="the class of interest, and of high scores")
    ] = None,
    threshold: Annotated[
        float | None, typer.Option(help="the score from which a row counts as positive")
    ] = None,
    margin: Annotated[
        float | None,
        typer.Option(
            help=(
                "the loss to rule out: a difference of accuracy, or else a share of stable's value"
            ),
            show_default="that of a drafted policy",
        ),
    ] = None,
    source: Annotated[
        list[str] | None,
        typer.Option(
            metavar="KEY=VALUE", help="a format option, such as dates=day-first; may be repeated"
        ),
    ] = None,
    explain: Annotated[
        bool,
        typer.Option("--explain", help="search the other columns for where the candidate is worse"),
    ] = False,
    html: Annotated[Path | None, typer.Option(help="write an HTML report to this file")] = None,
    exit_code: Annotated[
        bool,
        typer.Option(
            "--exit-code", help="exit with 0 if Safe, 2 for harm or a trade-off, and otherwise 3"
        ),
    ] = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """Test whether a new model is worse, from a table of labels and predictions.

    It uses the gates of a default rollout policy, and needs no server, project or state directory.
    Use rows that neither model was trained on.
    """
    from sluice.services.compare.options import CompareOptions
    from sluice.services.compare.run import run_comparison

    from sluice_cli.backtest import EXIT_CODES
    from sluice_cli.compare import show_comparison

    options = build_options(
        CompareOptions,
        locals(),
        segments={name: name for name in segment or ()},
        source=dict(parse_pairs(source, "--source", "KEY")),
    )
    if html and html.resolve() == Path(table).resolve():
        raise typer.BadParameter("--html would overwrite the table")
    result = run_comparison(table, options)
    if html:
        result.to_html(html)
    show_comparison(result, output)
    if exit_code:
        raise typer.Exit(EXIT_CODES[result.verdict])
