"""`sluice gc`, `sluice ledger retention` and `archive`: limit the data of local mode."""

from typing import Annotated

import typer
from sluice.services import defaults
from sluice.services.installation.target import DEFAULT_WORKSPACE, Target

from sluice_cli.options import Output, OutputOption, WorkspaceOption, with_target


@with_target
def gc(
    target: Target,
    *,
    older_than: Annotated[
        str,
        typer.Option("--older-than", metavar="AGE", help="how long a file must have been unused"),
    ] = defaults.GC_OLDER_THAN,
    models: Annotated[
        bool,
        typer.Option(
            "--models",
            help="also delete model versions that are not deployed, have no alias and are not the"
            " newest",
        ),
    ] = False,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="only show what would be deleted")
    ] = False,
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    output: OutputOption = Output.TEXT,
) -> None:
    """Free the disk space of old step outputs, reports, logs and expired predictions.

    Deployed and aliased models, files that are in use, and the audit log are never deleted.
    """
    from sluice.services.erasure.garbage import collect_garbage
    from sluice_base.text import format_size

    from sluice_cli.output import print_json, print_text

    result = collect_garbage(target, workspace, older_than, models=models, dry_run=dry_run)
    if output is Output.JSON:
        print_json(result.to_dict())
        return
    headline = f"{'Would free' if dry_run else 'Freed'} {format_size(result.size)}"
    print_text(
        headline if result.freed else f"Found nothing to delete that is older than {older_than}"
    )
    for one in result.freed:
        size = "" if one.size is None else format_size(one.size)
        print_text(f"  {one.kind:18}{one.count:>10,}{size:>12}".rstrip())
    if result.models:
        print_text(f"Model versions: {', '.join(result.models)}")
    for reason in result.skipped:
        print_text(f"Skipped {reason}")


@with_target
def retention(
    target: Target,
    days: Annotated[
        str | None,
        typer.Argument(help="new period in days, or `off` for no limit", show_default=False),
    ] = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Show or set how long the local ledger keeps predictions, labels and events.

    `sluice up` deletes older records every hour, and `sluice gc` deletes them at once.
    """
    from sluice.services.installation.local.retention import get_retention, set_retention
    from sluice.services.messages.text import format_count

    from sluice_cli.output import print_result

    if days is not None:
        if days != "off" and not days.removesuffix("d").isdecimal():
            raise typer.BadParameter(f"{days}: expected a number of days, such as 90, or `off`")
        set_retention(target, None if days == "off" else int(days.removesuffix("d")))
    kept = get_retention(target)
    period = f"for {format_count(kept, 'day')}" if kept else "without a time limit"
    print_result({"days": kept}, [f"The ledger keeps predictions {period}"], output)


@with_target
def archive(
    target: Target,
    location: Annotated[
        str | None,
        typer.Argument(help="a directory, `s3://BUCKET/PATH`, or `off`", show_default=False),
    ] = None,
    *,
    sample_rate: Annotated[
        float | None,
        typer.Option(help="share of the predictions that the database keeps, such as 0.01"),
    ] = None,
    deployment: Annotated[
        str | None, typer.Option(help="set the sample rate of this deployment only")
    ] = None,
    flush: Annotated[
        bool, typer.Option("--flush", help="write the waiting predictions now")
    ] = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """Show or set where the local ledger archives every prediction as Parquet.

    `sluice up` writes the files within ten minutes. Gates and the monitor judge the sample.
    """
    from sluice.services.installation.local.archive import configure_archive, format_archive

    from sluice_cli.output import print_result

    status = configure_archive(
        target, location, sample_rate=sample_rate, deployment=deployment, flush=flush
    )
    print_result(status, format_archive(status), output)
