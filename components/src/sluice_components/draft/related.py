"""Adds the features of other tables to the main table's profile, and writes their sections.

The features are computed for the sample, so that they pass the same checks as other columns.
"""

import io
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from pathlib import Path
from typing import Any, Final

import pyarrow as pa
import pyarrow.parquet as pq
from sluice_base.text import Text
from sluice_core.text import format_count
from sluice_package.schema import ColumnType
from sluice_topics.metadata import TIMESTAMP

from sluice_components.draft.availability import remove_unknown
from sluice_components.draft.changes import follow_source_order
from sluice_components.draft.columns import Role, Use, find_time
from sluice_components.draft.links import Link, Table, find_link, iter_rows
from sluice_components.draft.names import is_change_name, is_id_name
from sluice_components.draft.sample import Sample
from sluice_components.draft.views import Feature, Proposal, RowTimes, propose_view
from sluice_components.draft.yaml_text import list_source_keys, write_comment, write_value
from sluice_components.errors import ContractError, JoinError
from sluice_components.project.field_types import parse_duration
from sluice_components.project.views import View
from sluice_components.table.convert import SettledFormat, convert_column
from sluice_components.table.file import TableFile
from sluice_components.table.format import FileType, TableFormat
from sluice_components.table.profile import ColumnProfile, TableProfile, profile_table

_SAME_ROWS: Final = 1.2
"""A table with a unique key and at most this many rows per main row describes the same things."""
_MOST_ODD: Final = 5
"""The number of distinct unreadable cells that are drafted as markers of missing values."""

_KEPT_AS_KEY: Final = frozenset({Use.CATEGORY, Use.ID, Use.OWNER, Use.PERSONAL})


@dataclass(slots=True, kw_only=True)
class RelatedTables:
    """The main table with the features of the tables that are linked to it."""

    main: Table
    target: str
    proposals: list[Proposal] = field(default_factory=list)
    unlinked: list[Table] = field(default_factory=list)
    reasons: list[str] = field(default_factory=list)
    """Why each table is unlinked. Finding a reason reads the table, so it is done once."""

    @property
    def keys(self) -> dict[str, ColumnType]:
        """The type of each column that links a table."""
        return {one.link.main.name: one.link.type for one in self.proposals}

    @property
    def added(self) -> set[str]:
        """The names of all proposed features."""
        return {feature.name for one in self.proposals for feature in one.features}

    def find_bridge(self, other: Table) -> Proposal | None:
        """Return a linked table with several rows per key whose ID column identifies `other`."""
        ids = {c.name for c in other.profile.columns if c.is_unique and is_id_name(c.name)} - {"id"}
        bridges = (one for one in self.proposals if not one.link.other.is_unique)
        return next(
            (one for one in bridges if ids & {c.name for c in one.table.profile.columns}), None
        )

    def explain(self, other: Table) -> str:
        """Explain why a table is not linked."""
        for table in (one.table for one in self.proposals if one.link.other.is_unique):
            if (link := find_link(table, other, self.target)) and link.other.is_unique:
                return (
                    f"{other.source.title}: not used, because its key {link.main.name} in "
                    f"{table.source.title} is left out"
                )
        if (bridge := self.find_bridge(other)) is None:
            return describe_unlinked(self.main, other)
        return (
            f"{other.source.title}: not used, because it is linked through "
            f"{bridge.table.source.title}, which has several rows per {bridge.link.other.name}; "
            "join these two tables first"
        )

    def divide(self, proposal: Proposal, used: Collection[str]) -> tuple[list[Feature], ...]:
        """Return the used features that are joined, and those that come from a view.

        Callers send joined columns. These are the keys of further tables, and the columns of a
        table with one row per example, which no store would have for a new example.
        """
        features = [feature for feature in proposal.features if feature.name in used]
        is_join = _has_same_rows(proposal) and (
            "time" not in proposal.settings or self.target in {one.name for one in features}
        )
        joined = [one for one in features if is_join or one.name in {self.target, *self.keys}]
        return joined, [feature for feature in features if feature not in joined]


