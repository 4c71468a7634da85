"""The demo report, a self-contained HTML page."""

from collections.abc import Sequence
from importlib.resources import files
from pathlib import Path
from typing import Any

from jinja2 import Environment, StrictUndefined
from markupsafe import Markup
from sluice_core.api.load import load
from sluice_package.atomic_write import write_text_atomically

from sluice.services.demo.plot import plot_timeline
from sluice.services.demo.rollout import FinishedRollout
from sluice.services.demo.time_series import build_time_series


def write_report(
    path: Path, summary: dict[str, Any], finished: Sequence[FinishedRollout], deployments: Path
) -> None:
    """Write the page."""
    environment = Environment(autoescape=True, undefined=StrictUndefined)
    template = environment.from_string(
        (files("sluice.services.demo") / "report.html.jinja").read_text(encoding="utf-8")
    )
    pairs = zip(finished, summary["rollouts"], strict=True)
    acts = [_rollout_to_dict(one, numbers, deployments) for one, numbers in pairs]
    write_text_atomically(path, template.render(summary=summary, acts=acts))


def _rollout_to_dict(
    one: FinishedRollout, numbers: dict[str, Any], deployments: Path
) -> dict[str, Any]:
    spec = load(deployments / one.act.deployment).spec
    series = build_time_series(one.replay, one.attempt.revision.name)
    return {
        "name": one.act.name,
        "story": one.act.story,
        "numbers": numbers,
        # The SVG is generated here and is not user input.
        "plot": Markup(plot_timeline(spec, series)),  # noqa: S704
        "events": [(f"{at:.1f}", event) for at, event in series.events],
    }
