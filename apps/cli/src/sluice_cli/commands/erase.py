"""`sluice erase`: erase the data of people from every store."""

from pathlib import Path
from typing import Annotated

import typer
from sluice.services.installation.target import DEFAULT_WORKSPACE, Target

from sluice_cli.commands.features import StoreOption
from sluice_cli.commands.ledger import EncodingOption
from sluice_cli.options import Output, OutputOption, WorkspaceOption, with_target


@with_target
def erase(  # noqa: PLR0913 - each is an option of the command
    target: Target,
    subjects: Annotated[
        list[str] | None,
        typer.Argument(help="users or subjects, as requests name them", show_default=False),
    ] = None,
    *,
    file: Annotated[
        Path | None,
        typer.Option(
            "--file", "-f", help="file with one subject per line, or - for standard input"
        ),
    ] = None,
    encoding: EncodingOption = None,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="only count what would be erased")
    ] = False,
    yes: Annotated[bool, typer.Option("--yes", "-y", help="skip the confirmation")] = False,
    keys: Annotated[
        list[str] | None,
        typer.Option(
            "--key",
            metavar="NAME",
            help="key of feature views whose values are subjects; may be repeated",
            show_default="the subjects of projects, and the keys of earlier erasures",
        ),
    ] = None,
    skip_features: Annotated[
        bool, typer.Option("--skip-features", help="leave the online store unchanged")
    ] = False,
    list_location: Annotated[
        str,
        typer.Option(
            "--list",
            metavar="LOCATION",
            help="folder or s3:// URL for a copy of the erasure list, such as that of backups",
            show_default="$SLUICE_ERASURE_LIST, or beside the backups or the state directory",
        ),
    ] = "",
    reapply: Annotated[
        bool, typer.Option("--reapply", help="erase everyone on the list again, after a restore")
    ] = False,
    undo: Annotated[
        bool, typer.Option("--undo", help="record the subjects' new data again; restores nothing")
    ] = False,
    store: StoreOption = "",
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    output: OutputOption = Output.TEXT,
) -> None:
    """Erase the data of people from every store, and print a receipt.

    The subjects are added to the erasure list, so their future records are discarded. If a store is
    unavailable, the exit code is 1. Run the same command again to finish.
    """
    if reapply and (subjects or file or undo or dry_run):
        raise typer.BadParameter("--reapply takes no subjects, and no --undo or --dry-run")
    if undo and dry_run:
        raise typer.BadParameter("use only one of --undo and --dry-run")
    if keys and skip_features:
        raise typer.BadParameter("use only one of --key and --skip-features")
    from sluice.services.erasure.receipt import Erasure

    from sluice_cli import erasure

    request = Erasure(
        target=target,
        subjects=() if reapply else erasure.read_subjects(subjects or (), file, encoding),
        dry_run=dry_run,
        workspace=workspace,
        store=store,
        keys=keys or (),
        skip_features=skip_features,
        list_location=list_location,
    )
    if undo:
        erasure.undo(request, output)
    else:
        erasure.run(request, output, is_confirmed=yes)
