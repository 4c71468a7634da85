"""Renders the monitor's findings on the terminal."""

from collections.abc import Iterable, Iterator, Sequence

from rich.console import Group, RenderableType
from rich.table import Table
from rich.text import Text
from sluice.services.monitor import wording
from sluice.services.monitor.view import OUTDATED, ColumnStatus, MonitorStatus, MonitorView
from sluice.services.text import hide_passwords, to_one_line

from sluice_cli.output import TitledPanel, console

MAX_COLUMNS = 8
"""The number of columns shown, chosen so that the whole view fits on one screen."""
_STYLES = {
    "alarm": "bold red",
    "suspected": "bold yellow",
    "open": "bold red",
    "info": "cyan",
    "ok": "green",
    "closed": "",
    "ignored": "dim",
}


def render_state(state: str) -> Text:
    """Render a state in its colour. States without a style of their own are yellow."""
    return Text(state, _STYLES.get(state.lower(), "yellow"))


def render_table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> Table:
    """Render a table with literal cell text, which wraps instead of being truncated."""
    table = Table(box=None, padding=(0, 2, 0, 0))
    for title in head:
        table.add_column(title, overflow="fold")
    for row in rows:
        cells = zip(head, map(to_one_line, row), strict=True)
        table.add_row(*(render_state(c) if title == "state" else Text(c) for title, c in cells))
    return table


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
