"""`sluice audit`: the group, and its commands that sign, verify and maintain the audit log."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer
from sluice.services.installation.target import Target

from sluice_cli.commands import audit_questions
from sluice_cli.commands.ledger import LedgerOption
from sluice_cli.options import Output, OutputOption, with_target_excluding

if TYPE_CHECKING:
    from sluice.services.audit_log.verification import AuditVerification

app = typer.Typer(help="Inspect and verify the audit log.", no_args_is_help=True)
app.add_typer(audit_questions.app)
ReasonOption = Annotated[str, typer.Option("--reason", help="the reason, which the log keeps")]


@app.command()
@with_target_excluding("ledger", "file")
def verify(
    target: Target,
    *,
    file: Annotated[
        Path | None,
        typer.Option("--file", "-f", help="verify this file from `sluice audit download` offline"),
    ] = None,
    checkpoint: Annotated[
        list[Path] | None,
        typer.Option(
            "--checkpoint",
            help="file of kept checkpoints; repeatable",
            show_default="the installation's own copies",
        ),
    ] = None,
    key: Annotated[
        list[str] | None,
        typer.Option("--key", help="public key that must have signed the log; repeatable"),
    ] = None,
    ledger: LedgerOption = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Check that no entry was changed, removed, reordered or cut off.

    Truncation can be detected only up to a checkpoint that was kept outside the database. The exit
    code is 1 if a problem was found.
    """
    from sluice.services.audit_log.verification import verify_audit_log

    from sluice_cli.output import print_json

    if file and ledger:
        raise typer.BadParameter("--file is verified offline, so omit --ledger")
    result = verify_audit_log(target, ledger, file, checkpoint or (), key or ())
    if output is Output.JSON:
        print_json(result.to_dict())
    else:
        _print_verification(result)
    raise typer.Exit(0 if result.passed else 1)


@app.command("checkpoint")
@with_target_excluding("ledger")
def sign(
    target: Target,
    *,
    to: Annotated[
        Path | None, typer.Option("--to", help="also append the checkpoint to this file")
    ] = None,
    ledger: LedgerOption = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Sign all entries now, and print the checkpoint.

    Keep it where the ledger's administrator cannot change it, and pass it to `sluice audit verify`.
    """
    from sluice.services.audit_log.checkpoints import make_checkpoint

    from sluice_cli.output import print_json, print_progress

    made = make_checkpoint(target, ledger, to)
    if output is Output.JSON:
        signed = made.checkpoint
        fields = {"origin": signed.origin, "entries": signed.size, "time": signed.time.isoformat()}
        print_json(fields | {"key": made.key, "checkpoint": signed.note})
        return
    typer.echo(made.checkpoint.note.encode(), nl=False)
    print_progress(f"Public key: {made.key}")


@app.command()
@with_target_excluding("ledger")
def download(
    target: Target,
    file: Annotated[Path, typer.Argument(help="the JSON Lines file to create")],
    *,
    ledger: LedgerOption = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Write the whole log to a file, which `sluice audit verify --file` checks offline."""
    from sluice.services.audit_log.verification import download_log

    from sluice_cli.output import print_result

    count = download_log(target, ledger, file)
    print_result(
        {"file": file, "entries": count}, [f"Wrote {_format_entries(count)} to {file}"], output
    )


@app.command()
@with_target_excluding("ledger")
def redact(
    target: Target,
    entries: Annotated[list[int], typer.Argument(help="sequence numbers of the entries")],
    *,
    reason: ReasonOption,
    ledger: LedgerOption = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Permanently delete the actor and data of entries, for example if they name a customer.

    The redaction is recorded, and the log still verifies.
    """
    from sluice.services.audit_log.maintenance import redact_entries

    from sluice_cli.output import print_result

    count = redact_entries(target, ledger, entries, reason)
    print_result({"redacted": count}, [f"Redacted {_format_entries(count)}"], output)


@app.command("record-restore")
@with_target_excluding("ledger")
def record(
    target: Target,
    *,
    reason: ReasonOption,
    ledger: LedgerOption = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Record that you restored the ledger's database. `sluice backup restore` does this itself."""
    from sluice.services.audit_log.maintenance import record_restore

    from sluice_cli.output import print_result

    record_restore(target, ledger, reason)
    print_result({"recorded": True}, ["Recorded the restore"], output)


def _print_verification(result: "AuditVerification") -> None:
    from sluice_cli.output import print_text

    if result.passed:
        print_text(f"No problems found in {_format_entries(result.entries)}")
    else:
        print_text(f"Verification failed at entry {result.problems[0].entry}")
    for problem in result.problems:
        print_text(f"  {problem.kind}: {problem.message}")
    places = f" by checkpoints in {', '.join(result.kept_in)}" if result.kept_in else ""
    print_text(f"Signed:     {_format_entries(result.signed)}")
    print_text(f"Confirmed:  {_format_entries(result.confirmed)}{places}")
    print_text(f"Redacted:   {_format_entries(result.redacted)}")
    print_text(f"Public key: {result.key or 'none'}")
    for warning in result.warnings:
        print_text(f"Warning: {warning}")


def _format_entries(count: int) -> str:
    return "1 entry" if count == 1 else f"{count:,} entries"
