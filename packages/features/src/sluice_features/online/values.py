"""Stores given feature values without a source, for tests of a model server."""

from collections.abc import Mapping, Sequence
from typing import Any

from sluice_features.definition import ViewSpec
from sluice_features.online.keys import NO_MATCH, SEPARATOR, encode_keys
from sluice_features.online.layout import Layout
from sluice_features.online.status import ViewStatus
from sluice_features.online.store import OnlineStore
from sluice_features.online.writer import read_clock, write_view

_NEVER_EXPIRES = 2**63 - 1


def write_values(
    store: OnlineStore,
    spec: ViewSpec,
    columns: Mapping[str, Sequence[Any]],
    *,
    as_of: int | None = None,
    event_time: int = _NEVER_EXPIRES,
) -> ViewStatus | None:
    """Replace a view's copy with fixed values, unless the store has a more recent copy.

    Args:
        store: The store.
        spec: The view.
        columns: The values of each key and feature, with None for missing values and microseconds
            for timestamps. An omitted feature is missing. Of rows with one key, the last is kept.
        as_of: The time of the fill. The default is now.
        event_time: The values expire as if they came from events at this time.
    """
    layout, now = Layout(spec), read_clock()
    fields = encode_keys(spec, [columns[key.name] for key in spec.keys])
    cells = {name: list(columns.get(name, [None] * len(fields))) for name in spec.features}
    latest = [
        [(cell or "").encode() for cell in cells[one.name]]
        if spec.types[one.column] == "string"
        else [cell or 0 for cell in cells[one.name]]
        for one in spec.latest
    ]
    missing = [[cell is None for cell in cells[one.name]] for one in spec.latest]
    totals = [cells[one.name] for one in layout.totals]
    heads = layout.pack_heads([event_time] * len(fields), latest, missing, totals)
    start = event_time // spec.tile * spec.tile
    entries = {
        field: head + layout.pack_tiles([start], [cells[one.name][row] for one in layout.windows])
        for row, (field, head) in enumerate(zip(fields, heads, strict=True))
        if NO_MATCH not in field.split(SEPARATOR)
    }
    status = ViewStatus(spec=spec, as_of=now if as_of is None else as_of, started_at=now)
    return write_view(store.backend, status, [(list(entries), list(entries.values()))])
