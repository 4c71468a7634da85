"""Renders a rollout for the terminal.

The default view fits 100 columns and has no statistics. `--verbose` shows the desired and
observed traffic, and each gate's evidence.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from rich.console import RenderableType
from rich.table import Column, Table
from rich.text import Text
from sluice.services.installation.target import Target
from sluice.services.messages.text import to_one_line
from sluice.services.messages.wrapping import wrap_command, wrap_text
from sluice.services.rollouts.gate_line import (
    NOT_EVALUATED,
    SHARE_METRICS,
    GateLine,
    describe_concern,
    fold_gates,
)
from sluice.services.rollouts.next_action import NextAction
from sluice.services.rollouts.snapshot import Snapshot
from sluice.services.rollouts.summary import RolloutSummary, list_notes, list_revision_rows

from sluice_cli.output import TitledPanel

MAX_NAME_COLUMN = 24
"""A longer name of a gate does not widen the column for the others."""
_STYLES = {"bad": "bold red", "warn": "yellow", "active": "cyan", "good": "green", "plain": ""}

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


def render_summary(
    target: Target | None, snapshot: Snapshot, summary: RolloutSummary, width: int, height: int = 0
) -> Text:
    """Render a rollout, with advice for `target`. Omit the last gates if they exceed `height`."""

    def wrap(texts: Sequence[str], style: str = "") -> list[Text]:
        return [Text(wrap_text(to_one_line(one), width), style) for one in texts if one]

    head = [
        *wrap([f"{snapshot.name}: {summary.state}"], choose_style(snapshot, summary)),
        *wrap(summary.alerts, "red"),
        *wrap(summary.outcome),
        *wrap(summary.blockers, "yellow"),
    ]
    facts = wrap([*_list_revisions(snapshot), *summary.notes])
    advice = target and summary.action and format_action(target, summary.action, width)
    action = [Text(advice, "bold")] if advice else []
    for lead, one in zip(("Faster", "Or"), summary.shortcuts, strict=False):
        action += [Text(format_action(target, one, width, lead))] if target else []
    folded = fold_gates(summary.gates)
    shown = [one for one in summary.gates if not (folded and one.is_quiet)]
    gates = [*_render_gate_summaries(shown, width), *wrap([folded])]
    for count in range(len(gates), -1, -1):
        more = f"and {len(gates) - count} more" if gates[count:] else ""
        timers = wrap([more, summary.estimate, summary.timeout])
        blocks = (head, [*gates[:count], *timers], facts, action)
        text = Text("\n\n").join(Text("\n").join(block) for block in blocks if block)
        if not height or text.plain.count("\n") < height:
            break
    return text


def choose_style(snapshot: Snapshot, summary: RolloutSummary) -> str:
    """Return the colour of a state. Only harm to clients now is red."""
    if summary.alerts:
        return "bold red"
    if summary.blockers or snapshot.phase == "RolledBack":
        return "bold yellow"
    return PHASE_STYLES.get(snapshot.phase, "bold cyan")


def format_action(target: Target, action: NextAction, width: int, lead: str = "Next") -> str:
    """Format an instruction, with its command on a separate line."""
    if not action.words:
        return wrap_text(f"{lead}: {action.text}.", width)
    command = wrap_command(target.format_command(*action.words), width)
    return f"{wrap_text(f'{lead}: {action.text}:', width)}\n{command}"


def _render_gate_summaries(gates: Sequence[GateLine], width: int) -> Iterator[Text]:
    names = max((len(one.name) for one in gates if len(one.name) <= MAX_NAME_COLUMN), default=0)
    labels = max((len(one.label) for one in gates), default=0)
    indent = names + labels + 4
    for one in gates:
        line = f"{one.name:{names}}  {one.label:{labels}}  {to_one_line(one.text)}"
        wrapped = wrap_text(line, width, " " * (indent if indent < width / 2 else 2))
        yield Text(wrapped, _STYLES[one.tone])


def _list_revisions(snapshot: Snapshot) -> Iterator[str]:
    for one in list_revision_rows(snapshot):
        facts = (
            "traffic unknown" if one.observed is None else f"{one.observed}% of the traffic",
            f"{one.desired}% desired" if one.observed not in {None, one.desired} else "",
            f"{one.mirrored}% mirrored to it" if one.mirrored else "",
            "" if one.is_ready else "not ready",
        )
        yield f"{one.role}: {one.model} ({one.name}), {', '.join(filter(None, facts))}"


def render_rollout(target: Target | None, snapshot: Snapshot) -> RenderableType:
    """Render the full view of one deployment."""
    body: list[RenderableType] = [_format_headline(snapshot)]
    body += [] if snapshot.is_log_only else [_traffic_table(snapshot)]
    body += (
        Text(f"{'hold' if one.blocking else 'later'}: {one.message}")
        for one in snapshot.status.holds
    )
    if snapshot.gates:
        body.append(_render_gates(snapshot))
    if any(gate.segments for gate in snapshot.gates):
        body.append(_segments_table(snapshot))
    if snapshot.stream:
        body += _render_stream(snapshot.stream)
    body += _render_governance(target, snapshot)
    if snapshot.error:
        body.append(Text(f"engine: {snapshot.error}", style="red"))
    body += (
        Text(f"{one.label}: {one.message}", style="" if one.is_fine else "yellow")
        for one in list_notes(snapshot, snapshot.message)
    )
    return TitledPanel(f"{snapshot.name} · attempt {snapshot.status.attempt}", *body)


def _format_headline(snapshot: Snapshot) -> Text:
    """Format the phase and step, with the status message below them."""
    text = Text(snapshot.phase, style=PHASE_STYLES.get(snapshot.phase, "bold cyan"))
    if step := snapshot.step:
        text.append(f"  step {step.index + 1}/{step.total} ({step.title})", style="cyan")
    text.append(f"\n{snapshot.name_models(snapshot.message)}", style="default")
    if overturned := snapshot.describe_overturned():
        text.append(f"\n{overturned}", style="red")
    return text


def _start_table(first: str, *others: str) -> Table:
    return Table(Column(first, style="bold"), *others, box=None, padding=(0, 2, 0, 0))


def _traffic_table(snapshot: Snapshot) -> Table:
    table = _start_table("revision", "model", "role", "desired", "observed", "mirror", "ready")
    for one in list_revision_rows(snapshot):
        table.add_row(
            one.name,
            Text(one.source, overflow="fold"),
            one.role,
            f"{one.desired}%",
            "?" if one.observed is None else f"{one.observed}%",
            f"{one.mirrored}%" if one.mirrored else "",
            Text("yes", "green") if one.is_ready else Text("no", "red"),
        )
    return table


def _render_gates(snapshot: Snapshot) -> RenderableType:
    status, gates = snapshot.status, snapshot.gates
    if not status.candidate and not any(gate.message for gate in gates):
        names = ", ".join(gate.name for gate in gates)
        return Text(f"gates: {names}; not evaluated, because there is no candidate")
    table = _start_table("gate", "role", "verdict", "evidence")
    for gate in snapshot.gates:
        verdict = Text(gate.verdict, _VERDICT_STYLES.get(gate.verdict, ""))
        if gate.verdict == "Safe" and gate.name in snapshot.wait.awaited_gates:
            verdict = Text("Waiting", "cyan")
        if concern := describe_concern(gate, status.accepted):
            verdict = Text() if gate.verdict == "Safe" else verdict.append("\n")
            verdict.append(concern, style="yellow")
        table.add_row(gate.name, gate.role, verdict, Text(gate.message or NOT_EVALUATED))
    return table


def _render_governance(target: Target | None, snapshot: Snapshot) -> Iterator[Text]:
    approved = snapshot.find_condition("Approved")
    is_clear = approved.reason in {"", "Approved"}
    if approved.message not in snapshot.message:
        yield Text(f"governance: {approved.message}", style="" if is_clear else "yellow")
    if target and snapshot.status.governance and not is_clear:
        command = target.format_command("approvals", snapshot.name)
        yield Text(f"to see the evidence and how to approve, run `{command}`")


def _render_stream(stream: Mapping[str, Any]) -> Iterator[RenderableType]:
    style = {True: "red", False: "", None: "yellow"}[stream["lagging"]]
    yield Text(f"stream: {stream['message']}", style=style)
    table = _start_table("worker", "state", "records waiting", "lag")
    for one in stream["workers"]:
        state = f"{one['state']} ({one['code']})" if one["code"] else one["state"]
        lag = f"{one['lagRecords']:,}", f"{one['lagSeconds']:,.1f}s"
        # A worker that has not reached its topic reports 0, whatever the backlog.
        is_known = one["state"] == "Running" or one["lagRecords"]
        table.add_row(one["name"], state, *(lag if is_known else ("?", "?")))
    if table.rows:
        yield table


def _segments_table(snapshot: Snapshot) -> Table:
    table = _start_table("gate", "segment", "share", "labels", "stable", "candidate", "verdict")
    for gate in snapshot.gates:
        segments, digits = (
            gate.segments,
            ".1%" if gate.metric in SHARE_METRICS else ".4g",
        )
        for one in segments[:MAX_SEGMENT_ROWS]:
            verdict = "unproven" if one.verdict == "Inconclusive" else one.verdict
            table.add_row(
                gate.name,
                Text(f"{one.column}={one.value}"),
                f"{one.share:.1%}",
                f"{one.labels:,}",
                *("" if who is None else f"{who:{digits}}" for who in (one.stable, one.candidate)),
                Text(verdict + (" (thin)" if one.thin else ""), _VERDICT_STYLES[one.verdict]),
            )
        if segments[MAX_SEGMENT_ROWS:]:
            table.add_row(gate.name, "more: see `sluice rollout explain`")
    return table