def link_tables(
    main: Table,
    others: Sequence[Table],
    target: str,
    base: Path | str,
    now: datetime | None,
    *,
    known: Collection[str] = (),
) -> RelatedTables:
    """Link each table to the main table, directly or through a table with a unique key.

    `known` names the tables and columns that are safe although their time does not show it.

    Raises:
        JoinError: A table has the main table's columns, or no table can be linked.
        DataError: A table cannot be read.
    """
    for other in others:
        _require_other_columns(main, other)
    related = RelatedTables(main=main, target=target, unlinked=list(others))
    time = find_time(Sample(main.profile), target, now)
    if time and is_change_name(time.name) and not time.is_row_time:
        time = None  # the outcome may have set it
    keys = main.profile.columns
    while keys and related.unlinked:
        done = len(related.proposals)
        for other in tuple(related.unlinked):
            _add_table(
                related, other, _Round(keys=keys, time=time, base=base, now=now, known=known)
            )
        bridges = {
            feature.name
            for one in related.proposals[done:]
            for feature in one.features
            if one.link.other.is_unique
        }
        keys = tuple(one for one in related.main.profile.columns if one.name in bridges)
    if not related.proposals:
        raise JoinError(describe_unlinked(main, others[0]), code="NoJoinKey")
    related.reasons = list(map(related.explain, related.unlinked))
    return related


def describe_unlinked(main: Table, other: Table) -> str:
    """Explain that no key was found for a table."""
    return (
        f"{other.source.title}: no column has the name and the values of a key of "
        f"{main.source.title}; text keys must match in case too; add it under `views` with "
        "`key: {MAIN_COLUMN: ITS_COLUMN}`"
    )


def build_view(proposal: Proposal, features: Sequence[Feature]) -> dict[str, Any]:
    """Return the keys of a view with some of the proposed features, except for its source."""
    latest = [feature for feature in features if feature.column]
    keys = {
        "name": proposal.table.name,
        "key": format_key(proposal.link),
        **{k: v for k, v in proposal.settings.items() if latest or k not in {"ties", "sequence"}},
        "latest": [feature.column for feature in latest],
        "rename": {one.column: one.name for one in latest if one.name != one.column},
        "max_age": proposal.max_age if latest else "",
        "aggregates": [feature.aggregate for feature in features if feature.aggregate],
    }
    return {key: value for key, value in keys.items() if value}


def format_key(link: Link) -> list[str] | dict[str, str]:
    """Return the value of a view's `key` or a join's `on`."""
    main, other = link.main.name, link.other.name
    return [main] if main == other else {main: other}


@dataclass(frozen=True, slots=True, kw_only=True)
class _Round:
    keys: Sequence[ColumnProfile]
    """The columns that may link a table in this round."""
    time: ColumnProfile | None
    base: Path | str
    now: datetime | None
    known: Collection[str]


def _require_other_columns(main: Table, other: Table) -> None:
    first, second = ({one.name for one in table.profile.columns} for table in (main, other))
    if second <= first and len(second) >= len(first) - 1:
        raise JoinError(
            f"{other.source.title} has the columns of {main.source.title}",
            hint=Text(
                "to use the rows of both, pass their folder or a pattern such as 'days/*.csv' to a"
                " single {--from}"
            ),
            code="SameColumns",
        )


def _has_same_rows(proposal: Proposal) -> bool:
    main, other = proposal.link.main, proposal.link.other
    return main.is_unique and other.is_unique and other.rows <= _SAME_ROWS * main.rows


def _add_table(related: RelatedTables, other: Table, turn: _Round) -> None:
    main = related.main
    if (link := find_link(_select_columns(main, turn.keys), other, related.target)) is None:
        return
    if link.main.name in related.added and not link.other.is_unique and related.find_bridge(other):
        return  # all clients of a loan's district are not the clients of that loan
    taken = {column.name for column in main.profile.columns}
    # The target is known only afterwards, so its table is not joined by time.
    has_target = related.target in {one.name for one in other.profile.columns} - taken
    rows = RowTimes(main, turn.time) if turn.time and not has_target else None
    related.unlinked.remove(other)
    if not has_target:  # earlier outcomes leak, unless the user states when they became known
        other = _select_columns(
            other, (c for c in other.profile.columns if c.name != related.target)
        )
    proposal = propose_view(other, link, taken, turn.now, rows=rows)

    if turn.time is not None:
        proposal = _allow_backfill(main, turn.time, proposal)
        warnings = (*proposal.warnings, *_compare_times(main, turn.time, proposal))
        proposal = replace(proposal, warnings=warnings)
    proposal = follow_source_order(proposal, has_time=rows is not None)
    proposal = remove_unknown(main, turn.time, proposal, turn.known, related.target)
    if proposal.features:
        try:
            values = _compute_for_sample(main.profile, proposal, turn)
        except ContractError as error:
            if error.code != "UnreadableEvent" or not (odd := _find_odd_cells(proposal)):
                raise
            proposal = _mark_as_missing(proposal, odd)
            values = _compute_for_sample(main.profile, proposal, turn)
        related.main = replace(main, profile=_extend(main.profile, proposal, values))
    related.proposals.append(proposal)


