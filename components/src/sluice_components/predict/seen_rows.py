"""Decides which rows a model has learned from. docs/reference/backtest-rows.md has the rules."""

import math
from collections import defaultdict
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any, Final

import numpy as np
import pandas as pd
import pyarrow as pa
from numpy.typing import NDArray
from sluice_core.text import format_count
from sluice_package.layout import ROW_HASHES, TRAINING_HASHES, TRAINING_ROWS
from sluice_package.package import ModelPackage
from sluice_package.schema import Column, ColumnType

from sluice_components.cell_hashes import Mask, RowHasher, find_reserved
from sluice_components.errors import SecretError
from sluice_components.privacy.keys import fingerprint_key, read_key
from sluice_components.privacy.plan import KEY_VARIABLE, REPORT_KEY
from sluice_components.privacy.pseudonyms import pseudonymize_column
from sluice_components.project.split import TemporalSplit
from sluice_components.row_hashes import find_seen_rows
from sluice_components.training_rows import (
    ENTITY,
    INPUTS,
    MAX_REPEATS,
    OWNER,
    SIMILAR,
    find_project,
    read_data_lineage,
    read_reviewed,
    read_training_rows,
)

_ZONE_SECONDS: Final = 14 * 3600
"""The most by which a local time without an offset can be ahead of UTC."""
_NEGLIGIBLE: Final = 0.002
"""A share of rows that moves accuracy by at most a tenth of the default margin."""
_TIME, _RESERVED, _OLDER = "time", "reserved", "older hashes"


@dataclass(slots=True, kw_only=True)
class SeenRows:
    """What is known about one model and the rows of a table. Texts are clauses about the model."""

    mask: Mask
    """The rows to leave out."""
    doubtful: Mask
    """Those of them that may be new, but cannot be told apart from training rows."""
    notes: list[str] = field(default_factory=list)
    unknown: list[str] = field(default_factory=list)
    """Why the model may have seen the other rows too. The user can vouch that it has not."""
    suspicions: list[str] = field(default_factory=list)
    """Evidence that it has seen some of the other rows."""
    biases: list[str] = field(default_factory=list)
    """Why the other rows do not represent the table."""

    def add_doubtful(self, rows: Mask) -> None:
        """Leave out rows that the model may or may not have seen."""
        self.doubtful |= rows & ~self.mask
        self.mask |= rows


