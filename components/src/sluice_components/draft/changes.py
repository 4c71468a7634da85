"""Drafts the settings that follow from the order of a source: `changes`, `ties` and `sequence`."""

import re
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
from sluice_package.schema import ColumnType
from sluice_topics.metadata import CHANGED_AT, KEY

from sluice_components.draft.links import Table
from sluice_components.draft.names import is_id_name
from sluice_components.draft.sample import Sample
from sluice_components.draft.views import Proposal
from sluice_components.ingest.topic_keys import count_keys, describe_repeats, warn_of_repeats
from sluice_components.project.source import Source
from sluice_components.table.topic_file import has_lost_history

_CAUSES: Final = {
    "append": "its records have Kafka Connect's schema wrapper",
    "upsert": "it is compacted or has tombstones",
    "debezium": "its records are Debezium change events",
}
_SHORT_BASE64: Final = r"^([A-Za-z0-9+/]{4}){0,3}[A-Za-z0-9+/]{2}([A-Za-z0-9+/][A-Za-z0-9+/=]|==)$"
_RANDOM_SPLIT: Final = re.compile(r"^split: \{method: (?:stratified|random)\b", re.MULTILINE)
_SEQUENCE_NAME: Final = re.compile(r"seq|version|offset|lsn", re.IGNORECASE)
_LARGEST_GROUP: Final = 0.2


def state_changes(source: Source) -> tuple[Source, list[str]]:
    """Return a source with the `changes` that its topic shows, and the explanation."""
    if not source.is_topic or source.changes:
        return source, []
    from sluice_components.ingest.kinds.kafka import detect_changes  # noqa: PLC0415 - Kafka client

    if (kind := detect_changes(source)) is None:
        return source, []
    source = source.model_copy(update={"changes": kind})
    finding = f"{source.title}: read with `changes: {kind}`, because {_CAUSES[kind]}"
    if source.has_updates:
        finding += "; each key is one row, and deleted rows are removed"
    return source, [finding]


def shorten_topic(source: Source) -> Source:
    """Return a source for `name_tables`, which takes `.public.orders` for a file extension."""
    if not source.is_topic:
        return source
    parts = source.path.rpartition("/")[2].split(".")
    name = parts[-1] if source.changes == "debezium" else "_".join(parts)
    return source.model_copy(update={"path": name})


def check_decimals(table: Table) -> Iterator[str]:
    """Yield a warning for each column that appears to have decimals without their schema."""
    sample = table.profile.sample
    for name in sample.column_names if table.source.changes else ():
        if (
            pa.types.is_string((cells := sample[name]).type)
            and pc.all(pc.match_substring_regex(cells, _SHORT_BASE64)).as_py()
            and pc.any(pc.match_substring_regex(cells, "[=+]")).as_py()
        ):
            yield (
                f"{table.source.title}: {name} looks like decimals in Base64, which cannot be read "
                "without their scale; set `decimal.handling.mode=double` in Debezium, or "
                "`schemas.enable=true` for its converter"
            )


def group_by_key(text: str, main: Table, base: Path | str) -> tuple[str, list[str]]:
    """Return a project file whose random split keeps repeated keys together, and the finding."""
    source, rows = main.source, main.profile.rows
    if not source.is_topic or not (
        repeats := describe_repeats(source, counts := count_keys(base, source))
    ):
        return text, []
    is_even = pc.sum(counts).as_py() == rows and pc.max(counts).as_py() <= _LARGEST_GROUP * rows
    if not (is_even and _RANDOM_SPLIT.search(text)):
        return text, [warn_of_repeats(repeats)]
    why = "records with the same key are held out together"
    text = _RANDOM_SPLIT.sub(f"# {why}\nsplit: {{method: grouped, by: [{KEY}]", text)
    text = text.replace("\nschema:\n", f"\nschema:\n- {{name: {KEY}, type: string}}\n", 1)
    return text, [f"{repeats}, so {why}; to keep only the last of them, set `changes: upsert`"]


def follow_source_order(proposal: Proposal, *, has_time: bool) -> Proposal:
    """Let a view see each version from its change time, or break ties as its source does."""
    settings = proposal.settings
    if has_time and has_lost_history(proposal.table.files[0]):
        warning = (
            f"{proposal.table.source.title}: left out, because compaction may have removed old "
            "versions, and their absence would reveal which keys changed later; use a topic that "
            "keeps them, or add a view with `allow_gaps: true` if no training row needs them"
        )
        return replace(proposal, features=(), warnings=(warning,))
    if proposal.table.source.has_updates:
        settings = {"time": CHANGED_AT} if has_time else {}
        features = tuple(one for one in proposal.features if one.column not in {CHANGED_AT, KEY})
        return replace(proposal, settings=settings, features=features)
    if "time" in settings and any(one.column for one in proposal.features):
        settings = settings | _find_sequence(proposal) | {"ties": "last"}
    return replace(proposal, settings=settings)


def _find_sequence(proposal: Proposal) -> dict[str, Any]:
    """Find an ID that increases with time, because a query or an export can have any order."""
    profile, key = proposal.table.profile, proposal.link.other
    if key.is_unique or proposal.table.source.is_topic:
        return {}
    sample = Sample(profile)
    time = next(one for one in profile.columns if one.name == proposal.settings["time"])
    for one in profile.columns:
        is_named = is_id_name(one.name) or _SEQUENCE_NAME.search(one.name)
        if is_named and one.type is ColumnType.INTEGER and not (one.missing or one.odd):
            columns = {"key": key, "order": one, "time": time}
            rows = pd.DataFrame({name: sample.read(column) for name, column in columns.items()})
            rows = rows.dropna().drop_duplicates().sort_values("order")
            steps = rows.groupby("key")["time"].diff().dropna()
            if (
                len(steps)
                and steps.min() >= pd.Timedelta(0)
                and not rows.duplicated(["key", "order"]).any()
            ):
                return {"sequence": one.name}
    return {}
