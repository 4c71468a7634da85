"""Warnings about a linked table whose times cannot be compared safely with the main table's."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from sluice_topics.metadata import TIMESTAMP

from sluice_components.draft.links import Table
from sluice_components.draft.sample import Sample
from sluice_components.draft.views import Proposal
from sluice_components.project.field_types import parse_duration
from sluice_components.table.profile import ColumnProfile


def allow_backfill(main: Table, time: ColumnProfile, proposal: Proposal) -> Proposal:
    """Trust the events' own time if they reached their topic too late for most rows to see them."""
    table, settings = proposal.table, proposal.settings
    name, written = settings.get("time", TIMESTAMP), table.first_written
    if written is None or name == TIMESTAMP or "known_at" in settings:
        return proposal
    column = next(one for one in table.profile.columns if one.name == name)
    rows = _read_times(main, time)
    blind = rows.between(_read_times(table, column).min(), written, inclusive="right").sum()
    if 2 * blind <= len(rows):
        return proposal
    warning = (
        f"{table.source.title}: its events were written from {written:%Y-%m-%d} on, after most "
        f"rows, so `known_at` is {name} instead of the Kafka timestamp; if events arrive later "
        f"than their {name}, training sees them too early"
    )
    return replace(
        proposal, settings=settings | {"known_at": name}, warnings=(*proposal.warnings, warning)
    )


def compare_times(main: Table, time: ColumnProfile, proposal: Proposal) -> Iterator[str]:
    """Yield a warning if the events and the rows are from different periods."""
    table, settings = proposal.table, proposal.settings
    if "time" not in settings:
        return
    name = settings.get("known_at", settings["time"])
    known = next(one for one in table.profile.columns if one.name == name)
    rows, events = _read_times(main, time), _read_times(table, known)
    here, there = f"{table.source.title}: {name}", f"{time.name} in {main.source.title}"
    is_old = proposal.max_age and events.max() + parse_duration(proposal.max_age) < rows.min()
    if is_old or events.min() >= rows.max():
        yield (
            f"{here} is from {_describe_range(events)}, but {there} is from "
            f"{_describe_range(rows)}; use data of the same period"
        )


def _read_times(table: Table, column: ColumnProfile) -> Any:
    return Sample(table.profile).read(column).dropna()


def _describe_range(times: Any) -> str:
    return f"{times.min():%Y-%m-%d} to {times.max():%Y-%m-%d}"
