"""The commands of `sluice audit` that answer questions from the log."""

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
    from sluice_cli.audit_trail import Session

app = typer.Typer()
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


@app.command()
@with_target_excluding("ledger")
@_with_session
def inventory(session: "Session") -> None:
    """List the models that serve now, with their owners, risk classes and approvers."""
    from sluice.services.audit_trail.questions import list_inventory

    session.print_serving(list_inventory(session.source))


@app.command()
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


@app.command()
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


@app.command("model")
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


@app.command()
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


@app.command("log")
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


@app.command()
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
