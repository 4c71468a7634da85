"""The demo report, a self-contained HTML page."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from sluice_package.atomic_write import write_text_atomically

from sluice.services.demo.rollout import FinishedRollout
from sluice.services.messages.templates import render_report
from sluice.services.rollout_page.headline import describe_ending
from sluice.services.rollout_page.page import build_attempt_page
from sluice.services.rollout_page.record import build_record


def write_report(path: Path, summary: dict[str, Any], finished: Sequence[FinishedRollout]) -> None:
    """Write the page."""
    pairs = zip(finished, summary["rollouts"], strict=True)
    acts = [_rollout_to_dict(one, numbers) for one, numbers in pairs]
    write_text_atomically(path, render_report("rollout/demo.html", summary=summary, acts=acts))


def _rollout_to_dict(one: FinishedRollout, numbers: dict[str, Any]) -> dict[str, Any]:
    page = build_attempt_page(build_record(one.act.name, one.attempt.number, one.replay))
    headline = describe_ending(page.record, page.tiles)
    return {
        "story": one.act.story,
        "numbers": numbers,
        "page": page,
        "headline": headline,
        "why": one.why,
    }
