"""`sluice ledger`: submit labels and business events for predictions."""

from typing import Annotated

import typer
from sluice.services.installation.target import Target

from sluice_cli.options import with_target_excluding

app = typer.Typer(
    help="Submit delayed labels and business events for predictions.", no_args_is_help=True
)
EncodingOption = Annotated[
    str | None,
    typer.Option(
        "--encoding", help="encoding of a file that is not UTF-8 or UTF-16, such as cp1252"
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
def label(
    target: Target,
    file: Annotated[
        str,
        typer.Argument(
            help="table with request_id, label and optionally row (zero-based) and subject"
        ),
    ],
    *,
    correct: Annotated[
        bool, typer.Option("--correct", help="replace earlier labels that differ")
    ] = False,
    encoding: EncodingOption = None,
    exit_code: ExitCodeOption = False,
    ledger: LedgerOption = None,
) -> None:
    """Submit labels for predictions by request ID. Submitting a label twice is safe.

    The table can be a file, folder, glob pattern or URL, in any format that training reads.

    Labels are parsed like the model's target column: `yes`, `True`, `1.0` and `1` are the same
    class if they were in training. If a line cannot be parsed, the whole file is rejected. If a
    label is not a class of any revision, only that label is rejected and reported. The exit code is
    then 1.
    """
    from sluice.services.labels.file_submission import submit_labels
    from sluice.services.labels.outcome_files import read_labels

    from sluice_cli.output import print_text

    labels, doubtful = read_labels(file, encoding, correct=correct)
    contradicting = submit_labels(target, ledger, print_text, labels, doubtful)
    raise typer.Exit(CONTRADICTED if exit_code and contradicting else 0)


@app.command()
@with_target_excluding("ledger")
def event(
    target: Target,
    file: Annotated[
        str,
        typer.Argument(
            help="table with event_id, request_id, name, value and optionally row and subject"
        ),
    ],
    *,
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

    contradicting = submit_events(target, ledger, print_text, read_events(file, encoding))
    raise typer.Exit(CONTRADICTED if exit_code and contradicting else 0)
