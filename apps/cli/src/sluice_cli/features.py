"""Prints the results of `sluice features`."""

import json
import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict
from datetime import UTC, datetime
from typing import Any, Final

import typer
from sluice.services.features.results import FeatureValues, FeatureView
from sluice.services.messages.durations import format_seconds
from sluice.services.messages.text import format_count
from sluice_base.text import join_names
from sluice_base.times import format_timestamp

from sluice_cli.options import Output
from sluice_cli.output import console, print_json, print_text, render_table

MAX_USERS: Final = 4
"""The number of users that the table names for one view."""
_HEAD: Final = (
    "view",
    "digest",
    "owner",
    "state",
    "age",
    "newest event",
    "keys",
    "late",
    "used by",
)


def print_views(views: Sequence[FeatureView], output: Output) -> None:
    """Print one line for each definition of a view."""
    if output is Output.JSON:
        print_json(list(map(_to_dict, views)))
    elif views:
        console.print(render_table(_HEAD, map(_format_row, views)))
        for view in (view for view in views if view.skipped_records):
            count = format_count(view.skipped_records or 0, "record")
            print_text(f"{_name(view)} skipped {count}; the last one is at {view.last_skipped}")
        for warning in (warning for view in views for warning in view.warnings):
            print_text(warning)
    else:
        print_text("There are no feature views. Define them under `views` in sluice.yaml.")


def print_fills(views: Iterable[FeatureView], output: Output, *, is_endless: bool = False) -> None:
    """Print each fill when it ends. JSON is one list, or one line per fill if they never end."""
    filled = []
    try:
        for view in views:
            if output is Output.TEXT:
                late = f" ({view.late_events:,} late)" if view.late_events else ""
                print_text(
                    f"{'Following' if view.followed and is_endless else 'Filled'} {_name(view)} "
                    f"as of {_format_time(view.as_of)}: "
                    f"{format_count(view.keys or 0, 'key')} from "
                    f"{format_count(view.events or 0, 'row')}{late}"
                )
            elif is_endless:
                typer.echo(json.dumps(_to_dict(view)))
            else:
                filled.append(_to_dict(view))
    except Exception:
        if filled:
            print_json(filled)
        raise
    if output is Output.JSON:
        print_json(filled)


def print_values(found: Sequence[FeatureValues], output: Output) -> None:
    """Print the features of one entity, view by view."""
    if output is Output.JSON:
        print_json([_to_plain(asdict(one)) | {"view": _to_dict(one.view)} for one in found])
        return
    for one in found:
        notes = [
            *([] if one.found else ["unknown entity"]),
            *([] if one.view.state == "ok" else [one.view.state]),
        ]
        print_text(", ".join([f"{_name(one.view)} as of {_format_time(one.view.as_of)}", *notes]))
        width = max(map(len, one.values))
        for name, value in one.values.items():
            print_text(f"  {name:{width}}  {'(missing)' if value is None else value}")


def print_erasure(deleted: Mapping[str, int] | None, output: Output) -> None:
    """Print the number of erased keys in each view. None means that an erasure was undone."""
    if output is Output.JSON:
        print_json({"erased": deleted is not None, "keys": deleted or {}})
    elif deleted is None:
        print_text("The next fill will store the entity again")
    else:
        for name, count in deleted.items():
            print_text(f"Erased {format_count(count, 'key')} from {name}")
        print_text("Later fills leave the entity out. Delete its rows from the sources too.")


def print_pruned(views: Sequence[FeatureView], output: Output, *, dry_run: bool) -> None:
    """Print one line for each deleted copy."""
    if output is Output.JSON:
        print_json(list(map(_to_dict, views)))
        return
    verb = "Would delete" if dry_run else "Deleted"
    lines = [f"{verb} {_name(view)} with {format_count(view.keys or 0, 'key')}" for view in views]
    print_text("\n".join(lines) or "Every stored view is in use or was filled recently")


def _format_row(view: FeatureView) -> list[str]:
    age = (datetime.now(UTC) - view.as_of).total_seconds() if view.as_of else None
    return [
        view.name,
        view.short_digest,
        view.owner or "-",
        view.state,
        format_seconds(age),
        _format_time(view.newest_event),
        *("-" if count is None else f"{count:,}" for count in (view.keys, view.late_events)),
        join_names(view.used_by, MAX_USERS) or "-",
    ]


def _name(view: FeatureView) -> str:
    return f"{view.name} ({view.short_digest})"


def _format_time(time: datetime | None) -> str:
    return format_timestamp(time) if time else "-"


def _to_dict(view: FeatureView) -> dict[str, Any]:
    fields: dict[str, Any] = _to_plain(asdict(view))
    lag = fields.pop("max_lag")
    return fields | {"max_lag_seconds": lag and lag.total_seconds()}


def _to_plain(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: _to_plain(item) for name, item in value.items()}
    if isinstance(value, float) and not math.isfinite(value):
        return str(value)  # JSON has no infinity
    return value.isoformat() if isinstance(value, datetime) else value
