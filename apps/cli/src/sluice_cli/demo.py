"""Shows a running demo: a live screen on a terminal, plain lines in a log."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from rich.console import Group
from rich.constrain import Constrain
from rich.live import Live
from rich.table import Table
from rich.text import Text
from sluice.services.demo.display import RolloutSeries
from sluice.services.demo.load_generator import LoadGenerator, ResponseSeen
from sluice.services.demo.scenario import ScenarioRollout
from sluice.services.installation.target import Target
from sluice.services.messages.wrapping import wrap_command, wrap_text
from sluice.services.rollouts.summary import summarize_rollout

from sluice_cli.output import (
    TitledPanel,
    build_table,
    console,
    get_width,
    print_columns,
    print_heading,
    print_text,
)
from sluice_cli.rollout_view import render_summary
from sluice_cli.rollouts import show_changes

INTERRUPTED_MESSAGE = "interrupted; all processes of the demo have stopped"
REFRESH_PER_SECOND = 4
RECENT_SECONDS = 5.0


class TerminalDisplay:
    """Shows the stages of a demo on standard output."""

    def __init__(self) -> None:
        self._invitation = ""
        """The line with the console's address, which is repeated after the training's output."""
        self._outcomes: list[str] = []

    @contextmanager
    def show_console(self, target: Target) -> Iterator[None]:
        """Serve the web console on a free port while the block lasts, and print its address."""
        from sluice_console.server import serve_console  # noqa: PLC0415 - slow to import

        with serve_console(target, 0) as address:
            self._invitation = f"follow the demo at {address}"
            self.show_line(self._invitation)
            self.show_line("its deployment appears there after the training")
            yield

    def show_heading(self, text: str) -> None:
        """Start a section."""
        print_heading(text)

    def show_line(self, text: str) -> None:
        """Print a line of text."""
        print_text(wrap_text(text, get_width()))

    def show_command(self, purpose: str, command: str) -> None:
        """Print a command below its purpose."""
        print_text(f"{purpose}:\n{wrap_command(command, get_width())}")

    def show_activity(self, text: str) -> AbstractContextManager[object]:
        """Show a spinner on a terminal, or one line in a log."""
        if not console.is_terminal:
            self.show_line(text)
        return console.status(Text(text))

    def show_training(self, file: Path, workspace: Path) -> None:
        """Train a project locally, and show its steps and its result."""
        from sluice_cli.training import train_with_progress  # noqa: PLC0415 - slow to import

        train_with_progress(file, workspace, width=get_width())

    def show_rollouts(self, series: RolloutSeries) -> None:
        """Run the series, and show the scenario, the user traffic and the current rollout."""
        if self._invitation:
            self.show_line(f"\n{self._invitation}")
        if not console.is_terminal:
            series.run(partial(self._log_rollout, series))
            return
        with Live(console=console, refresh_per_second=REFRESH_PER_SECOND) as live:
            series.run(partial(self._draw_rollout, series, live))

    @contextmanager
    def _draw_rollout(
        self, series: RolloutSeries, live: Live, _: ScenarioRollout
    ) -> Iterator[Callable[[], None]]:
        def redraw() -> None:
            users = TitledPanel("users", _describe_responses(series.generator))
            screen = Group(_rollouts_table(series), users, _render_rollout(series))
            live.update(Constrain(screen, get_width()))

        yield redraw
        redraw()
        self._keep_outcome(series)

    @contextmanager
    def _log_rollout(
        self, series: RolloutSeries, act: ScenarioRollout
    ) -> Iterator[Callable[[], None]]:
        self.show_line(f"\nrollout {act.name}: {act.story}")
        with show_changes(None) as update:
            yield lambda: update(series.read_snapshot())
        self.show_line(f"\n{_render_rollout(series).plain}")
        self.show_line(f"traffic: {_describe_responses(series.generator).plain}")
        self._keep_outcome(series)

    def _keep_outcome(self, series: RolloutSeries) -> None:
        self._outcomes.append("\n  ".join(summarize_rollout(series.read_snapshot()).outcome))

    def show_summary(self, summary: dict[str, Any]) -> None:
        """Print the outcome of each rollout, and the totals."""
        print_heading("result")
        self.show_line("\n".join((*self._outcomes, "")))
        head = ("rollout", "outcome", "peak weight", "user errors", "rollback time")
        print_columns([head, *map(_format_row, summary["rollouts"])])
        self.show_line(_format_headline(summary))


def _render_rollout(series: RolloutSeries) -> Text:
    latest = series.read_snapshot()
    return render_summary(None, latest, summarize_rollout(latest), get_width())


def _rollouts_table(series: RolloutSeries) -> Table:
    finished = series.finished
    table = build_table("rollout", "description", "outcome")
    for number, act in enumerate(series.scenario.acts):
        if number < len(finished):
            outcome = finished[number].attempt.outcome.value
            style = "bold green" if outcome == "Promoted" else "bold red"
            table.add_row(act.name, act.story, Text(outcome, style))
        else:
            now = number == len(finished) and all(one.is_expected for one in finished)
            table.add_row(act.name, act.story, Text("running" if now else "", "bold cyan"))
    return table


def _describe_responses(generator: LoadGenerator) -> Text:
    responses = generator.responses
    latest = responses[-1].at if responses else 0.0
    recent = _responses_since(responses, latest - RECENT_SECONDS)
    bad = sum(not response.ok for response in responses)
    text = Text(f"{len(responses):,} responses, ")
    text.append(f"{bad} failed", style="red" if bad else "green")
    text.append(f", {generator.labels:,} labels; last {RECENT_SECONDS:.0f} s: ")
    for route in sorted({response.route for response in recent}):
        mine = [response for response in recent if response.route == route]
        failed = sum(not response.ok for response in mine)
        text.append(f"{route or 'no response'} {len(mine)}", style="bold")
        text.append(f" ({failed} failed)  " if failed else "  ", style="red")
    return text


def _responses_since(responses: Sequence[ResponseSeen], moment: float) -> list[ResponseSeen]:
    recent = []
    for response in reversed(responses):
        if response.at < moment:
            break
        recent.append(response)
    return recent


def _format_headline(summary: dict[str, Any]) -> str:
    return (
        f"{summary['requests']:,} requests, {summary['user_errors_outside_candidate']} errors "
        f"not caused by a candidate, {summary['wall_seconds']} s in total"
    )


def _format_row(rollout: dict[str, Any]) -> Sequence[str]:
    to_zero = rollout["first_bad_answer_to_zero_weight_seconds"]
    return (
        rollout["name"],
        rollout["outcome"],
        f"{rollout['peak_weight']}%",
        str(rollout["user_errors"]),
        "-" if to_zero is None else f"{to_zero} s",
    )
