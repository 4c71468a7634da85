"""Progress of a running demo: a live screen on a terminal, plain lines in a log."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

from rich.console import Group, RenderableType
from rich.table import Table
from rich.text import Text
from sluice.services.demo.load_generator import LoadGenerator, ResponseSeen
from sluice.services.demo.rollout import FinishedRollout
from sluice.services.demo.scenario import ScenarioRollout
from sluice.services.demo.site import Site
from sluice.services.rollout_view import RolloutView, build_view

from sluice_cli.output import TitledPanel, console, print_heading
from sluice_cli.rollout_view import render_rollout
from sluice_cli.rollouts import show_changes

RECENT_SECONDS = 5.0


def render_screen(
    site: Site,
    generator: LoadGenerator,
    deployment: str,
    acts: Sequence[ScenarioRollout],
    finished: Sequence[FinishedRollout],
) -> RenderableType:
    """Render the scenario, the user traffic and the current rollout, stacked vertically."""
    body = site.rollouts.find(deployment)
    parts: list[RenderableType] = [_rollouts_table(acts, finished), _responses_panel(generator)]
    if "status" in body:
        parts.append(render_rollout(build_view(body)))
    return Group(*parts)


@contextmanager
def log_rollout(
    site: Site, generator: LoadGenerator, deployment: str, act: ScenarioRollout
) -> Iterator[Callable[[], None]]:
    """Log one rollout in plain lines. Yield a function that logs a change of phase or step."""

    def read() -> RolloutView:
        return build_view(site.rollouts.find(deployment))

    print_heading(f"rollout {act.name}: {act.story}")
    with show_changes(read()) as update:
        yield lambda: update(read())
        update(read())
    console.print(_responses_panel(generator))


def _rollouts_table(acts: Sequence[ScenarioRollout], finished: Sequence[FinishedRollout]) -> Table:
    table = Table(box=None, padding=(0, 2, 0, 0))
    for column in ("rollout", "description", "outcome"):
        table.add_column(column)
    for number, act in enumerate(acts):
        if number < len(finished):
            outcome = finished[number].attempt.outcome.value
            style = "bold green" if outcome == "Promoted" else "bold red"
            table.add_row(act.name, act.story, Text(outcome, style))
        else:
            now = number == len(finished)
            table.add_row(act.name, act.story, Text("running" if now else "", "bold cyan"))
    return table


def _responses_panel(generator: LoadGenerator) -> TitledPanel:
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
    return TitledPanel("users", text)


def _responses_since(responses: Sequence[ResponseSeen], moment: float) -> list[ResponseSeen]:
    recent = []
    for response in reversed(responses):
        if response.at < moment:
            break
        recent.append(response)
    return recent
