"""Shows and controls the rollouts of a local installation or a cluster."""

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING

import typer
from rich.live import Live
from rich.markup import escape
from rich.text import Text
from sluice.services.installation.target import Target
from sluice.services.messages.text import to_one_line
from sluice.services.messages.wrapping import wrap_text
from sluice.services.overview.summary import summarize_with_incidents
from sluice.services.rollouts.gate_line import NOT_EVALUATED
from sluice.services.rollouts.next_action import WAIT
from sluice.services.rollouts.progress_log import ProgressLog
from sluice.services.rollouts.snapshot import Snapshot, name_revision
from sluice.services.rollouts.status import (
    list_snapshots,
    open_rollouts,
    read_open_incidents,
    read_snapshot,
    watch_rollout,
)
from sluice.services.rollouts.summary import RolloutSummary, summarize_rollout
from sluice.services.rollouts.view import build_view

from sluice_cli.options import Output
from sluice_cli.output import (
    console,
    get_width,
    print_columns,
    print_json,
    print_line,
    print_progress,
    print_text,
    print_warning,
)
from sluice_cli.rollout_view import choose_style, format_action, render_rollout, render_summary

if TYPE_CHECKING:  # slow to import
    from sluice.services.rollouts.actions import ActionResult

PROMOTED, ROLLED_BACK, UNDECIDED = 0, 2, 3
"""The exit codes for a rollout with `--exit-code`. Exit code 1 means that the command failed."""
CARRIED_OUT, IGNORED = 0, 2
"""The exit codes for an action with `--exit-code`. A pending action gives `UNDECIDED`."""


def confirm_waivers(messages: Sequence[str]) -> None:
    """Show what an action would waive and ask for confirmation."""
    for one in messages:
        print_warning(one)
    typer.confirm("Continue with this model anyway?", abort=True, err=True)


def is_typed() -> bool:
    """Return whether this process is the foreground job of an interactive shell.

    A script or a container can also have a terminal, and must not wait for input. Its commands
    lead either no process group or the whole session.
    """
    try:
        return all(os.tcgetpgrp(stream) == os.getpid() != os.getsid(0) for stream in (0, 1, 2))
    except OSError:  # a stream is redirected
        return False


def report_result(result: "ActionResult", output: Output = Output.TEXT) -> int:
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
    """Print one line per deployment, and then those that need a person, the most urgent first."""
    rollouts = open_rollouts(target)
    snapshots = list_snapshots(target, rollouts)
    if output is Output.JSON:
        print_json([build_view(target, one) for one in snapshots])
        return
    if not snapshots:
        print_text(f"no deployments in {rollouts.place}")
        return
    incidents = read_open_incidents(rollouts)
    found = [
        (one, summarize_with_incidents(one, incidents.get(one.name, ())))
        for one in snapshots
        if "status" in one.body
    ]
    harmed = {one.name for one, summary in found if summary.alerts and one.is_running}
    rows = [_format_row(one, is_harmed=one.name in harmed) for one in snapshots]
    print_columns([("name", "phase", "step", "weight", "stable", "candidate"), *rows])
    for snapshot, summary in sorted(found, key=lambda pair: not pair[1].alerts):
        _print_attention(target, snapshot, summary)
        if not snapshot.is_running:  # this applies to all of them
            break


def _format_row(snapshot: Snapshot, *, is_harmed: bool) -> Sequence[str]:
    step, status = snapshot.step, snapshot.status
    return (
        snapshot.name,
        (snapshot.phase if status.phase else "Pending") + (" (!)" if is_harmed else ""),
        f"{step.index + 1}/{step.total} {step.title}" if step else "",
        f"{status.traffic.desired_weight}%"
        if status.candidate and not snapshot.is_log_only
        else "",
        name_revision(status.stable),
        name_revision(status.candidate),
    )


def _print_attention(target: Target, snapshot: Snapshot, summary: RolloutSummary) -> None:
    if summary.action is None or (
        summary.action is WAIT and not (summary.alerts or summary.blockers)
    ):
        return
    lines = (*(summary.alerts or summary.outcome[:1]), *summary.blockers)
    text = wrap_text(f"\n{snapshot.name}: " + "\n  ".join(map(to_one_line, lines)), get_width())
    console.print(Text(text, choose_style(snapshot, summary)), soft_wrap=True)
    print_text(format_action(target, summary.action, get_width()))


def show(target: Target, name: str, output: Output, *, verbose: bool = False) -> int:
    """Print the status of a rollout, and return the code for `--exit-code`."""
    latest = read_snapshot(target, open_rollouts(target), name)
    if output is Output.JSON:
        print_json(build_view(target, latest))
    else:
        _print_rollout(target, latest, verbose=verbose)
    return exit_code(latest)


def _print_rollout(
    target: Target, latest: Snapshot, *, verbose: bool, has_incidents: bool = True
) -> None:
    incidents = read_open_incidents(open_rollouts(target)) if has_incidents else {}
    summary = summarize_with_incidents(latest, incidents.get(latest.name, ()))
    console.print(render_summary(target, latest, summary, get_width()), soft_wrap=True)
    if verbose:
        console.print("", render_rollout(target, latest))


def follow(target: Target, name: str, timeout: str, *, verbose: bool = False) -> int:
    """Show a rollout until it settles, and return the code for `--exit-code`."""
    snapshots = watch_rollout(target, name, timeout)
    latest = next(snapshots)
    try:
        with show_changes(target, verbose=verbose) as update:
            update(latest)
            for latest in snapshots:
                update(latest)
    finally:  # Ctrl-C and errors must not wait for another request
        _print_rollout(target, latest, verbose=verbose, has_incidents=latest.is_settled)
    return exit_code(latest)


@contextmanager
def show_changes(
    target: Target | None, *, verbose: bool = False
) -> Iterator[Callable[[Snapshot], None]]:
    """Show a live view on a terminal, or else log the progress. Advice needs a target."""
    log = ProgressLog()

    def write(latest: Snapshot) -> None:
        summary = summarize_rollout(latest)
        if latest.is_settled or not (lines := log.select_lines(latest, summary)):
            return
        if verbose:
            lines += (f"{one.name}: {one.message or NOT_EVALUATED}" for one in latest.gates)
        print_progress(wrap_text("\n  ".join(map(to_one_line, lines)), get_width(), "    "))
        if target and summary.action and summary.action is not WAIT:
            print_progress(format_action(target, summary.action, get_width()))

    def redraw(latest: Snapshot) -> None:
        size = get_width(), console.height
        summary = render_summary(target, latest, summarize_rollout(latest), *size)
        live.update(render_rollout(target, latest) if verbose else summary)

    if not console.is_terminal:
        yield write
        return
    with Live(console=console, transient=True) as live:
        yield redraw


def exit_code(snapshot: Snapshot) -> int:
    """Return the exit code for whether the desired model is promoted, rolled back or pending."""
    return {True: PROMOTED, False: ROLLED_BACK, None: UNDECIDED}[snapshot.is_promoted]
