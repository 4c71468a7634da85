"""Fills the online store from a table of events. It requires the `offline` extra.

Every fill computes the whole view again, so it picks up late, corrected and deleted events.
"""

from collections.abc import Generator, Iterable, Iterator
from contextlib import closing
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from sluice_features.definition import ViewSpec
from sluice_features.online.backend import StoreError
from sluice_features.online.keys import encode_keys
from sluice_features.online.layout import Layout
from sluice_features.online.status import CLOCK_TOLERANCE, ViewStatus
from sluice_features.online.store import OnlineStore
from sluice_features.online.writer import Check, SelectErased, read_clock, write_view
from sluice_features.sql.buckets import split_events
from sluice_features.sql.events import build_events, name_column, parse_select
from sluice_features.sql.online import build_counts, build_values
from sluice_features.sql.session import SqlSession

BATCH_ROWS = 4096
"""The heads and tiles per write. A write blocks Valkey's readers for a few milliseconds."""
MAX_VALUE_BYTES = 32 * 2**20
"""The limit for one key, whose whole value is transferred by every read."""


def fill_store(
    store: OnlineStore,
    session: SqlSession,
    table: str,
    request: ViewStatus,
    *,
    replace_source: bool = False,
    select_erased: SelectErased = lambda _: (),
    check: Check = lambda _: None,
) -> ViewStatus | None:
    """Replace a view's copy with the events that are visible at `request.as_of`.

    Args:
        store: The store.
        session: The session that holds the events.
        table: The name of the table of events, with the columns of the view's `types`.
        request: The view, the time and the description of the source. The fill adds the counts.
        replace_source: Whether to accept a copy that was filled from another source.
        select_erased: Selects further keys to leave out.
        check: Can refuse the new copy before it is served.

    Returns:
        The stored status, or None if the store has a more recent copy.

    Raises:
        FeatureError: The fill failed, and the previous copy is unchanged.
    """
    spec, previous = request.spec, store.status(request.spec)
    query = build_counts(spec, table, request.as_of, (previous or request).as_of)
    (counts,) = session.read(query).read_all().to_pylist()
    earlier = counts.pop("earlier")
    if not spec.time:
        counts = {name: counts[name] for name in ("events", "checksum")}
    elif previous and previous.source == request.source:
        counts["late_events"] = max(earlier - previous.events, 0)
    if spec.time:
        counts |= _count_future(session, spec, table)
    with closing(_read_values(session, spec, table, request.as_of)) as rows:
        return write_view(
            store.backend,
            request.model_copy(update=counts),
            _pack(spec, rows),
            replace_source=replace_source,
            select_erased=select_erased,
            check=check,
        )


def _count_future(session: SqlSession, spec: ViewSpec, table: str) -> dict[str, Any]:
    """Compare with the clock, because events also arrive between `as_of` and the end of a read."""
    events = build_events(spec.model_copy(update={"id": None, "delay": 0}), table).subquery(
        "events"
    )
    query = parse_select("SELECT COUNT(*) AS future_events, MAX(known) AS newest_future")
    query = query.from_(events).where(f"known > {read_clock() + CLOCK_TOLERANCE:d}")
    return dict(session.read(query).read_all().to_pylist()[0])


def _read_values(
    session: SqlSession, spec: ViewSpec, table: str, as_of: int
) -> Generator[pa.RecordBatch, None, None]:
    with split_events(session, spec, table) as buckets:
        for bucket in buckets:
            with session.read(build_values(spec, bucket, as_of)) as rows:
                yield from rows


def _pack(
    spec: ViewSpec, batches: Iterable[pa.RecordBatch]
) -> Iterator[tuple[list[bytes], list[bytes]]]:
    """Yield fields and values. The last key of a batch waits, because more tiles may follow."""
    layout, waiting, value = Layout(spec), list[bytes](), bytearray()
    for batch in batches:
        for start in range(0, len(batch), BATCH_ROWS):
            continuation, fields, values = _pack_batch(layout, batch.slice(start, BATCH_ROWS))
            value += continuation
            check_size(spec, len(value))
            if fields:
                yield waiting + fields[:-1], [bytes(value)] * len(waiting) + values[:-1]
                waiting, value = fields[-1:], bytearray(values[-1])
    yield waiting, [bytes(value)] * len(waiting)


def _pack_batch(layout: Layout, batch: pa.RecordBatch) -> tuple[bytes, list[bytes], list[bytes]]:
    """Return the tiles before the first head, and the field and value of each head."""
    spec, is_head = layout.spec, batch["tile"].is_null()
    heads, tiles = batch.filter(is_head), batch.filter(pc.invert(is_head))
    results = {one.name: f"result{place}" for place, one in enumerate(spec.aggregates)}
    keys = [drop_clock(heads[name_column(spec, key.column)]).to_pylist() for key in spec.keys]
    latest = [heads[f"latest{place}"] for place in range(len(spec.latest))]
    values = layout.pack_heads(
        _to_numpy(heads["happened"]),
        list(map(_to_cells, latest)),
        [_to_numpy(column.is_null()) for column in latest],
        [_to_numpy(heads[results[one.name]]) for one in layout.totals],
    )
    if not len(tiles):
        return b"", encode_keys(spec, keys), values
    packed = layout.pack_tiles(
        _to_numpy(tiles["tile"]), [_to_numpy(tiles[results[one.name]]) for one in layout.windows]
    )
    tiles_before = np.flatnonzero(_to_numpy(is_head)) - np.arange(len(heads))
    ends = [*(tiles_before * layout.tile_size).tolist(), len(packed)]
    values = [head + packed[a:b] for head, a, b in zip(values, ends, ends[1:], strict=False)]
    return packed[: ends[0]], encode_keys(spec, keys), values


def drop_clock(column: pa.Array) -> pa.Array:
    """Convert timestamps to microseconds, and return other columns unchanged."""
    if not pa.types.is_timestamp(column.type):
        return column
    return column.cast(pa.timestamp("us")).cast(pa.int64())


def _to_cells(column: pa.Array) -> Any:
    column = drop_clock(column)
    if pa.types.is_string(column.type) or pa.types.is_large_string(column.type):
        return column.fill_null("").cast(pa.binary()).to_pylist()
    return _to_numpy(column.fill_null(pa.scalar(0).cast(column.type)))


def _to_numpy(column: pa.Array) -> Any:
    return column.to_numpy(zero_copy_only=False)


def check_size(spec: ViewSpec, size: int) -> None:
    """Raise `StoreError` if the value of one key is too large."""
    if size > MAX_VALUE_BYTES:
        raise StoreError(
            f"view {spec.name}: one key has so many events in its windows that its value exceeds "
            f"{MAX_VALUE_BYTES // 2**20} MiB. Set `tile` on the view, for example to 1h, or "
            "exclude placeholder keys with `where`.",
            code="OnlineValueTooLarge",
        )
