"""`sluice approvals`, `approve`, `reject`, `revoke` and `override`."""

from enum import StrEnum
from typing import Annotated

import typer
from sluice.services.installation.target import Target

from sluice_cli.commands.rollout import NameArgument
from sluice_cli.options import (
    Output,
    OutputOption,
    complete_deployment,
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
def approve(  # noqa: PLR0913, PLR0917 - each is an option of the command
    target: Target,
    name: NameArgument,
    role: RoleOption,
    reason: ReasonOption,
    expires: Annotated[
        str | None, typer.Option(metavar="DURATION", help="how long it is valid, such as 30d")
    ] = None,
    stable: StableOption = False,
    digest: DigestOption = "",
    policy_digest: PolicyDigestOption = "",
    by: AsOption = None,
    yes: YesOption = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """Show the evidence for a model, and approve exactly that model and rollout policy."""
    from sluice.services.approvals.decisions import parse_intent

    from sluice_cli.approvals import Selection, decide

    intent = parse_intent(target, "Approve", role=role, reason=reason, expires=expires, by=by)
    decide(target, Selection(name, stable, digest, policy_digest, yes), intent, output)


@with_target
def reject(  # noqa: PLR0913, PLR0917 - each is an option of the command
    target: Target,
    name: NameArgument,
    role: RoleOption,
    reason: ReasonOption,
    stable: StableOption = False,
    digest: DigestOption = "",
    policy_digest: PolicyDigestOption = "",
    by: AsOption = None,
    yes: YesOption = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """Reject a model. Only a later approval by the same person lifts the rejection."""
    from sluice.services.approvals.decisions import parse_intent

    from sluice_cli.approvals import Selection, decide

    intent = parse_intent(target, "Reject", role=role, reason=reason, by=by)
    decide(target, Selection(name, stable, digest, policy_digest, yes), intent, output)


@with_target
def revoke(  # noqa: PLR0913, PLR0917 - each is an option of the command
    target: Target,
    name: NameArgument,
    reason: ReasonOption,
    role: Annotated[
        Role | None, typer.Option(case_sensitive=False, help="revoke all approvals in this role")
    ] = None,
    is_override: Annotated[
        bool, typer.Option("--override", help="end the emergency override instead")
    ] = False,
    stable: StableOption = False,
    digest: DigestOption = "",
    policy_digest: PolicyDigestOption = "",
    by: AsOption = None,
    yes: YesOption = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """Revoke a model's approvals. A candidate stops, and a stable model gets an incident."""
    from sluice.services.approvals.decisions import parse_intent

    from sluice_cli.approvals import Selection, decide

    if (role is not None) == is_override:
        raise typer.BadParameter("specify either --role or --override")
    intent = parse_intent(target, "Revoke", role=role, reason=reason, by=by)
    decide(target, Selection(name, stable, digest, policy_digest, yes), intent, output)


@with_target
def override(  # noqa: PLR0913, PLR0917 - each is an option of the command
    target: Target,
    name: NameArgument,
    reason: ReasonOption,
    expires: Annotated[
        str, typer.Option(metavar="DURATION", help="how long it is valid; at most 24h")
    ],
    stable: StableOption = False,
    digest: DigestOption = "",
    policy_digest: PolicyDigestOption = "",
    by: AsOption = None,
    yes: YesOption = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """Waive unmet conditions in an emergency. Gates still apply, and an incident opens."""
    from sluice.services.approvals.decisions import parse_intent

    from sluice_cli.approvals import Selection, decide

    intent = parse_intent(target, "Override", role=None, reason=reason, expires=expires, by=by)
    decide(target, Selection(name, stable, digest, policy_digest, yes), intent, output)
