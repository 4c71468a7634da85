"""Shows the monitor's findings and their incidents on the terminal."""

from collections.abc import Iterator, Sequence
from pathlib import Path

from rich.console import Group, RenderableType
from rich.text import Text
from sluice.services.installation.target import Target
from sluice.services.messages.text import hide_passwords
from sluice.services.monitor import wording
from sluice.services.monitor.incidents import (
    Incident,
    get_incident,
    incident_to_dict,
    list_incidents,
    record_action,
    suggest_commands,
)
from sluice.services.monitor.view import (
    OUTDATED,
    ColumnStatus,
    MonitorStatus,
    MonitorView,
    read_views,
    watch_views,
)
from sluice.services.monitor.wording import (
    TIMELINE_HEAD,
    format_facts,
    format_time,
    format_timeline,
)

from sluice_cli.options import Output
from sluice_cli.output import (
    TitledPanel,
    console,
    print_json,
    print_progress,
    render_state,
    render_table,
)

MAX_COLUMNS = 8
"""The number of columns shown, chosen so that the whole view fits on one screen."""


def show_monitors(
    target: Target, name: str, output: Output, *, report: Path | None, watch: bool
) -> None:
    """Show the findings for one deployment, or for all if `name` is empty."""
    for views in watch_views(target, name) if watch else [read_views(target, name)]:
        if output is Output.JSON:
            print_json(views[0].to_dict() if name else [view.to_dict() for view in views])
        else:
            if watch and console.is_terminal:
                console.clear()
            _print_views(views, name)
        if report is not None:
            _write_report(report, target, views[0])


def _print_views(views: list[MonitorView], name: str) -> None:
    if name:
        print_monitor(views[0])
    else:
        console.print(render_monitors(views))


def _write_report(path: Path, target: Target, view: MonitorView) -> None:
    from sluice.services.monitor import report  # noqa: PLC0415 - slow to import

    report.write_page(path, report.render_report(target, view))
    print_progress(f"wrote {path}")


def render_columns(
    columns: Sequence[ColumnStatus],
    most: int = MAX_COLUMNS,
    *,
    answers: Sequence[ColumnStatus] = (),
    total: int = 0,
) -> RenderableType:
    """Render the top-ranked of the `total` monitored inputs, and the outputs."""
    ranked = wording.rank_columns(columns)
    rows = wording.format_inputs(ranked[:most])
    rest = max(total, len(ranked)) - len(rows)
    rows += wording.format_answers(answers)
    table = render_table(wording.COLUMN_HEAD, rows)
    if not rest:
        return table
    alarms = sum(column.alarm and not column.ignored for column in ranked[most:])
    among = f", at least {alarms} with an alarm" if alarms else ""
    return Group(table, Text(f"inputs not shown: {rest}{among}", "dim"))


def render_monitors(views: Sequence[MonitorView]) -> RenderableType:
    """Render one row per deployment."""
    if not views:
        return Text("no deployments")
    return render_table(
        ("name", "state", "rows", "incident", "finding"),
        (
            (v.name, v.state, f"{v.status.rows:,}", v.status.incident, v.message)
            if v.status
            else (v.name, v.state, "-", "", v.message)
            for v in views
        ),
    )


def print_monitor(view: MonitorView) -> None:
    """Print one deployment's findings, with the next command outside the frame for copying."""
    status = view.status
    title = [view.name, *((status.revision, hide_passwords(status.uri)) if status else ())]
    panel = TitledPanel(
        " · ".join(filter(None, title)),
        Text.assemble(render_state(view.state), "  ", view.message),
        *([Text(f"recorded inputs: {view.recording}")] if view.recording else ()),
        *(_render_status(status, is_outdated=view.state == OUTDATED) if status else ()),
    )
    console.print(panel)
    if view.next_command:
        console.print(Text(f"next: {view.next_command}"), soft_wrap=True)


def _render_status(status: MonitorStatus, *, is_outdated: bool) -> Iterator[RenderableType]:
    yield Text(wording.format_traffic(status), "dim")
    why = "; the alarm was dismissed, or is minor and new" if status.state == "Alarm" else ""
    yield Text(f"incident: {status.incident or 'none open' + why}")
    if status.retraining:
        yield Text(f"retraining: {status.retraining}")
    yield ""
    yield render_table(wording.SIGNAL_HEAD, wording.format_signals(status, is_outdated=is_outdated))
    if status.inputs or status.answers:
        yield ""
        yield render_columns(status.inputs, answers=status.answers, total=status.input_count)
    if figures := wording.list_figures(status):
        yield ""
        yield render_table(wording.FIGURE_HEAD, wording.format_figures(status))
        yield from (Text(f"{one.name}: {one.message}", "yellow") for one in figures if one.message)
    if segments := wording.format_segments(status)[:MAX_COLUMNS]:
        yield ""
        yield render_table(wording.SEGMENT_HEAD, segments)
        if (rest := status.segment_count - len(segments)) > 0:
            yield Text(f"segments not shown: {rest}", "dim")
    if earlier := wording.format_earlier(status):
        yield ""
        yield render_table(wording.EARLIER_HEAD, earlier)
    yield from _render_skew(status)


def _render_skew(status: MonitorStatus) -> Iterator[RenderableType]:
    for head, rows in (
        (wording.SKEW_HEAD, wording.format_skew(status)),
        (wording.SKEW_EXAMPLE_HEAD, wording.format_skew_examples(status)),
    ):
        if rows:
            yield ""
            yield render_table(head, rows)
    yield from (Text(note, "yellow") for note in wording.list_skew_notes(status))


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
