"""Renders a rollout for --verbose: desired and observed traffic, and each gate's evidence."""

from collections.abc import Iterator, Mapping
from typing import Any

from rich.console import RenderableType
from rich.table import Table
from rich.text import Text
from sluice.services.rollouts.view import (
    SHARE_METRICS,
    RolloutView,
    describe_concern,
    describe_model,
    describe_overturned,
    list_awaited_gates,
    list_notes,
    list_revision_rows,
    name_models,
)

from sluice_cli.output import TitledPanel

MAX_SEGMENT_ROWS = 12
"""The maximum number of segments shown per gate."""
PHASE_STYLES = {
    "Healthy": "bold green",
    "RolledBack": "bold red",
    "RollingBack": "bold red",
    "Failed": "bold red",
    "Degraded": "bold red",
    "Stopped": "bold yellow",
    "Recommended": "bold green",
    "NotRecommended": "bold yellow",
    "Paused": "bold yellow",
}
_VERDICT_STYLES = {"Harm": "bold red", "Safe": "bold green", "Inconclusive": "yellow"}


def render_rollout(view: RolloutView) -> RenderableType:
    """Render the full view of one deployment."""
    body: list[RenderableType] = [_format_headline(view)]
    body += [] if view.get("logOnly") else [_traffic_table(view)]
    body += (
        Text(f"{'hold' if one.get('blocking') else 'later'}: {one['message']}")
        for one in view.get("holds", ())
    )
    if view["gates"]:
        body.append(_render_gates(view))
    if any("segments" in gate for gate in view["gates"]):
        body.append(_segments_table(view))
    if "stream" in view:
        body += _render_stream(view["stream"])
    if "governance" in view:
        body += _render_governance(view)
    if view["error"]:
        body.append(Text(f"engine: {view['error']}", style="red"))
    body += (
        Text(f"{label}: {one['message']}", style="" if one["status"] else "yellow")
        for label, one in list_notes(view)
    )
    return TitledPanel(f"{view['name']} · attempt {view['attempt']}", *body)


def _format_headline(view: RolloutView) -> Text:
    """Format the phase and step, with the status message below them."""
    step = view["step"]
    text = Text(view["phase"], style=PHASE_STYLES.get(view["phase"], "bold cyan"))
    if step:
        text.append(f"  step {step['index'] + 1}/{step['total']} ({step['title']})", style="cyan")
    text.append(f"\n{name_models(view, view['message'])}", style="default")
    if overturned := describe_overturned(view):
        text.append(f"\n{overturned}", style="red")
    return text


def _traffic_table(view: RolloutView) -> Table:
    table = Table(box=None, padding=(0, 2, 0, 0))
    for column in ("revision", "model", "role", "desired", "observed", "mirror", "ready"):
        table.add_column(column, style="bold" if column == "revision" else "")
    for one in list_revision_rows(view):
        table.add_row(
            one.name,
            Text(describe_model(view, one.name), overflow="fold"),
            one.role,
            f"{one.desired}%",
            "?" if one.observed is None else f"{one.observed}%",
            f"{one.mirrored}%" if one.mirrored else "",
            Text("yes", "green") if one.is_ready else Text("no", "red"),
        )
    return table


def _render_gates(view: RolloutView) -> RenderableType:
    if not view["candidate"] and not any("samples" in gate for gate in view["gates"]):
        names = ", ".join(gate["name"] for gate in view["gates"])
        return Text(f"gates: {names}; not evaluated, because there is no candidate")
    table = Table(box=None, padding=(0, 2, 0, 0))
    for column in ("gate", "role", "verdict", "evidence"):
        table.add_column(column, style="bold" if column == "gate" else "")
    for gate in view["gates"]:
        verdict = Text(gate["verdict"], _VERDICT_STYLES[gate["verdict"]])
        if gate["verdict"] == "Safe" and gate["name"] in list_awaited_gates(view):
            verdict = Text("Waiting", "cyan")
        if concern := describe_concern(gate, view.get("accepted", ())):
            verdict = Text() if gate["verdict"] == "Safe" else verdict.append("\n")
            verdict.append(concern, style="yellow")
        table.add_row(gate["name"], gate["role"], verdict, Text(gate["explanation"]))
    return table


def _render_governance(view: RolloutView) -> Iterator[Text]:
    governance = view["governance"]
    for one in (one for one in view["conditions"] if one["type"] == "Approved"):
        is_clear = one["reason"] == "Approved"
        if one["message"] not in view["message"]:
            yield Text(f"governance: {one['message']}", style="" if is_clear else "yellow")
        if not is_clear and "command" in governance:
            yield Text(f"to see the evidence and how to approve, run `{governance['command']}`")


def _render_stream(stream: Mapping[str, Any]) -> Iterator[RenderableType]:
    style = {True: "red", False: "", None: "yellow"}[stream["lagging"]]
    yield Text(f"stream: {stream['message']}", style=style)
    table = Table(box=None, padding=(0, 2, 0, 0))
    for column in ("worker", "state", "records waiting", "lag"):
        table.add_column(column, style="bold" if column == "worker" else "")
    for one in stream["workers"]:
        state = f"{one['state']} ({one['code']})" if one["code"] else one["state"]
        lag = f"{one['lagRecords']:,}", f"{one['lagSeconds']:,.1f}s"
        # A worker that has not reached its topic reports 0, whatever the backlog.
        is_known = one["state"] == "Running" or one["lagRecords"]
        table.add_row(one["name"], state, *(lag if is_known else ("?", "?")))
    if table.rows:
        yield table


def _segments_table(view: RolloutView) -> Table:
    table = Table(box=None, padding=(0, 2, 0, 0))
    for column in ("gate", "segment", "share", "labels", "stable", "candidate", "verdict"):
        table.add_column(column, style="bold" if column == "gate" else "")
    for gate in view["gates"]:
        segments, digits = (
            gate.get("segments", ()),
            ".1%" if gate["metric"] in SHARE_METRICS else ".4g",
        )
        for one in segments[:MAX_SEGMENT_ROWS]:
            verdict = "unproven" if one["verdict"] == "Inconclusive" else one["verdict"]
            table.add_row(
                gate["name"],
                Text(f"{one['column']}={one['value']}"),
                f"{one['share']:.1%}",
                f"{one['labels']:,}",
                *(f"{one[who]:{digits}}" if who in one else "" for who in ("stable", "candidate")),
                Text(verdict + (" (thin)" if one["thin"] else ""), _VERDICT_STYLES[one["verdict"]]),
            )
        if segments[MAX_SEGMENT_ROWS:]:
            table.add_row(gate["name"], "more: see `sluice rollout explain`")
    return table