class TrainingMatcher:
    """Compares the chunks of a table with what a package records about its training rows."""

    def __init__(self, package: ModelPackage) -> None:
        self.package, self.project = package, find_project(package)
        self.record = read_training_rows(package, self.project)
        self.reviewed = read_reviewed(package)
        self._hashes = np.frombuffer(
            package.read(TRAINING_HASHES) if self.record.indexes else b"", "<u4"
        )
        self._chunks = defaultdict[str, list[NDArray[Any]]](list)
        self._lacking = set[str]()
        project = self.project
        self.time = project.time if project else self.record.time
        self.group = project.champion.group if project and project.champion else self.record.group
        self.has_cutoff = project is None and self.record.last_time is not None
        """Whether the model was imported with the date at which its training rows end."""

    @property
    def columns(self) -> list[Column]:
        """The columns that help to identify rows, if a table has them."""
        if (project := self.project) is None:
            kind = ColumnType.TIMESTAMP
            return [Column(name=self.time, type=kind, nullable=True)] if self.time else []
        names = {project.time, project.subject, *project.owner, *project.entity}
        return [one for one in project.columns if one.name in {*names, *project.reserve_key}]

    @property
    def has_distinct_inputs(self) -> bool:
        """Whether a row with the inputs of a training row is most likely that row."""
        return INPUTS in self.record.indexes and self.record.indexes[INPUTS].repeats <= MAX_REPEATS

    def add(self, rows: RowHasher) -> None:
        """Take the next chunk, with the model's inputs and any of `columns`."""
        for name, index in self.record.indexes.items():
            if self._has(rows, index.columns):
                self._chunks[name].append(index.hash_rows(rows))
        has_time = not self.time or self._has(rows, (self.time,))
        if self.time and has_time:
            self._chunks[_TIME].append(rows.read_seconds(self.time))
        if (project := self.project) is None:
            return
        key = project.reserve_key
        if project.reserve and key and self._has(rows, key) and (stored := self._protect(rows)):
            reserved = find_reserved(stored.hash_keys(key), project.reserve.share)
            self._chunks[_RESERVED].append(reserved)
        files = self.package.manifest.files
        if ROW_HASHES in files and TRAINING_ROWS not in files and has_time:
            types = {pa.bool_(): pd.BooleanDtype()}
            frame = pa.table(dict(rows.columns)).to_pandas(types_mapper=types.get)
            self._chunks[_OLDER].append(find_seen_rows(self.package, [frame]))

    def find_seen(
        self,
        among: Mask,
        *,
        live: Mask | None = None,
        times: NDArray[np.float64] | None = None,
        is_own_source: bool = False,
        is_vouched: bool = False,
    ) -> SeenRows:
        """Decide for all rows that were added.

        Args:
            among: The rows that are not left out for another reason.
            live: For recorded traffic, the requests that arrived after the model's source was read.
                The caller leaves out those in `reviewed`.
            times: The times of the rows, for an imported model that names no time column.
            is_own_source: Whether the table is the model's source, and so in the same format.
            is_vouched: Whether the user states that rows of unknown status are unseen.
        """
        if self.has_cutoff and times is not None:
            self._chunks.setdefault(_TIME, [times])
        seen = SeenRows(mask=np.zeros_like(among), doubtful=np.zeros_like(among))
        past = among if live is None else among & ~live
        if (among & ~past).any():
            seen.notes.append("has source data from before some or all of these requests")
        undecided = self._apply_time(
            seen,
            past,
            is_exact=is_own_source,
            is_traffic=live is not None,
        )
        if seen.mask.any():
            seen.notes.append("may have seen any earlier row, so those count as its training data")
        if undecided.any() and (is_own_source or not is_vouched):
            undecided = self._apply_reserve(seen, undecided, is_own_source=is_own_source)
        if self.record.indexes:
            self._apply_hashes(seen, among, undecided)
        else:
            self._apply_older_hashes(seen, among, undecided, is_own_source=is_own_source)
        if live is None:
            self._check_reviewed(seen, among & ~seen.mask)
        return seen

    def find_later(self) -> Mask | None:
        """Return the rows that are later than all training rows in any time zone, if known."""
        times, last = self._get(_TIME), self.record.last_time
        return None if times is None or last is None else times > last + _ZONE_SECONDS

    def _check_reviewed(self, seen: SeenRows, kept: Mask) -> None:
        """A table has no request IDs by which the rows from the ledger could be found."""
        times, latest, exposed = self._get(_TIME), self.reviewed.latest, kept
        if times is not None and latest is not None:
            exposed = kept & ~(times > latest + _ZONE_SECONDS)
        if min(self.record.untraced, int(exposed.sum())) > _NEGLIGIBLE * kept.sum():
            added = format_count(self.record.untraced, "reviewed or recorded row")
            seen.unknown.append(f"learned from {added} that cannot be identified in a table")

    def _apply_time(self, seen: SeenRows, rows: Mask, *, is_exact: bool, is_traffic: bool) -> Mask:
        """Return the rows that their time does not decide."""
        times, last, project = self._get(_TIME), self.record.last_time, self.project
        if times is None or last is None:
            return rows
        moment = datetime.fromtimestamp(0, UTC) + timedelta(seconds=last)
        seen.notes.append(f"learned from rows up to {moment:%Y-%m-%d %H:%M:%S} UTC")
        margin, step = 0.0, self.record.time_step
        if is_traffic or (not is_exact and (times <= last).any()):
            # A request can arrive at any time in its period. Months differ in length by a tenth.
            margin = _ZONE_SECONDS + step if is_traffic else max(_ZONE_SECONDS, 0.9 * step)
        earlier: Mask = rows & ~(times > last + margin)
        near: Mask = earlier & (times > last)
        is_temporal = project is None or isinstance(project.split, TemporalSplit)
        if project and project.owner:  # a later row can share the outcome of its group
            if not (project.reserve_key or OWNER in self._chunks):
                seen.mask |= earlier
            return rows & ~seen.mask
        if (project and project.reserve_key) or (self.has_distinct_inputs and not is_temporal):
            return earlier
        if self.has_distinct_inputs:
            seen.mask |= earlier & ~near
            return near
        if near.any():
            seen.notes.append(
                f"may also have seen the next {margin / 3600:,.0f} hours, because these times may"
                " have another zone or precision"
            )
        seen.mask |= earlier & ~near
        seen.add_doubtful(near)
        return np.zeros_like(rows)

    def _apply_reserve(self, seen: SeenRows, rows: Mask, *, is_own_source: bool) -> Mask:
        """Keep only the reserved rows, unless hashes show which of the others are new too."""
        reserved, project = self._get(_RESERVED), self.project
        has_hashes = self.has_distinct_inputs or not {ENTITY, OWNER}.isdisjoint(self._chunks)
        if reserved is None or not project or (has_hashes and not self.record.is_tuned_elsewhere):
            return rows
        seen.add_doubtful(rows & ~reserved)
        seen.notes.append("may have seen any row outside its reserve")
        types = {one.type for one in project.columns if one.name in project.reserve_key}
        is_fragile = not project.has_reserve_id or types & {ColumnType.FLOAT, ColumnType.TIMESTAMP}
        if is_fragile and not is_own_source:
            seen.unknown.append("reserves rows by values that an export can change")
        return np.zeros_like(rows)

    def _apply_hashes(self, seen: SeenRows, among: Mask, undecided: Mask) -> None:
        equal = among & self._match(INPUTS)[0]
        keys = [name for name in (OWNER, ENTITY) if name in self._chunks]
        for name in keys:
            seen.mask |= undecided & self._match(name)[0]
        if self.has_distinct_inputs:
            self._remove_equal(seen, equal, undecided)
        else:
            for name in keys:
                undecided = undecided & (np.concatenate(self._chunks[name]) == 0)
            self._judge_common_inputs(seen, equal, among & ~seen.mask, undecided & ~seen.mask)
        if (rest := undecided & ~seen.mask).any():
            self._find_similar(seen, rest & ~equal)
            if OWNER in self.record.indexes and OWNER not in keys:
                seen.unknown.append(f"may have seen rows of the same groups{self._name_lacking()}")
            if self.record.is_tuned_elsewhere:
                seen.unknown.append("was tuned on a sample whose rows its package does not list")

    def _remove_equal(self, seen: SeenRows, equal: Mask, undecided: Mask) -> None:
        if count := int((equal & ~undecided & ~seen.mask).sum()):
            later = format_count(count, "later row")
            seen.notes.append(f"has seen the inputs of {later}, left out as possible copies")
        seen.mask |= equal
        if round(repeats := self.record.indexes[INPUTS].repeats, 2) and equal.any():
            seen.notes.append(
                f"has also seen the inputs of about {repeats:.0%} of new rows, which are left out"
                " with its training rows"
            )

    def _judge_common_inputs(
        self, seen: SeenRows, equal: Mask, kept: Mask, undecided: Mask
    ) -> None:
        """New rows often equal training rows here, so removing the matches would bias the rest."""
        repeats = self.record.indexes[INPUTS].repeats
        if _exceeds(equal[kept & ~undecided], repeats + (1 - repeats) / 2):
            seen.unknown.append("has seen the inputs of unusually many rows with a new time or ID")
        if not (matches := equal & undecided).any():
            return
        share = f"has seen the inputs of {equal[undecided].mean():.0%} of the rows"
        if _exceeds(equal[undecided], repeats + (1 - repeats) / 20):
            seen.add_doubtful(matches)
            seen.biases.append(
                f"{share}, but only {repeats:.0%} would match by chance, and leaving them out"
                " leaves only rare inputs"
            )
        elif matches.sum() <= MAX_REPEATS * kept.sum():
            seen.add_doubtful(matches)
            seen.notes.append(f"{share}, which are left out although they may match by chance")
        else:
            remedy = "an ID column in `entity`" if self.project else "a cut-off date"
            seen.unknown.append(
                f"{share}, which is also normal for new rows with so few distinct inputs"
                + (self._name_lacking() or f" ({remedy} would identify them)")
            )

    def _find_similar(self, seen: SeenRows, rows: Mask) -> None:
        for name in (name for name in SIMILAR if name in self._chunks):
            (similar, covered), chance = self._match(name), self.record.indexes[name].repeats
            found = similar[rows & covered]
            if _exceeds(found, 1.5 * chance + 0.005):
                # New rows of known customers can also be equal in some of their inputs.
                (seen.suspicions if name == SIMILAR[0] else seen.unknown).append(
                    f"has seen rows that nearly equal {found.mean():.0%} of the remaining ones"
                    f" ({chance:.0%} is normal), so these may be rounded or edited training rows"
                )
                return
            if chance <= MAX_REPEATS / 2 and _exceeds(found, chance):
                seen.mask |= rows & similar
                seen.notes.append(
                    f"has seen near copies of {found.sum():,} rows, which are left out"
                )
                rows = rows & ~similar

    def _apply_older_hashes(
        self, seen: SeenRows, among: Mask, undecided: Mask, *, is_own_source: bool
    ) -> None:
        """Use the hashes for the champion comparison, which match only unchanged values."""
        data = read_data_lineage(self.package)
        if (equal := self._get(_OLDER)) is not None:
            distinct = len(self.package.read(ROW_HASHES)) // 4
            if distinct >= (1 - MAX_REPEATS / 2) * data["refit_rows"]:
                seen.mask |= among & equal
                if is_own_source and equal.sum() >= (1 - _NEGLIGIBLE) * data["refit_rows"]:
                    return
        if not (undecided & ~seen.mask).any():
            return
        if is_own_source and len(among) == data.get("source_rows"):
            seen.suspicions.append("was trained on this source, which has no additional rows")
        else:
            seen.unknown.append(self._explain_unknown())

    def _explain_unknown(self) -> str:
        if self.has_cutoff:
            return "has a cut-off date, but the rows have no time (see --time)"
        if self.project is None:
            return "was trained outside Sluice, so its training rows are unknown"
        if TRAINING_ROWS in self.package.manifest.files:
            reason = "stores no hashes of its personal or free-text training rows"
            return reason + self._name_lacking()
        return "is from an earlier release, which recorded too little about its training rows"

    def _match(self, name: str) -> tuple[Mask, Mask]:
        """Return which rows are in an index, and for which rows the index can show that."""
        index, hashes = self.record.indexes[name], np.concatenate(self._chunks[name])
        stored = self._hashes[index.start : index.start + index.count]
        covered = hashes <= stored[-1] if index.is_sample else np.ones(len(hashes), dtype=bool)
        return pd.Index(hashes).isin(stored), covered

    def _get(self, name: str) -> NDArray[Any] | None:
        return np.concatenate(self._chunks[name]) if name in self._chunks else None

    def _has(self, rows: RowHasher, names: tuple[str, ...]) -> bool:
        lacking = {f"the column {name!r}" for name in names if name not in rows.columns}
        self._lacking |= lacking
        return not lacking

    def _name_lacking(self) -> str:
        names = " and ".join(sorted(self._lacking)[:3])
        return names and f" (identifying them needs {names})"

    def _protect(self, rows: RowHasher) -> RowHasher | None:
        """Return the rows with the pseudonyms that training saw, or None without their key."""
        assert self.project is not None
        if not (names := set(self.project.pseudonymize).intersection(self.project.reserve_key)):
            return rows
        try:
            key = read_key()
        except SecretError:
            key = b""
        if fingerprint_key(key) != self.package.lineage["data"][REPORT_KEY]["key_fingerprint"]:
            self._lacking.add(f"the {KEY_VARIABLE} of its training")
            return None
        table = pa.table({name: rows.columns[name] for name in names})
        frame = table.to_pandas(types_mapper={pa.int64(): pd.Int64Dtype()}.get)
        for name in names:
            pseudonymize_column(frame, name, key)
        return RowHasher({**rows.columns, **RowHasher.from_frame(frame).columns}, rows.rows)


def _exceeds(matches: Mask, share: float) -> bool:
    """Return whether the matches are more than four standard errors above a share."""
    expected = len(matches) * share
    return bool(matches.sum() > expected + 4 * math.sqrt(expected * (1 - share)) + 1)
