"""Renders the explanation of an attempt as a self-contained HTML page."""

from collections.abc import Sequence
from pathlib import Path

from sluice_package.atomic_write import write_text_atomically
from sluice_ui.formats import capitalize

from sluice.services.history.explain import NumberedDecision, decisions_to_dict
from sluice.services.history.outcome import find_outcome
from sluice.services.history.source import ReplayedAttempt
from sluice.services.messages.templates import render_report
from sluice.services.rollout_page.headline import Headline, describe_ending
from sluice.services.rollout_page.page import build_attempt_page
from sluice.services.rollout_page.record import build_record


def write_report(
    path: Path, record: ReplayedAttempt, decisions: Sequence[NumberedDecision]
) -> None:
    """Write the page."""
    whole = build_record(record.name, record.attempt, record.replay, record.checkpoint)
    page = build_attempt_page(whole)
    explanation, ending = decisions_to_dict(record, decisions), describe_ending(page.record, ())
    outcome = find_outcome(record.replay, record.attempt, record.later_events)
    reason = capitalize(outcome.reason and f"{outcome.reason}.")
    text = render_report(
        "rollout/report.html",
        page=page,
        headline=Headline(ending.tone, f"{outcome.lead}.", [reason]),
        explanation=explanation,
        why=record.why,
        is_replayed=record.is_replayed,
        count=len(record.replay),
        equal=not any(record.mismatched),
    )
    write_text_atomically(path, text)