def _find_odd_cells(proposal: Proposal) -> Counter[tuple[str, str]]:
    """Count the unreadable cells by column and text, or none if `missing` cannot list them."""
    table, link, found = proposal.table, proposal.link, Counter[tuple[str, str]]()
    used = {link.other.name, *proposal.settings.values()}
    for feature in proposal.features:
        used |= {feature.column, *(v for v in (feature.aggregate or {}).values() if type(v) is str)}
    types = {one.name: one.type for one in table.profile.columns if one.name in used}
    written = SettledFormat(
        **table.profile.format.model_dump(include=set(TableFormat.model_fields))
    )
    for piece in iter_rows(table):
        for name, kind in (types | {link.other.name: link.type}).items():
            cells = convert_column(piece[name], kind, name, written).unreadable.drop_null()
            found.update((name, cell) for cell in cells.to_pylist())
        if len({cell for _, cell in found}) > _MOST_ODD:
            return Counter()
    texts = (one for one in table.profile.columns if one.type is ColumnType.STRING)
    categories = {value for one in texts for value, _ in one.values}  # `missing` applies to all
    categories |= {"0", "-1"}  # in a time they mean that it is not set, but they are amounts too
    return found if categories.isdisjoint(cell for _, cell in found) else Counter()


def _mark_as_missing(proposal: Proposal, odd: Counter[tuple[str, str]]) -> Proposal:
    table, profile = proposal.table, proposal.table.profile
    missing = tuple(dict.fromkeys([*profile.format.missing, *(cell for _, cell in odd)]))
    profile = replace(profile, format=profile.format.model_copy(update={"missing": missing}))
    warnings = (
        f"{table.source.title}: {cell!r} in {name} cannot be read ({format_count(count, 'row')}), "
        "so it is listed under `missing`"
        for (name, cell), count in odd.items()
    )
    return replace(
        proposal, table=replace(table, profile=profile), warnings=(*proposal.warnings, *warnings)
    )


def _select_columns(table: Table, columns: Iterable[ColumnProfile]) -> Table:
    return replace(table, profile=replace(table.profile, columns=tuple(columns)))


def _compute_for_sample(profile: TableProfile, proposal: Proposal, turn: _Round) -> pa.Table:
    from sluice_components.ingest.views.history import compute_features  # noqa: PLC0415 - slow to import

    table, link = proposal.table, proposal.link
    source = table.source.model_copy(update=dict(table.profile.format))
    view = View.model_validate({**build_view(proposal, proposal.features), "source": source})
    time = turn.time.name if turn.time else None
    given = {link.main.name: link.type, **({time: ColumnType.TIMESTAMP} if time else {})}
    rows = {
        name: convert_column(profile.sample[name], kind, name, profile.format).values
        for name, kind in given.items()
    }
    spec = view.build_spec(given | {one.name: one.type for one in proposal.features})
    found = compute_features([source], [spec], pa.table(rows), time, turn.base)
    return found.select([feature.name for feature in proposal.features])


def _extend(profile: TableProfile, proposal: Proposal, values: pa.Table) -> TableProfile:
    stream = io.BytesIO()
    pq.write_table(values, stream)
    content = stream.getvalue()
    file = TableFile(name=proposal.table.name, open=lambda: io.BytesIO(content), size=len(content))
    found = profile_table([file], TableFormat(format=FileType.PARQUET))
    sample = profile.sample
    for name in values.column_names:
        sample = sample.append_column(name, values[name])
    columns = (*profile.columns, *_restore_types(found.columns, proposal))
    return replace(profile, columns=columns, sample=sample)


