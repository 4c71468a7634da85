"""Computes the lookups of a view again whose online copy follows a topic.

Each lookup has the offsets that the copy had reached, so the events behind it are known exactly.
"""

from collections.abc import Sequence
from typing import Any, Final
from uuid import uuid4

import pyarrow as pa
from sluice_components.materialize.views import OnlineView
from sluice_features.definition import ValueType
from sluice_features.online.status import parse_offsets
from sluice_features.sql.events import parse_select, quote_column, quote_table, to_microseconds
from sluice_features.sql.session import SqlSession
from sluice_ledger.served_rows import SkewVerdict
from sluice_package.logged_features import LoggedFill, LoggedLookup
from sluice_topics.metadata import OFFSET, PARTITION, REPLACED_BY, TIMESTAMP
from sluice_topics.ranges import TopicVersion
from sqlglot import exp
from typing_extensions import override

from sluice_monitor.skew.classify import (
    Key,
    Recomputed,
    SourceState,
    Verdicts,
    classify,
    find_start,
)
from sluice_monitor.skew.offline_view import CUTOFF, NEVER, CheckedLookup, OfflineView, to_records

MAX_COPIES: Final = 5_000_000
"""The events that one check copies. A key's events are copied for each state that served it."""
_POSITION: Final[dict[str, ValueType]] = {
    PARTITION: "integer",
    OFFSET: "integer",
    TIMESTAMP: "timestamp",
}
_REPLACEMENT: Final[dict[str, ValueType]] = dict.fromkeys(REPLACED_BY, "integer")
_Lookups = Sequence[tuple[Key, LoggedLookup]]


