"""Shows and controls the rollouts of a local installation or a cluster."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from rich.live import Live
from rich.markup import escape
from rich.table import Table
from rich.text import Text
from sluice.services.installation.target import Target
from sluice.services.rollouts.actions import ActionResult
from sluice.services.rollouts.status import (
    Snapshot,
    is_over,
    list_views,
    open_rollouts,
    read_snapshot,
    watch_rollout,
)
from sluice.services.rollouts.view import RolloutView, describe_overturned, name_models

from sluice_cli.options import Output
from sluice_cli.output import console, err_console, print_json, print_line, print_warning
from sluice_cli.rollout_view import format_headline, render_rollout

PROMOTED, ROLLED_BACK, UNDECIDED = 0, 2, 3
"""The exit codes for a rollout with `--exit-code`. Exit code 1 means that the command failed."""
CARRIED_OUT, IGNORED = 0, 2
"""The exit codes for an action with `--exit-code`. A pending action gives `UNDECIDED`."""


def report_result(result: ActionResult, output: Output = Output.TEXT) -> int:
    """Print the result of an action, and return the code for `--exit-code`."""
    if output is Output.JSON:
        print_json({"state": result.state, "summary": result.summary, "warning": result.warning})
    elif result.state == "ignored":
        print_warning(f"ignored: {result.warning}")
    else:
        print_line(escape(f"{'done:' if result.state == 'done' else 'requested'} {result.summary}"))
        if result.warning:
            print_warning(result.warning)
    return {"done": CARRIED_OUT, "ignored": IGNORED, "pending": UNDECIDED}[result.state]


def show_all(target: Target, output: Output) -> None:
    """Print one line per deployment."""
    rollouts = open_rollouts(target)
    views = list_views(target, rollouts)
    if output is Output.JSON:
        print_json(views)
        return
    table = Table(box=None, padding=(0, 2, 0, 0))
    for column in ("name", "phase", "step", "weight", "stable", "candidate"):
        table.add_column(column)
    for view in views:
        step = view["step"]
        steps = f"{step['index'] + 1}/{step['total']} {step['title']}" if step else ""
        weight = f"{view['weight']}%" if view["candidate"] else ""
        revisions = (Text(name_models(view, view[role] or "")) for role in ("stable", "candidate"))
        table.add_row(view["name"], view["phase"], steps, weight, *revisions)
    if views:
        console.print(table)
    else:
        print_line(escape(f"no deployments in {rollouts.place}"))
    for view in views:
        for text, style in _list_problems(view):
            console.print(Text(f"{view['name']}: {text}", style), soft_wrap=True)


def _list_problems(view: RolloutView) -> Iterator[tuple[str, str]]:
    """Yield what needs attention, with its style."""
    if waiting := view.get("governance", {}).get("waiting"):
        command = view["governance"]["command"]
        yield f"{waiting} is waiting for clearance; see `{command}`", "yellow"
    if overturned := describe_overturned(view):
        yield overturned, "red"
    if view["outage"]:
        yield f"outage: {view['outage']}", "red"
    if view.get("stream", {}).get("lagging"):
        yield f"stream: {view['stream']['message']}", "red"


def show(target: Target, name: str, output: Output) -> int:
    """Print the status of a rollout, and return the code for `--exit-code`."""
    latest = read_snapshot(target, open_rollouts(target), name)
    if output is Output.JSON:
        print_json(latest.view)
    else:
        console.print(render_rollout(latest.view))
    return exit_code(latest)


def follow(target: Target, name: str, timeout: str) -> int:
    """Show a rollout until it settles, and return the code for `--exit-code`."""
    snapshots = watch_rollout(target, name, timeout)
    latest = next(snapshots)
    with show_changes(latest.view) as update:
        for latest in snapshots:
            update(latest.view)
    return exit_code(latest)


@contextmanager
def show_changes(first: RolloutView) -> Iterator[Callable[[RolloutView], None]]:
    """Show a live view on a terminal. Otherwise log each phase and step, then the final view."""
    if console.is_terminal:
        with Live(render_rollout(first), console=console) as live:
            yield lambda view: live.update(render_rollout(view))
        return
    last = first
    shown: tuple[object, ...] = ()

    def update(view: RolloutView) -> None:
        nonlocal last, shown
        governance = view.get("governance", {})
        awaited = governance["unmet"] if governance.get("waiting") else None
        last, where = view, (view["phase"], (view["step"] or {}).get("index"), awaited)
        if where != shown and not is_over(view):
            line = format_headline(view).plain.replace("\n", ": ")
            line += (
                f". See `{governance['command']}`" if awaited and "command" in governance else ""
            )
            err_console.print(line, markup=False, soft_wrap=True)
        shown = where

    update(first)
    try:
        yield update
    finally:
        console.print(render_rollout(last))


def exit_code(snapshot: Snapshot) -> int:
    """Return the exit code for whether the desired model is promoted, rolled back or pending."""
    return {True: PROMOTED, False: ROLLED_BACK, None: UNDECIDED}[snapshot.is_promoted]
