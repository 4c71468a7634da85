"""Reads pages of the pair log, in the SQL that SQLite and PostgreSQL have in common."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from functools import cache
from itertools import compress, repeat
from operator import eq
from typing import Any

from sluice_ledger.aggregate.pair_chunks import Chunk, unpack_chunk
from sluice_ledger.pair_log import PairLogPage
from sluice_ledger.pair_spelling import PairSpelling
from sluice_ledger.segments import build_segment_key
from sluice_ledger.snapshot import OWNED, Snapshot, Values
from sluice_ledger.sums import find_spelling

PAGE_ENTRIES = 20_000
"""A page ends with the chunk that reaches this number of entries."""
_LOG = f"FROM pair_log WHERE {OWNED} AND first = :first AND second = :second"
_OLDEST = f"SELECT earliest {_LOG} ORDER BY sequence LIMIT 1"
_SIZES = f"SELECT sequence, size {_LOG} AND sequence > :cursor ORDER BY sequence LIMIT :most"
_MARK = f"SELECT sequence, known {_LOG} AND sequence <= :end ORDER BY sequence DESC LIMIT 1"
_CHUNKS = (
    f"SELECT known, entries {_LOG} AND sequence > :cursor AND sequence <= :end ORDER BY sequence"
)


def read_page(snapshot: Snapshot, values: Values) -> PairLogPage:
    """Return the page for the fields of a `PairLogQuery`, with `first` and `second` by name."""
    # Once the entry of a new pair has expired, its later entries would have nothing to change.
    ((oldest,),) = snapshot.select(_OLDEST, values) or ((0,),)
    since, cursor = max(values["since"], oldest - 1), max(values["since"], values["cursor"])
    end, has_more = _find_end(snapshot, {**values, "cursor": cursor})
    fields = defaultdict[str, list[Any]](list)
    segments: dict[str, list[str | None]] = {column: [] for column in values["columns"]}
    for known, text in snapshot.select(_CHUNKS, {**values, "cursor": cursor, "end": end}):
        chunk = unpack_chunk(text)
        if values["stable"] != values["first"]:
            chunk = chunk._replace(first=chunk.second, second=chunk.first)
        numbers = zip(chunk.sequences, chunk.formed, strict=True)
        wanted = [sequence > cursor and formed > since for sequence, formed in numbers]
        for name, found in _list_fields(chunk, known).items():
            fields[name] += compress(found, wanted)
        for column, names in segments.items():
            key = build_segment_key(values["candidate"], column)
            names.extend(compress(chunk.second.segments.get(key, repeat(None)), wanted))
    retention = snapshot.read_retention()
    return PairLogPage(
        cursor=end,
        has_more=has_more,
        tick=snapshot.tick,
        retention_seconds=retention.total_seconds() if retention else None,
        marks=(_find_mark(snapshot, values, cursor), _find_mark(snapshot, values, end)),
        segments={column: tuple(names) for column, names in segments.items()},
        **_normalize(fields, find_spelling(snapshot, values)),
    )


def _find_end(snapshot: Snapshot, values: Values) -> tuple[int, bool]:
    """Return the cursor after this page, and whether more entries follow."""
    entries = end = 0
    for sequence, size in snapshot.select(_SIZES, {**values, "most": PAGE_ENTRIES + 1}):
        if entries >= PAGE_ENTRIES:
            return end, True
        entries, end = entries + size, sequence
    return snapshot.last, False


def _find_mark(snapshot: Snapshot, values: Values, end: int) -> str:
    rows = snapshot.select(_MARK, {**values, "end": end})
    return next((f"{sequence}@{known}" for sequence, known in rows), "")


def _list_fields(chunk: Chunk, known: int) -> dict[str, Iterable[Any]]:
    """Return the columns of a page for a chunk whose first side is stable."""
    return {
        "ticks": chunk.ticks,
        "delays": (known - tick for tick in chunk.ticks),
        "stable": chunk.first.predictions,
        "candidate": chunk.second.predictions,
        "stable_confidences": chunk.first.confidences,
        "candidate_confidences": chunk.second.confidences,
        "is_new": map(eq, chunk.sequences, chunk.formed),
        "previous_labels": chunk.previous_labels,
        "labels": chunk.labels,
        "users": chunk.users or repeat(0),
    }


def _normalize(fields: dict[str, list[Any]], spelling: PairSpelling) -> dict[str, tuple[Any, ...]]:
    both: Sequence[list[str]] = fields["stable"], fields["candidate"]
    spell_label = cache(spelling.spell_label)
    spelled: dict[str, Iterable[Any]] = {
        **fields,
        "candidate": map(cache(spelling.spell_candidate), *both),
        "previous_labels": map(spell_label, *both, fields["previous_labels"]),
        "labels": map(spell_label, *both, fields["labels"]),
    }
    columns = {name: tuple(column) for name, column in spelled.items()}
    unpredicted = {*columns["previous_labels"], *columns["labels"]}.difference(*both)
    return columns | {"unknown_classes": tuple(sorted(filter(spelling.is_unknown, unpredicted)))}
