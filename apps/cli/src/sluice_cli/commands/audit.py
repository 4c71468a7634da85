"""`sluice audit`: query, verify and maintain the audit log."""

import gc
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer
from sluice.services.installation.target import DEFAULT_WORKSPACE, Target

from sluice_cli.commands.ledger import LedgerOption
from sluice_cli.options import (
    Output,
    OutputOption,
    WorkspaceOption,
    complete_deployment,
    with_options,
    with_target_excluding,
)

if TYPE_CHECKING:
    from sluice.services.audit_log.verification import AuditVerification

    from sluice_cli.audit_trail import Session

app = typer.Typer(help="Inspect and verify the audit log.", no_args_is_help=True)

_questions = typer.Typer()
_TIMES = "2026-03-01, '2026-03-01 14:30', 'yesterday 9:00' or '3h ago'"
_MODEL = "models:/NAME/VERSION, a revision, or a digest or its first 8 digits"
_KINDS = (
    *("training", "registration", "deployment", "approval", "clearance", "action", "verdict"),
    *(
        "record",
        "traffic",
        "features",
        "backtest",
        "policy",
        "override",
        "token",
        "erasure",
        "restore",
        "gap",
        "key",
        "redaction",
    ),
)
DeploymentOption = Annotated[
    str | None,
    typer.Option(
        "--deployment", "-d", help="only this deployment", autocompletion=complete_deployment
    ),
]
ZoneOption = Annotated[
    str | None,
    typer.Option(
        "--timezone",
        help="zone of the times that you type and see, such as UTC or Europe/Berlin",
        show_default="this machine's",
    ),
]
SinceOption = Annotated[str | None, typer.Option("--since", help=f"the start, such as {_TIMES}")]
UntilOption = Annotated[str | None, typer.Option("--until", help="the end; a day is included")]


app.add_typer(_questions)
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
    from sluice.services.audit_log.events import redact_entries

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
    from sluice.services.audit_log.events import record_restore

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


def _complete_kind(incomplete: str) -> list[str]:
    return [kind for kind in _KINDS if kind.startswith(incomplete)]


def _open(
    target: Target,
    timezone: ZoneOption = None,
    ledger: LedgerOption = None,
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    output: OutputOption = Output.TEXT,
) -> "Session":
    from sluice.services.audit_trail.times import parse_zone
    from sluice.services.audit_trail.trail import AuditSource
    from sluice.services.audit_trail.wording import Wording

    from sluice_cli.audit_trail import Session

    gc.set_threshold(50_000)  # each full collection would scan all entries again
    source = AuditSource(target=target, url=ledger, workspace=workspace)
    return Session(source=source, words=Wording(parse_zone(timezone)), output=output)


_with_session = with_options("session", _open)


@_questions.command()
@with_target_excluding("ledger")
@_with_session
def inventory(session: "Session") -> None:
    """List the models that serve now, with their owners, risk classes and approvers."""
    from sluice.services.audit_trail.questions import list_inventory

    session.print_serving(list_inventory(session.source))


@_questions.command()
@with_target_excluding("ledger")
@_with_session
def at(
    time: Annotated[list[str], typer.Argument(help=f"a day or a moment, such as {_TIMES}")],
    *,
    deployment: DeploymentOption = None,
    session: "Session",
) -> None:
    """Show which models served at a time or on a day, also in deleted deployments."""
    from sluice.services.audit_trail.questions import find_serving
    from sluice.services.audit_trail.times import parse_period

    period = parse_period(" ".join(time), session.words.zone)
    session.print_serving(find_serving(session.source, period, deployment))


@_questions.command()
@with_target_excluding("ledger")
@_with_session
def request(
    request_id: Annotated[str, typer.Argument(metavar="ID", help="the ID of the request")],
    *,
    deployment: DeploymentOption = None,
    session: "Session",
) -> None:
    """Trace a prediction back to its model, approvals, training run and data."""
    from sluice.services.audit_trail.questions import trace_request

    session.print_request(trace_request(session.source, request_id, deployment))


@_questions.command("model")
@with_target_excluding("ledger")
@_with_session
def show_model(
    model: Annotated[str, typer.Argument(help=_MODEL)],
    *,
    deployment: DeploymentOption = None,
    session: "Session",
) -> None:
    """Show who trained a model, who approved it, and on what evidence."""
    from sluice.services.audit_trail.questions import trace_model

    session.print_model(trace_model(session.source, model, deployment))


@_questions.command()
@with_target_excluding("ledger")
@_with_session
def exceptions(
    *,
    deployment: DeploymentOption = None,
    since: SinceOption = None,
    until: UntilOption = None,
    session: "Session",
) -> None:
    """List overrides, skipped steps, manual promotions and unapproved stable models."""
    from sluice.services.audit_trail.questions import list_exceptions
    from sluice.services.audit_trail.times import parse_range

    ends = parse_range(since, until, session.words.zone)
    session.print_exceptions(list_exceptions(session.source, deployment, *ends))


@_questions.command("log")
@with_target_excluding("ledger")
@_with_session
def show_log(
    *,
    deployment: DeploymentOption = None,
    kind: Annotated[
        list[str] | None,
        typer.Option(
            "--kind", help="only this kind of entry; repeatable", autocompletion=_complete_kind
        ),
    ] = None,
    model: Annotated[str, typer.Option("--model", help=f"only this model: {_MODEL}")] = "",
    since: SinceOption = None,
    until: UntilOption = None,
    limit: Annotated[
        int, typer.Option("--limit", min=0, help="show the last N entries; 0 shows all")
    ] = 100,
    session: "Session",
) -> None:
    """List the entries of the audit log."""
    from sluice.services.audit_trail.questions import EntryFilter, read_entries
    from sluice.services.audit_trail.times import parse_range

    start, end = parse_range(since, until, session.words.zone)
    wanted = EntryFilter(
        name=deployment or "", kinds=kind or (), model=model, since=start, until=end, limit=limit
    )
    session.print_entries(read_entries(session.source, wanted), limit)


@_questions.command()
@with_target_excluding("ledger")
@_with_session
def export(
    name: Annotated[
        str, typer.Argument(help="name of the deployment", autocompletion=complete_deployment)
    ],
    *,
    to: Annotated[
        Path | None, typer.Option("--to", help="a new folder", show_default="NAME-dossier")
    ] = None,
    model: Annotated[
        str, typer.Option("--model", help=_MODEL, show_default="the last stable model")
    ] = "",
    no_log: Annotated[
        bool, typer.Option("--no-log", help="omit the log for offline verification")
    ] = False,
    session: "Session",
) -> None:
    """Write a printable dossier of a model, with its gaps and the files to verify it offline.

    The dossier follows the order of Annex IV of the EU AI Act, and is not a conformity assessment.
    The exit code is 1 if the log was not verified.
    """
    from sluice.services.audit_trail.dossier import DossierOptions, export_dossier

    options = DossierOptions(
        name=name,
        folder=to or Path(f"{name}-dossier"),
        model=model,
        zone=session.words.zone,
        with_log=not no_log,
    )
    dossier = export_dossier(session.source, options)
    session.print_dossier(dossier)
    raise typer.Exit(0 if dossier.verified else 1)
