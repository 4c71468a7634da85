"""Generation of the `joins` and `views` sections of a drafted project, and of their findings."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any, Final

from sluice_base.text import Text
from sluice_core.text import format_count
from sluice_package.schema import ColumnType

from sluice_components.draft.columns import Role, Use
from sluice_components.draft.related import RelatedTables, build_view, format_key
from sluice_components.draft.views import Proposal
from sluice_components.draft.yaml_text import list_source_keys, write_comment, write_value

_KEPT_AS_KEY: Final = frozenset({Use.CATEGORY, Use.ID, Use.OWNER, Use.PERSONAL})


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
