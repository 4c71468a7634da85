"""What the earlier versions of a main table's rows show, if it is a change topic."""

from collections.abc import Collection
from dataclasses import replace
from typing import Any, Final

import pandas as pd
import pyarrow as pa
from sluice_base.text import Text
from sluice_topics.metadata import CHANGED_AT, KEY

from sluice_components.draft.links import Table
from sluice_components.draft.sample import Sample
from sluice_components.errors import ContractError
from sluice_components.project.field_types import describe_duration
from sluice_components.table.arrow_types import to_text
from sluice_components.table.profile import ColumnProfile, TableProfile
from sluice_components.table.read import iter_table
from sluice_components.table.topic_file import select_history

_MOST_KEYS: Final = 20_000
_LEAST_CHANGES: Final = 3
_MINUTE: Final = pd.Timedelta(minutes=1)
_ZONE_STEP: Final = pd.Timedelta(minutes=15)
_LARGEST_OFFSET: Final = pd.Timedelta(hours=14)
_MOSTLY: Final = 0.5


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
