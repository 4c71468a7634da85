"""`sluice incidents`: inspect and update the incidents that alarms open."""

from typing import Annotated

import typer
from sluice.services.installation.target import Target

from sluice_cli.options import (
    Output,
    OutputOption,
    complete_deployment,
    is_typed,
    read_target,
    with_target,
)

app = typer.Typer(help="List, inspect, acknowledge and close incidents.")


def _complete_incident(context: typer.Context, incomplete: str) -> list[str]:
    from sluice.services.rollouts.completion import complete_incidents

    return complete_incidents(read_target(context), incomplete)


IncidentArgument = Annotated[
    str,
    typer.Argument(help="name of the Incident: DEPLOYMENT-N", autocompletion=_complete_incident),
]
ReasonOption = Annotated[
    str, typer.Option("--reason", "-m", help="text to store with the incident")
]


@app.callback(invoke_without_command=True)
@with_target
def list_incidents(
    target: Target,
    line: typer.Context,
    deployment: Annotated[
        str,
        typer.Option(
            help="list only this deployment's incidents", autocompletion=complete_deployment
        ),
    ] = "",
    only_open: Annotated[bool, typer.Option("--open", help="list only open incidents")] = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """List all incidents, open ones first, if no subcommand is given."""
    if line.invoked_subcommand is None:
        from sluice_cli.monitor import show_incidents

        show_incidents(target, deployment, output, only_open=only_open)
        return
    # Ignoring an option such as `--context` would make the subcommand act on the wrong target.
    if any(is_typed(line, name) for name in line.params):
        raise typer.BadParameter(f"put the options after `{line.invoked_subcommand}`")


@app.command()
@with_target
def get(target: Target, name: IncidentArgument, output: OutputOption = Output.TEXT) -> None:
    """Show what caused an incident and what has happened since."""
    from sluice_cli.monitor import show_incident

    show_incident(target, name, output)


def _add_command(command: str, verb: str, text: str) -> None:
    @app.command(command, help=text)
    @with_target
    def act(
        target: Target,
        name: IncidentArgument,
        reason: ReasonOption = "",
        output: OutputOption = Output.TEXT,
    ) -> None:
        from sluice_cli.monitor import act_on_incident

        act_on_incident(target, name, verb, reason, output)


_add_command("ack", "Acknowledge", "Acknowledge an incident to show that you are handling it.")
_add_command("note", "Note", "Add the text of -m to an incident as a note.")
_add_command(
    "close",
    "Close",
    "Close an incident. Its alarms open a new one only if they double, or clear and recur.",
)
