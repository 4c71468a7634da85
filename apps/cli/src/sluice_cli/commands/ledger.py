"""`sluice ledger`: submit labels and business events for predictions."""

import sys
from typing import Annotated

import typer
from sluice.services.installation.target import Target

from sluice_cli.options import parse_source_options, with_target_excluding

app = typer.Typer(
    help="Submit delayed labels and business events for predictions.", no_args_is_help=True
)
EncodingOption = Annotated[
    str | None,
    typer.Option(
        "--encoding", help="encoding of a file that is not UTF-8, such as utf-16 or cp1252"
    ),
]
LedgerOption = Annotated[
    str | None,
    typer.Option(
        "--ledger",
        metavar="URL",
        help="URL of a remote ledger, such as http://sluice-ledger:8080; its token is read"
        " from SLUICE_LEDGER_TOKEN, or from the file named by SLUICE_LEDGER_TOKEN_FILE",
        show_default="the local ledger, or with -n the cluster's",
    ),
]
ExitCodeOption = Annotated[
    bool,
    typer.Option(
        "--exit-code",
        help="exit with 2 if a row was rejected because it conflicts with an earlier submission",
    ),
]
CONTRADICTED = 2
"""The exit code for conflicts with `--exit-code`. Exit code 1 means that the command failed."""


@app.command()
@with_target_excluding("ledger")
def label(  # noqa: PLR0913 - one argument for each option
    target: Target,
    file: Annotated[
        str,
        typer.Argument(
            help="table with request_id, label and optionally row (zero-based), subject and"
            " deployment"
        ),
    ],
    *,
    deployment: Annotated[
        str,
        typer.Option(
            metavar="NAME",
            help="deployment that the labels judge, or '*' for all; required if several"
            " deployments use the same request IDs",
        ),
    ] = "",
    correct: Annotated[
        bool, typer.Option("--correct", help="replace earlier labels that differ")
    ] = False,
    incremental: Annotated[
        bool,
        typer.Option(
            "--incremental",
            help="stream a table of any size, and skip what earlier runs have imported; implied by"
            " the next five options",
        ),
    ] = False,
    query: Annotated[
        str, typer.Option(metavar="SELECT", help="SELECT or table name, for a database")
    ] = "",
    watermark: Annotated[
        str,
        typer.Option(
            metavar="COLUMN",
            help="time or number that increases whenever a label is added or changed; newer rows"
            " replace earlier labels",
        ),
    ] = "",
    source: Annotated[
        list[str] | None,
        typer.Option(
            metavar="KEY=VALUE", help="a key of `source`, such as catalog=lake; may be repeated"
        ),
    ] = None,
    every: Annotated[
        str | None,
        typer.Option(metavar="DURATION", help="keep running, and import at this interval: 1h"),
    ] = None,
    full: Annotated[bool, typer.Option("--full", help="read and submit all rows again")] = False,
    encoding: EncodingOption = None,
    exit_code: Annotated[
        bool,
        typer.Option(
            "--exit-code",
            help="exit with 2 if a label conflicts with an earlier one, or if its prediction may"
            " have expired",
        ),
    ] = False,
    ledger: LedgerOption = None,
) -> None:
    """Submit labels for predictions by request ID. Submitting a label twice is safe.

    The table can be a file, folder, glob pattern or URL, in any format that training reads. With
    --query, it is a database, such as 'postgresql://reader:$PASSWORD@host/shop'.

    Labels are parsed like the model's target column: `yes`, `True`, `1.0` and `1` are the same
    class if they were in training. If a line cannot be parsed, the whole file is rejected. If a
    label has the wrong type, only that label is rejected and reported. The exit code is then 1.
    An incremental import also rejects only the lines that it cannot parse. A class that a model
    lacks counts as its error.
    """
    from sluice.services.labels.file_submission import submit_labels
    from sluice.services.labels.outcome_files import read_labels

    from sluice_cli.output import print_text

    if any((incremental, query, watermark, source, full, every is not None)):
        from sluice.services.labels.incremental import run

        table = run.parse_label_source(parse_source_options(file, source, query), encoding)
        request = run.LabelImport(
            source=table,
            watermark=watermark,
            correct=correct,
            full=full,
            deployment=deployment,
            is_scheduled=not sys.stderr.isatty(),
        )
        if every is not None:
            run.import_repeatedly(target, ledger, print_text, request, every)
        unused = run.import_once(target, ledger, print_text, request)
    else:
        labels, doubtful = read_labels(file, encoding, correct=correct, deployment=deployment)
        unused = submit_labels(target, ledger, print_text, labels, doubtful)
    raise typer.Exit(CONTRADICTED if exit_code and unused else 0)


@app.command()
@with_target_excluding("ledger")
def event(
    target: Target,
    file: Annotated[
        str,
        typer.Argument(
            help="table with event_id, request_id, name, value and optionally row, subject and"
            " deployment"
        ),
    ],
    *,
    deployment: Annotated[
        str, typer.Option(metavar="NAME", help="count the events only for this deployment")
    ] = "",
    encoding: EncodingOption = None,
    exit_code: ExitCodeOption = False,
    ledger: LedgerOption = None,
) -> None:
    """Submit business events, such as orders, for predictions. Submitting one twice is safe.

    The table can be a file, folder, glob pattern or URL, in any format that training reads. If a
    line cannot be parsed, the whole file is rejected.
    """
    from sluice.services.labels.file_submission import submit_events
    from sluice.services.labels.outcome_files import read_events

    from sluice_cli.output import print_text

    events = read_events(file, encoding, deployment)
    contradicting = submit_events(target, ledger, print_text, events)
    raise typer.Exit(CONTRADICTED if exit_code and contradicting else 0)


@app.command()
@with_target_excluding()
def log(  # noqa: PLR0913 - one argument for each option
    target: Target,
    name: Annotated[str, typer.Argument(help="name of the deployment")],
    file: Annotated[
        str,
        typer.Argument(
            help="table with request_id, prediction or score, and optionally version, mirrored, row"
            " and user"
        ),
    ],
    *,
    version: Annotated[str, typer.Option(help="version of the rows that name none")] = "",
    mirrored: Annotated[
        bool, typer.Option("--mirrored", help="the predictions were not used, as in a shadow")
    ] = False,
    id_column: Annotated[
        str, typer.Option(metavar="COLUMN", help="column with the request IDs")
    ] = "request_id",
    prediction: Annotated[
        str, typer.Option(metavar="COLUMN", help="column with the class or number")
    ] = "",
    score: Annotated[
        str, typer.Option(metavar="COLUMN", help="column with the positive class's probability")
    ] = "",
    encoding: EncodingOption = None,
) -> None:
    """Log a table of predictions for a deployment in log-only mode. Logging one twice is safe.

    The table can be a file, folder, glob pattern or URL, in any format that training reads. An
    empty prediction counts as a failure of its version. By default, the columns `prediction` and
    `score` are read. If you name either column, only the named ones are read.
    """
    from sluice.services.labels.log_table import LogTable, format_logged, log_table

    from sluice_cli.output import print_text

    table = LogTable(
        path=file,
        version=version,
        mirrored=mirrored,
        id_column=id_column,
        prediction=prediction,
        score=score,
        encoding=encoding,
    )
    print_text(format_logged(log_table(target, name, table)))
