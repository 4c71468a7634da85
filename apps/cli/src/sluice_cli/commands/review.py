"""`sluice review`: label the predictions that were selected for review."""

from contextlib import suppress
from pathlib import Path
from typing import Annotated

import typer
from sluice.services.installation.target import Target

from sluice_cli.commands.ledger import CONTRADICTED, EncodingOption, ExitCodeOption, LedgerOption
from sluice_cli.commands.open_ui import wait_for_interrupt
from sluice_cli.options import (
    Output,
    OutputOption,
    complete_deployment,
    with_target_excluding,
)

app = typer.Typer(help="Label the predictions selected for review.", no_args_is_help=True)
NameArgument = Annotated[
    str, typer.Argument(help="name of the deployment", autocompletion=complete_deployment)
]
ByOption = Annotated[
    str, typer.Option("--by", help="name of the labeller", show_default="your login name")
]
LimitOption = Annotated[
    int, typer.Option("--limit", min=0, help="use only the first N rows; 0 for all")
]


@app.command("list")
@with_target_excluding("ledger")
def list_rows(
    target: Target,
    name: NameArgument,
    *,
    labelled: Annotated[
        bool, typer.Option("--labelled", help="list labelled rows and their labellers instead")
    ] = False,
    limit: LimitOption = 20,
    output: OutputOption = Output.TEXT,
    ledger: LedgerOption = None,
) -> None:
    """List the rows that are waiting for a label.

    During a shadow, these are the rows that decide the rollout, in the order in which to label them
    and without predictions. Other rows are listed newest first.
    """
    from rich.table import Table
    from rich.text import Text
    from sluice.services.review.queue import Listing, open_queue

    from sluice_cli.output import console, print_json, print_text

    with open_queue(target, ledger, name) as queue:
        listing = Listing(queue, name, limit, labelled=labelled)
    if output is Output.JSON:
        print_json(listing.to_dict())
        return
    table = Table(*listing.header, box=None, pad_edge=False)
    for cells in listing.format_rows():
        table.add_row(*map(Text, cells))
    if table.row_count:
        console.print(table)
    print_text(listing.format_summary())


@app.command()
@with_target_excluding("ledger")
def label(
    target: Target,
    name: NameArgument,
    *,
    by: ByOption = "",
    port: Annotated[
        int, typer.Option("--port", min=0, max=65535, help="port on 127.0.0.1; 0 picks a free one")
    ] = 0,
    ledger: LedgerOption = None,
) -> None:
    """Serve a local web page for labelling rows one at a time, until Ctrl-C."""
    from sluice.services.review.queue import find_login, open_queue
    from sluice_console.server import serve_labelling

    from sluice_cli.output import print_text

    with open_queue(target, ledger, name) as queue:
        by, waiting, saved = by.strip() or find_login(), len(queue.read(name)), set[str]()
        with suppress(KeyboardInterrupt), serve_labelling(queue, name, by, port, saved.add) as url:
            rows = "1 row" if waiting == 1 else f"{waiting:,} rows"
            print_text(queue.add_need(f"{rows} to label; open {url} (press Ctrl-C to stop)"))
            wait_for_interrupt()
    print_text("1 label submitted" if len(saved) == 1 else f"{len(saved):,} labels submitted")


@app.command()
@with_target_excluding("ledger")
def export(
    target: Target,
    name: NameArgument,
    file: Annotated[Path, typer.Argument(help="FILE.csv, or FILE.json for Label Studio")],
    *,
    limit: LimitOption = 0,
    ledger: LedgerOption = None,
) -> None:
    """Export the unlabelled rows to a new file, for a spreadsheet or Label Studio.

    For Label Studio, the labelling configuration is written next to the tasks, as FILE.xml.
    """
    from sluice.services.review.files import export_rows
    from sluice.services.review.queue import open_queue

    from sluice_cli.output import print_text

    with open_queue(target, ledger, name) as queue:
        print_text(export_rows(queue, name, file, limit))


@app.command("import")
@with_target_excluding("ledger")
def import_file(
    target: Target,
    file: Annotated[
        Path, typer.Argument(help="the completed table, or Label Studio's JSON or JSON-MIN export")
    ],
    *,
    by: Annotated[
        str, typer.Option("--by", help="name of the labeller, for rows that specify none")
    ] = "",
    correct: Annotated[
        bool, typer.Option("--correct", help="replace earlier labels that differ")
    ] = False,
    encoding: EncodingOption = None,
    exit_code: ExitCodeOption = False,
    ledger: LedgerOption = None,
) -> None:
    """Submit the labels in an exported file. Importing a file twice is safe.

    Rows without a label stay in the queue. If a label has the wrong type, only that label
    is rejected and reported. The exit code is then 1.
    """
    from sluice.services.review.files import import_labels, read_labels
    from sluice.services.review.queue import open_queue

    from sluice_cli.output import print_text

    labels = read_labels(file, by.strip(), encoding)
    with open_queue(target, ledger) as queue:
        contradicting = import_labels(queue, labels, print_text, correct=correct)
    raise typer.Exit(CONTRADICTED if exit_code and contradicting else 0)
