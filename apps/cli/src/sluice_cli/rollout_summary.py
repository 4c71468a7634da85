"""Renders the default view of a rollout, within 100 columns and without statistics."""

from collections.abc import Iterator, Sequence

from rich.text import Text
from sluice.services.installation.target import Target
from sluice.services.messages.text import to_one_line
from sluice.services.messages.wrapping import wrap_command, wrap_text
from sluice.services.rollouts.gate_line import GateLine, fold_gates
from sluice.services.rollouts.next_action import NextAction
from sluice.services.rollouts.summary import RolloutSummary
from sluice.services.rollouts.view import RolloutView, list_revision_rows

from sluice_cli.rollout_view import PHASE_STYLES

MAX_NAME_COLUMN = 24
"""A longer name of a gate does not widen the column for the others."""
_STYLES = {"bad": "bold red", "warn": "yellow", "active": "cyan", "good": "green", "plain": ""}


def render_summary(
    target: Target | None, view: RolloutView, summary: RolloutSummary, width: int, height: int = 0
) -> Text:
    """Render a rollout, with advice for `target`. Omit the last gates if they exceed `height`."""

    def wrap(texts: Sequence[str], style: str = "") -> list[Text]:
        return [Text(wrap_text(to_one_line(one), width), style) for one in texts if one]

    head = [
        *wrap([f"{view['name']}: {summary.state}"], choose_style(view, summary)),
        *wrap(summary.alerts, "red"),
        *wrap(summary.outcome),
        *wrap(summary.blockers, "yellow"),
    ]
    facts = wrap([*(() if view.get("logOnly") else _list_revisions(view)), *summary.notes])
    advice = target and summary.action and format_action(target, summary.action, width)
    action = [Text(advice, "bold")] if advice else []
    for lead, one in zip(("Faster", "Or"), summary.shortcuts, strict=False):
        action += [Text(format_action(target, one, width, lead))] if target else []
    folded = fold_gates(summary.gates)
    shown = [one for one in summary.gates if not (folded and one.is_quiet)]
    gates = [*_render_gates(shown, width), *wrap([folded])]
    for count in range(len(gates), -1, -1):
        more = f"and {len(gates) - count} more" if gates[count:] else ""
        timers = wrap([more, summary.estimate, summary.timeout])
        blocks = (head, [*gates[:count], *timers], facts, action)
        text = Text("\n\n").join(Text("\n").join(block) for block in blocks if block)
        if not height or text.plain.count("\n") < height:
            break
    return text


def choose_style(view: RolloutView, summary: RolloutSummary) -> str:
    """Return the colour of a state. Only harm to clients now is red."""
    if summary.alerts:
        return "bold red"
    if summary.blockers or view["phase"] == "RolledBack":
        return "bold yellow"
    return PHASE_STYLES.get(view["phase"], "bold cyan")


def format_action(target: Target, action: NextAction, width: int, lead: str = "Next") -> str:
    """Format an instruction, with its command on a separate line."""
    if not action.words:
        return wrap_text(f"{lead}: {action.text}.", width)
    command = wrap_command(target.format_command(*action.words), width)
    return f"{wrap_text(f'{lead}: {action.text}:', width)}\n{command}"


def _render_gates(gates: Sequence[GateLine], width: int) -> Iterator[Text]:
    names = max((len(one.name) for one in gates if len(one.name) <= MAX_NAME_COLUMN), default=0)
    labels = max((len(one.label) for one in gates), default=0)
    indent = names + labels + 4
    for one in gates:
        line = f"{one.name:{names}}  {one.label:{labels}}  {to_one_line(one.text)}"
        wrapped = wrap_text(line, width, " " * (indent if indent < width / 2 else 2))
        yield Text(wrapped, _STYLES[one.tone])


def _list_revisions(view: RolloutView) -> Iterator[str]:
    for one in list_revision_rows(view):
        facts = (
            "traffic unknown" if one.observed is None else f"{one.observed}% of the traffic",
            f"{one.desired}% desired" if one.observed not in {None, one.desired} else "",
            f"{one.mirrored}% mirrored to it" if one.mirrored else "",
            "" if one.is_ready else "not ready",
        )
        yield f"{one.role}: {one.model} ({one.name}), {', '.join(filter(None, facts))}"