def _restore_types(columns: Sequence[ColumnProfile], proposal: Proposal) -> Iterator[ColumnProfile]:
    """A sample's types can be narrower than those of the whole table."""
    for column, feature in zip(columns, proposal.features, strict=True):
        yield replace(column, type=feature.type)


def _allow_backfill(main: Table, time: ColumnProfile, proposal: Proposal) -> Proposal:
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


def _compare_times(main: Table, time: ColumnProfile, proposal: Proposal) -> Iterator[str]:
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


def adjust_roles(roles: Sequence[Role], related: RelatedTables) -> list[Role]:
    """Keep the keys in the schema, and leave out added columns that are not features."""
    keys, added, adjusted = related.keys, related.added, []
    for role in roles:
        name, use, reason = role.column.name, role.use, role.reason
        if name in keys:
            use = use if use in _KEPT_AS_KEY else Use.KEY
        elif name in added and use in {Use.ID, Use.PERSONAL}:
            use, reason = Use.NONE, "an ID" if use is Use.ID else "looks like personal data"
        column = replace(role.column, type=keys[name]) if name in keys else role.column
        adjusted.append(Role(column=column, use=use, reason=reason, is_added=name in added))
    return adjusted


def write_related(related: RelatedTables, roles: Sequence[Role]) -> Iterator[str]:
    """Yield the `joins` and `views` sections, if they have entries."""
    joins, views, used = list[str](), list[str](), _list_used(roles)
    notes = list[str]()
    for proposal in related.proposals:
        table = proposal.table
        source = {"source": list_source_keys(table.source, table.profile.format)}
        joined, viewed = related.divide(proposal, used)
        if joined:
            copied = build_view(proposal, joined)
            keys = {"on": format_key(proposal.link), "columns": copied["latest"]}
            joins += _write_entry(source | keys | {"rename": copied.get("rename")})
        if not viewed:
            notes += map(write_comment, proposal.warnings)
        else:
            views += map(write_comment, _list_doubts(proposal))
            views += _write_entry({"name": table.name} | source | build_view(proposal, viewed))
    if joins:
        yield "\n".join(["# callers send these columns with each request", "joins:", *joins])
    if views:
        why = "# these features are looked up by key, as they were known at the time of each row"
        yield "\n".join([why, "views:", *views])
    if notes:
        yield "\n".join(notes)
    yield from map(write_comment, related.reasons)


def tell_related(related: RelatedTables, roles: Sequence[Role]) -> Iterator[str]:
    """Yield how each table is used, or why it is not."""
    dates = [r for r in roles if r.column.type is ColumnType.TIMESTAMP and not r.is_added]
    for role in (role for role in dates if role.use is Use.TIME and len(dates) > 1):
        yield Text(
            "other tables are read as of {}; if the prediction is made at another time, name its"
            " column with {--time}",
            role.column.name,
        )
    for proposal in related.proposals:
        link, settings = proposal.link, proposal.settings
        time = settings.get("known_at", settings.get("time"))
        joined, viewed = related.divide(proposal, _list_used(roles))
        uses = [
            *([f"{format_count(len(joined), 'joined column')}"] if joined else []),
            *([f"a view with {format_count(len(viewed), 'feature')}"] if viewed else []),
        ]
        yield (
            f"{proposal.table.source.title}: {' and '.join(uses) or 'no usable column'}; its "
            f"{link.other.name} matches {link.main.name} in {link.share:.0%} of the rows"
            + (f"; a row sees only events whose {time} is earlier" if time and viewed else "")
        )
        yield from _list_doubts(proposal)
    yield from related.reasons


def _list_used(roles: Sequence[Role]) -> set[str]:
    return {role.column.name for role in roles if role.use is not Use.NONE}


def _list_doubts(proposal: Proposal) -> list[str]:
    table = proposal.table
    doubts = (f"{table.source.title}: {doubt}" for doubt in table.profile.doubts)
    return [*proposal.warnings, *doubts]


def _write_entry(keys: dict[str, Any]) -> list[str]:
    lines = []
    for key, value in keys.items():
        if key == "aggregates":
            lines += ["aggregates:", *(f"- {write_value(one)}" for one in value)]
        elif value:
            lines.append(f"{key}: {write_value(value)}")
    return [f"- {lines[0]}", *(f"  {line}" for line in lines[1:])]
