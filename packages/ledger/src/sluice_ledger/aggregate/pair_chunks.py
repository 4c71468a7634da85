"""The stored form of the pair log: chunks of entries, each with one JSON array per column."""

from collections.abc import Iterator, Sequence
from operator import itemgetter
from typing import NamedTuple

from pydantic_core import from_json, to_json

from sluice_ledger.aggregate.commit_rows import Answer, CommitRows, PairEntry

CHUNK_ENTRIES = 2_000
"""The most entries in one row of `pair_log`, so that a page can end inside a large commit."""


class Side(NamedTuple):
    """One revision's part of each entry of a chunk."""

    predictions: Sequence[str]
    confidences: Sequence[float | None]
    segments: dict[str, list[str | None]]


class Chunk(NamedTuple):
    """Entries as columns. The order of the fields here and in `Side` is a stored format."""

    first: Side
    second: Side
    sequences: Sequence[int]
    formed: Sequence[int]
    """The sequence number of each pair's second prediction."""
    ticks: Sequence[int]
    previous_labels: Sequence[str | None]
    labels: Sequence[str | None]
    """The labels as they were submitted."""
    users: Sequence[int] = ()
    """See `PairLogPage.users`. Empty if no entry has a user."""


def pack_chunks(commit: CommitRows, tick: int) -> Iterator[tuple[object, ...]]:
    """Yield the rows of the table `pair_log` for a commit in this tick."""
    for pair, entries in commit.pair_log.items():
        for start in range(0, len(entries), CHUNK_ENTRIES):
            chunk = _build_chunk(entries[start : start + CHUNK_ENTRIES])
            numbers = chunk.sequences
            yield numbers[-1], *pair, numbers[0], tick, len(numbers), to_json(chunk).decode()


def unpack_chunk(text: str) -> Chunk:
    """Return the entries of one row of `pair_log`."""
    first, second, *rest = from_json(text)
    return Chunk(Side(*first), Side(*second), *rest)


def _build_chunk(entries: Sequence[PairEntry]) -> Chunk:
    sequences, first, second, previous_labels, labels = (
        list(map(itemgetter(place), entries)) for place in range(len(entries[0]))
    )
    later = [one if one.sequence > two.sequence else two for _, one, two, _, _ in entries]
    formed, ticks = [one.sequence for one in later], [one.tick for one in later]
    sides = _build_side(first), _build_side(second)
    users = [one.seen * one.mirrored or two.seen * two.mirrored for _, one, two, _, _ in entries]
    users = users if any(users) else []
    return Chunk(*sides, sequences, formed, ticks, previous_labels, labels, users)


def _build_side(answers: Sequence[Answer]) -> Side:
    tags = [one.segments for one in answers]
    keys = sorted(set[str]().union(*filter(None, tags)))
    return Side(
        [one.prediction for one in answers],
        [one.confidence for one in answers],
        {key: [one.get(key) if one else None for one in tags] for key in keys},
    )
