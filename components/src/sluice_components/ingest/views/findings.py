"""Warnings about the events of a view. The checks run only while a caller collects warnings."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc
from sluice_core.text import format_count
from sluice_features.definition import ViewSpec

from sluice_components.ingest.open_source import OpenSource
from sluice_components.table.batches import iter_batches
from sluice_components.table.declared import to_text

_collected: Final = ContextVar[list[str] | None]("view_warnings", default=None)


@contextmanager
def collect_view_warnings() -> Iterator[list[str]]:
    """Yield a list that receives the warnings about the views that the block loads."""
    found = list[str]()
    token = _collected.set(found)
    try:
        yield found
    finally:
        _collected.reset(token)


def get_collected() -> list[str] | None:
    """Return the list of the enclosing `collect_view_warnings` block, if there is one."""
    return _collected.get()


def describe_ties(spec: ViewSpec, count: int) -> str:
    """Return the warning about ties that only the values have decided."""
    return (
        f"view {spec.name}: events of one key have the same time but different values "
        f"({format_count(count, 'tie')}), so `latest` takes the greatest; set `ties: last` on the "
        "view to follow the order of the source, or set `sequence` to a column that orders them"
    )


def check_marked_keys(opened: OpenSource, spec: ViewSpec, incomplete: set[str]) -> Iterator[str]:
    """Yield a warning for each value of a key column that `missing` lists, such as Namibia's NA."""
    markers = pa.array([one.strip() for one in opened.source.missing], pa.string())
    literal, counts = opened.source.model_copy(update={"missing": ()}), Counter[tuple[str, str]]()
    keys = [key.column for key in spec.keys if spec.types[key.column] == "string"]
    for column in sorted(incomplete.intersection(keys)):
        for batch in iter_batches(opened.files, literal, [column]):
            cells = to_text(batch.table[column])
            counts.update(
                (column, one) for one in cells.filter(pc.is_in(cells, markers)).to_pylist()
            )
    for (column, marker), count in counts.items():
        yield (
            f"view {spec.name}: ignored {format_count(count, 'row')} whose key {column!r} is "
            f"{marker!r}, which is read as a missing value; if it is a real key, set `missing: []` "
            "under the sources of both the view and the main table"
        )
