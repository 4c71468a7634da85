"""Drafts the settings for a source whose rows change over time."""

import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
from sluice_base.text import Text
from sluice_package.schema import ColumnType
from sluice_topics.metadata import CHANGED_AT, KEY

from sluice_components.draft.columns import Role, Use
from sluice_components.draft.giveaways import find_suspects
from sluice_components.draft.known import UPDATE, find_later_date
from sluice_components.draft.links import Table
from sluice_components.draft.names import is_counter_name, is_id_name, is_label_name, is_state
from sluice_components.draft.sample import Sample
from sluice_components.draft.views import Proposal
from sluice_components.errors import ContractError
from sluice_components.ingest.topic_keys import count_keys, describe_repeats, warn_of_repeats
from sluice_components.project.field_types import describe_duration
from sluice_components.project.source import Source
from sluice_components.table.declared import to_text
from sluice_components.table.profile import ColumnProfile, TableProfile
from sluice_components.table.read import iter_table
from sluice_components.table.topic_file import has_lost_history, select_history

_CAUSES: Final = {
    "append": "its records have Kafka Connect's schema wrapper",
    "upsert": "it is compacted or has tombstones",
    "debezium": "its records are Debezium change events",
}
_SHORT_BASE64: Final = r"^([A-Za-z0-9+/]{4}){0,3}[A-Za-z0-9+/]{2}([A-Za-z0-9+/][A-Za-z0-9+/=]|==)$"
_RANDOM_SPLIT: Final = re.compile(r"^split: \{method: (?:stratified|random)\b", re.MULTILINE)
_SEQUENCE_NAME: Final = re.compile(r"seq|version|offset|lsn", re.IGNORECASE)
_LARGEST_GROUP: Final = 0.2

_FEATURES: Final = frozenset({Use.NUMBER, Use.CATEGORY, Use.TEXT})
_LEAST_ENTITIES: Final = 50
_RARELY: Final = 0.1
_LEAST_UPDATES: Final = 20

_MOST_KEYS: Final = 20_000
_LEAST_CHANGES: Final = 3
_MINUTE: Final = pd.Timedelta(minutes=1)
_ZONE_STEP: Final = pd.Timedelta(minutes=15)
_LARGEST_OFFSET: Final = pd.Timedelta(hours=14)
_MOSTLY: Final = 0.5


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


def remove_overwritten(
    sample: Sample, roles: Sequence[Role], target: ColumnProfile, known: Collection[str]
) -> list[Role]:
    """In a table that is updated in place, leave out the features that look like its result."""
    if not (later := _find_update(sample, roles)):
        return list(roles)
    own = [
        r.column
        for r in roles
        if r.use in _FEATURES and not r.is_added and r.column.name not in known
    ]
    suspects = {
        one.name
        for one in own
        if is_state(one) or (UPDATE.search(later) and is_counter_name(one.name))
    }
    suspects.update(find_suspects(sample, target, own))
    reason = Text(
        "probably set after the outcome, because rows are updated (see {}); if it is known at"
        " prediction time, pass its name to {--assume-known}",
        later,
    )
    return [
        replace(r, use=Use.NONE, reason=reason) if r.column.name in suspects else r for r in roles
    ]


def warn_of_updates(sample: Sample, roles: Sequence[Role]) -> Iterator[str]:
    """Yield a warning if the features of the main table may have been overwritten."""
    if later := _find_update(sample, roles):
        yield (
            f"{later}: rows change after they are created; remove each feature whose value is "
            "different at prediction time, because it can leak the outcome"
        )


