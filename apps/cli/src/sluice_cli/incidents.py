"""Prints the results of `sluice incidents`."""

from rich.console import RenderableType
from rich.text import Text
from sluice.services.installation.target import Target
from sluice.services.monitor.incidents import (
    Incident,
    get_incident,
    incident_to_dict,
    list_incidents,
    record_action,
    suggest_commands,
)
from sluice.services.monitor.wording import (
    TIMELINE_HEAD,
    format_facts,
    format_time,
    format_timeline,
)

from sluice_cli.monitor import render_columns
from sluice_cli.options import Output
from sluice_cli.output import TitledPanel, console, print_json, render_state, render_table


def show_incidents(target: Target, deployment: str, output: Output, *, only_open: bool) -> None:
    """Print one line per incident."""
    incidents, problems = list_incidents(target, deployment, only_open=only_open)
    if output is Output.JSON:
        print_json([incident_to_dict(one) for one in incidents])
    elif incidents:
        head = ("name", "state", "severity", "opened", "owner", "summary")
        console.print(render_table(head, map(_format_row, incidents)))
    elif not problems:
        console.print("no open incidents" if only_open else "no incidents")


def show_incident(target: Target, name: str, output: Output) -> None:
    """Print an incident with its evidence and timeline."""
    incident = get_incident(target, name)
    if output is Output.JSON:
        print_json(incident_to_dict(incident))
        return
    console.print(_render_incident(incident))
    if link := incident.status.runbook:
        console.print(f"runbook: {link}", markup=False, soft_wrap=True)
    for words in suggest_commands(incident):
        console.print(f"next: {target.format_command(*words)}", markup=False, soft_wrap=True)


def act_on_incident(target: Target, name: str, verb: str, reason: str, output: Output) -> None:
    """Record the user's action on an incident, and confirm it."""
    incident = record_action(target, name, verb, reason, "-m")
    if output is Output.JSON:
        print_json(incident_to_dict(incident))
    else:
        user = incident.spec.actions[-1].by
        console.print(f"{name}: recorded {verb} by {user}", markup=False, soft_wrap=True)


def _format_row(incident: Incident) -> tuple[str, ...]:
    name, status = incident.metadata.name, incident.status
    opened = format_time(status.opened_at)
    return (name, status.state, status.severity, opened, status.owner, status.summary)


def _render_incident(incident: Incident) -> RenderableType:
    status = incident.status
    evidence = (
        "",
        Text("columns at the time of their alarm:", "dim"),
        render_columns(status.evidence, len(status.evidence)),
    )
    return TitledPanel(
        f"{incident.metadata.name} · {incident.spec.revision}",
        Text.assemble(render_state(status.state), "  ", status.summary),
        Text(format_facts(incident), "dim"),
        *(("", Text("\n".join(status.diagnosis))) if status.diagnosis else ()),
        *(evidence if status.evidence else ()),
        "",
        render_table(TIMELINE_HEAD, format_timeline(incident)),
    )
