"""`sluice approvals`, `approve`, `reject`, `revoke` and `override`."""

from enum import StrEnum
from typing import Annotated, Any

import typer
from sluice.services.installation.target import Target

from sluice_cli.commands.rollout import NameArgument
from sluice_cli.options import (
    Command,
    Output,
    OutputOption,
    complete_deployment,
    with_options,
    with_target,
)


class Role(StrEnum):
    """The values of --role."""

    OWNER = "owner"
    VALIDATOR = "validator"
    TESTER = "tester"


RoleOption = Annotated[
    Role, typer.Option("--role", case_sensitive=False, help="the role in which you decide")
]
ReasonOption = Annotated[str, typer.Option("--reason", help="the reason, which is recorded")]
StableOption = Annotated[
    bool, typer.Option("--stable", help="select the stable model instead of the desired one")
]
DigestOption = Annotated[
    str, typer.Option("--digest", help="fail unless the model package has this digest")
]
PolicyDigestOption = Annotated[
    str, typer.Option("--policy-digest", help="fail unless the rollout policy has this digest")
]
AsOption = Annotated[
    str | None,
    typer.Option("--as", metavar="NAME", help="local mode: name to record; defaults to your login"),
]
YesOption = Annotated[
    bool, typer.Option("--yes", "-y", help="do not ask for confirmation; implied by both digests")
]


def _prepare_decision(
    target: Target,
    stable: StableOption = False,
    digest: DigestOption = "",
    policy_digest: PolicyDigestOption = "",
    by: AsOption = None,
    yes: YesOption = False,
    output: OutputOption = Output.TEXT,
) -> Command:
    """Return a function that shows a deployment's request and records a decision about it."""
    from sluice.services.approvals.decisions import parse_intent

    from sluice_cli.approvals import Selection, decide

    def record(name: str, decision: str, **details: Any) -> None:
        intent = parse_intent(target, decision, by=by, **details)
        decide(target, Selection(name, stable, digest, policy_digest, yes), intent, output)

    return record


@with_target
def approvals(
    target: Target,
    name: Annotated[
        str,
        typer.Argument(help="show one deployment's evidence", autocompletion=complete_deployment),
    ] = "",
    stable: StableOption = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """List the models that wait for approval, with their unmet conditions."""
    from sluice_cli.approvals import show_request, show_waiting

    if name:
        show_request(target, name, output, stable=stable)
    elif stable:
        raise typer.BadParameter("--stable selects a model of one deployment; specify its name")
    else:
        show_waiting(target, output)


@with_target
@with_options("decide", _prepare_decision)
def approve(
    name: NameArgument,
    role: RoleOption,
    reason: ReasonOption,
    expires: Annotated[
        str | None, typer.Option(metavar="DURATION", help="how long it is valid, such as 30d")
    ] = None,
    *,
    decide: Command,
) -> None:
    """Show the evidence for a model, and approve exactly that model and rollout policy."""
    decide(name, "Approve", role=role, reason=reason, expires=expires)


@with_target
@with_options("decide", _prepare_decision)
def reject(
    name: NameArgument,
    role: RoleOption,
    reason: ReasonOption,
    *,
    decide: Command,
) -> None:
    """Reject a model. Only a later approval by the same person lifts the rejection."""
    decide(name, "Reject", role=role, reason=reason)


@with_target
@with_options("decide", _prepare_decision)
def revoke(
    name: NameArgument,
    reason: ReasonOption,
    role: Annotated[
        Role | None, typer.Option(case_sensitive=False, help="revoke all approvals in this role")
    ] = None,
    is_override: Annotated[
        bool, typer.Option("--override", help="end the emergency override instead")
    ] = False,
    *,
    decide: Command,
) -> None:
    """Revoke a model's approvals. A candidate stops, and a stable model gets an incident."""
    if (role is not None) == is_override:
        raise typer.BadParameter("specify either --role or --override")
    decide(name, "Revoke", role=role, reason=reason)


@with_target
@with_options("decide", _prepare_decision)
def override(
    name: NameArgument,
    reason: ReasonOption,
    expires: Annotated[
        str, typer.Option(metavar="DURATION", help="how long it is valid; at most 24h")
    ],
    *,
    decide: Command,
) -> None:
    """Waive unmet conditions in an emergency. Gates still apply, and an incident opens."""
    decide(name, "Override", role=None, reason=reason, expires=expires)