def find_entity(sample: Sample, target: ColumnProfile) -> tuple[ColumnProfile, ...]:
    """Return the ID whose rows share one outcome, as the versions of an entity do, if any."""
    truth: Any = sample.read(target).dropna()
    by_chance = 1 - (truth.value_counts(normalize=True) ** 2).sum()
    for column in sorted(sample.profile.columns, key=lambda one: one.distinct):
        is_key = column.type in {ColumnType.INTEGER, ColumnType.STRING} and column is not target
        if not is_key or column.is_unique or column.distinct < _LEAST_ENTITIES:
            continue
        if is_label_name(column.name):
            previous = truth.groupby(sample.read(column)).shift().dropna()
            expected, changes = by_chance * len(previous), (previous != truth[previous.index]).sum()
            is_common = len(previous) >= _RARELY * len(truth)
            if is_common and expected >= _LEAST_UPDATES and changes <= _RARELY * expected:
                return (column,)
    return ()


def _find_update(sample: Sample, roles: Sequence[Role]) -> str:
    """Return a column that shows when the main table's rows were changed, or ""."""
    own = [role.column for role in roles if not role.is_added and role.use is not Use.TARGET]
    dates = [one for one in own if one.type is ColumnType.TIMESTAMP]
    time = next((role.column for role in roles if role.use is Use.TIME), None)
    if time is None or UPDATE.search(time.name):
        return next((one.name for one in dates if UPDATE.search(one.name)), "")
    others = [one for one in dates if one.name != time.name]
    return find_later_date(sample, time, others) if others else ""


def read_versions(table: Table) -> pa.Table:
    """Return all versions of a sample of keys, in the order of the topic."""
    share, pieces = -(-table.profile.rows // _MOST_KEYS), []
    for _, piece in iter_table(list(map(select_history, table.files)), table.profile.format):
        keyed = piece.filter(piece[KEY].is_valid())
        pieces.append(keyed.filter(pd.util.hash_array(keyed[KEY].to_numpy()) % share == 0))
    return pa.concat_tables(pieces)


def flag_changed(
    profile: TableProfile, versions: pa.Table, target: str, known: Collection[str]
) -> TableProfile:
    """Give a flaw to each column that changes together with the target, or after it."""
    keys = versions[KEY].to_pandas()

    def find_outdated(name: str) -> Any:
        codes = pd.Series(pd.factorize(to_text(versions[name]).to_pandas())[0])
        return codes != codes.groupby(keys).transform("last")

    # Compare with the last version before the outcome, or with the first if none is known.
    early = keys[find_outdated(target)] if target in versions.column_names else keys[:0]
    before = (early.drop_duplicates(keep="last") if len(early) else keys.drop_duplicates()).index
    flaw = Text(
        "updated after the outcome, which can leak it; if its last value is known at prediction "
        "time, pass its name to {--assume-known}"
    )
    columns = (
        replace(one, flaw=flaw)
        if not (one.flaw or one.is_row_time or one.name in {target, *known})
        and find_outdated(one.name)[before].sum() >= _LEAST_CHANGES
        else one
        for one in profile.columns
    )
    return replace(profile, columns=tuple(columns))


def require_same_clock(table: Table, versions: pa.Table, time: ColumnProfile) -> None:
    """Compare the time of each row with the time at which it was inserted.

    Raises:
        ContractError: They differ by the offset of a time zone.
    """
    if not len(versions):
        return
    own = Sample(replace(table.profile, sample=versions)).read(time)
    inserted = versions[CHANGED_AT].cast(pa.timestamp("us")).to_pandas()
    leads: Any = (own - inserted)[~versions[KEY].to_pandas().duplicated()]
    leads = leads[leads.abs() <= _LARGEST_OFFSET + _MINUTE]  # a snapshot has older rows
    offsets = leads.dt.round(_ZONE_STEP)
    is_shifted = (offsets != pd.Timedelta(0)) & ((leads - offsets).abs() < _MINUTE)
    if is_shifted.sum() >= _LEAST_CHANGES and is_shifted.mean() > _MOSTLY:
        raise ContractError(
            f"{table.source.title}: {time.name} differs from the time of its insert by "
            f"{describe_duration(abs(offsets[is_shifted].mode()[0]))}, so it seems to be local",
            hint="pass its zone with --source timezone=ZONE. If Debezium writes it as a number, "
            "also set `schemas.enable=true` for the converter",
            code="MixedTimeZones",
        )
