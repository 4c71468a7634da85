"""Prints the impact of a change on the terminal."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, TypeVar

from rich.progress import track
from rich.text import Text
from sluice.services.impact.trace import format_coverage
from sluice_base.text import join_names

from sluice_cli.output import TitledPanel, console, err_console, render_table

T = TypeVar("T")
Plain = Mapping[str, Any]
MAX_VERSIONS = 5
"""The number of versions listed per line. `-o json` lists all of them."""


def track_models(models: Sequence[T]) -> Iterable[T]:
    """Iterate over the models, with a progress bar on a terminal."""
    is_hidden = not err_console.is_terminal
    return track(models, "reading models", console=err_console, transient=True, disable=is_hidden)


def print_impact(impact: Plain) -> None:
    """Print the steps of each project, then the models, deployments and search coverage."""
    panels = []
    for one in impact["projects"]:
        steps = ((step["name"], step["effect"], step["why"]) for step in one["steps"])
        table = render_table(("step", "effect", "why"), steps)
        reason = f"{one['role']}: {one['why']}"
        panels.append(TitledPanel(one["file"], Text(reason), table))
    if impact["models"]:
        table = render_table(("model", "role", "why"), _group_models(impact["models"]))
        panels.append(TitledPanel("models", table))
    for one in impact["deployments"]:
        lines = (*one["reasons"], f"retraining {one['retraining']}")
        panels.append(TitledPanel(f"deployment {one['name']}", *map(Text, lines)))
    for panel in panels:
        console.print(panel, "")
    for number, line in enumerate(format_coverage(impact)):
        console.print(Text(line, "yellow" if number else ""), soft_wrap=True)


def _group_models(models: Sequence[Plain]) -> Iterator[tuple[str, str, str]]:
    """Group versions with the same reason into one row, those with an alias first."""
    groups: dict[tuple[str, str, str], list[str]] = {}
    for one in sorted(models, key=lambda one: not one["aliases"]):
        name, slash, version = one["uri"].rpartition("/")
        versions = groups.setdefault((name + slash, one["role"], one["why"]), [])
        versions.append(" @".join([version, *one["aliases"]]))
    for (name, role, why), versions in sorted(groups.items()):
        yield name + join_names(versions, MAX_VERSIONS), role, why