class OfflineTopic(OfflineView):
    """The events of one view, as its topic has them now. Bad records are skipped, as online."""

    def __init__(self, session: SqlSession, view: OnlineView) -> None:
        further = _POSITION | _REPLACEMENT if view.spec.until else _POSITION
        super().__init__(session, view.skip_bad_records(), further)
        self._ranges = TopicVersion.parse(self._version).ranges

    @override
    def check(self, lookups: _Lookups) -> list[CheckedLookup]:
        """Classify lookups. Those from a copy without offsets are checked as for any source."""
        has_offsets = [bool(parse_offsets(lookup.fill.snapshot)) for _, lookup in lookups]
        found = {}
        for wanted, check in ((True, self._check_by_offsets), (False, super().check)):
            if chosen := [
                one for one, has in zip(lookups, has_offsets, strict=True) if has is wanted
            ]:
                found[wanted] = iter(check(chosen))
        return [next(found[has]) for has in has_offsets]

    def _check_by_offsets(self, lookups: _Lookups) -> list[CheckedLookup]:
        fills = sorted({lookup.fill for _, lookup in lookups}, key=lambda fill: fill.as_of)
        marks = self._choose_marks(lookups, {fill: mark for mark, fill in enumerate(fills)})
        wanted = {
            (*key, one)
            for (key, _), mark in zip(lookups, marks, strict=True)
            for one in (mark, NEVER)
        }
        rows = self._compute_twice(lookups, marks, self._select_read(list(wanted), fills))
        horizon = self._find_horizon([fills[0], fills[-1]])
        behind = {fill for fill in fills if self._is_behind(fill)}
        checked = []
        for row, mark in zip(rows, marks, strict=True):
            state = SourceState.UNSEARCHED if mark == NEVER else SourceState.SAME
            state = SourceState.BEHIND if row.lookup.fill in behind else state
            (verdicts,) = classify(self._spec, [row], state, 0)
            if excused := self._excuse_removed_records(row, verdicts, horizon):
                verdicts, state = verdicts | excused, SourceState.TRIMMED
            checked.append(CheckedLookup(verdicts, row.offline, state))
        return checked

    def _choose_marks(self, lookups: _Lookups, numbers: dict[LoggedFill, int]) -> list[int]:
        """Return the number of each lookup's fill, or `NEVER` once there are too many copies."""
        keys = [key.column for key in self._spec.keys]
        table = self._add(
            self._build_keys(list({(*key, 0) for key, _ in lookups}), [*keys, CUTOFF])
        )
        query = self._join_keys(table).select(*map(quote_column, keys), "COUNT(*) AS copies")
        counts = {
            tuple(row.values())[:-1]: tuple(row.values())[-1]
            for row in self._read(query.group_by(*map(quote_column, keys)))
        }
        chosen, left = set[tuple[Key, LoggedFill]](), MAX_COPIES
        pairs = dict.fromkeys((key, lookup.fill) for key, lookup in lookups)
        for pair in sorted(pairs, key=lambda pair: counts.get(pair[0], 0)):
            if (left := left - counts.get(pair[0], 0)) >= 0:
                chosen.add(pair)
        return [numbers[one.fill] if (key, one.fill) in chosen else NEVER for key, one in lookups]

    def _select_read(self, wanted: Sequence[Key], fills: Sequence[LoggedFill]) -> exp.Select:
        """Return, for each key followed by a fill's number, the key's rows that the fill had."""
        spec = self._spec
        limits = [(NEVER, partition, NEVER, NEVER) for partition in self._ranges]
        for mark, fill in enumerate(fills):
            ends = parse_offsets(fill.snapshot).items()
            limits += [(mark, partition, end, self._find_cutoff(fill)) for partition, end in ends]
        names = [CUTOFF, PARTITION, "sluice:end", "sluice:known"]
        table = pa.table(list(map(list, zip(*limits, strict=True))), names=names)
        keys = self._add(self._build_keys(wanted, [*(key.column for key in spec.keys), CUTOFF]))
        clocks = filter(None, (spec.time, spec.known_at))
        query = (
            self._join_keys(keys)
            .select(*(quote_column(name) for name in (*spec.types, CUTOFF) if name != spec.until))
            .join(quote_table(self._add(table)), using=[_quote(CUTOFF), _quote(PARTITION)])
            .where(quote_column(OFFSET) < quote_column("sluice:end"))
            .where(*(to_microseconds(name) < quote_column("sluice:known") for name in clocks))
        )
        return self._select_until(query, spec.until, table) if spec.until else query

    def _select_until(self, query: exp.Select, until: str, limits: pa.Table) -> exp.Select:
        """Add the end of each version, if the fill had the record that ends it."""
        partition, offset = REPLACED_BY
        table = self._add(limits.rename_columns([CUTOFF, partition, "sluice:read", "sluice:due"]))
        is_applied = exp.and_(
            quote_column(offset) < quote_column("sluice:read"),
            to_microseconds(until) < quote_column("sluice:due"),
        )
        return query.join(
            quote_table(table), using=[_quote(CUTOFF), _quote(partition)], join_type="left"
        ).select(exp.case().when(is_applied, quote_column(until)).as_(until, quoted=True))

    def _find_horizon(self, fills: Sequence[LoggedFill]) -> int:
        """Return the time from which the topic still has every record that the fills had."""
        horizon = -NEVER
        for fill in fills:
            ends = parse_offsets(fill.snapshot)
            end = " ".join(f"WHEN {one:d} THEN {at:d}" for one, at in ends.items())
            query = parse_select(
                f'SELECT "{PARTITION}" AS part, MIN("{TIMESTAMP}") AS oldest, COUNT(CASE WHEN '
                f'"{OFFSET}" < CASE "{PARTITION}" {end} END THEN 1 END) AS kept GROUP BY 1'
            )
            rows = self._read(query.from_(quote_table(self._table)))
            if sum(row["kept"] for row in rows) < fill.events:
                oldest = {row["part"]: row["oldest"] for row in rows}
                cut = (one for one, at in ends.items() if self._ranges.get(one, (at, 0))[0])
                # Compaction, or a partition without any record, leaves no such time.
                horizon = max(
                    horizon, max((oldest.get(one) or NEVER for one in cut), default=NEVER)
                )
        return horizon

    def _is_behind(self, fill: LoggedFill) -> bool:
        ends = parse_offsets(fill.snapshot)
        return any(end < ends.get(partition, 0) for partition, (_, end) in self._ranges.items())

    def _excuse_removed_records(
        self, row: Recomputed, verdicts: Verdicts, horizon: int
    ) -> Verdicts:
        return {
            name: SkewVerdict.UNKNOWN
            for name, verdict in verdicts.items()
            if verdict is SkewVerdict.WRONG
            and max(find_start(self._spec, name, row.lookup.at), -NEVER) < horizon
        }

    def _join_keys(self, table: str) -> exp.Select:
        keys = tuple(_quote(key.column) for key in self._spec.keys)
        return exp.select().from_(quote_table(self._table)).join(quote_table(table), using=keys)

    def _add(self, table: pa.Table) -> str:
        self._session.add_table(name := f"wanted_{uuid4().hex}", table)
        return name

    def _read(self, query: exp.Select) -> list[dict[str, Any]]:
        return to_records(self._session.read(query).read_all())


def _quote(name: str) -> exp.Identifier:
    return exp.to_identifier(name, quoted=True)
