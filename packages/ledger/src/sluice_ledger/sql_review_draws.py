"""Draws pairs for `rollout_reviews`, in the SQL that SQLite and PostgreSQL have in common.

Pairs are ordered by a hash of their number, so neither a label nor the order of a batch matters.
Each draw appends to a sample, and later traffic therefore never invalidates a label.
"""
# ruff: noqa: S608 - all statements are built from constants and integers

import json
from abc import abstractmethod
from collections.abc import Collection, Iterator, Sequence
from contextlib import AbstractContextManager
from dataclasses import asdict, replace
from functools import cache
from hashlib import blake2b
from heapq import nsmallest
from itertools import islice
from typing import ClassVar, Final

from sluice_ledger.aggregate.pair_chunks import unpack_chunk
from sluice_ledger.monitoring import MAX_INPUTS_BYTES, ReviewReason, ReviewRow
from sluice_ledger.namespaces import unqualify
from sluice_ledger.recorded_inputs import RecordingStatus, is_sampled
from sluice_ledger.rollout_reviews import (
    NO_INPUTS,
    DrawnPair,
    locate_draws,
    read_draws,
    read_labels,
    read_request,
)
from sluice_ledger.snapshot import OWNED, Snapshot, Values
from sluice_ledger.sql_monitoring import SqlMonitoring
from sluice_ledger.sums import find_spelling

SLICE_ENTRIES = 500_000
"""A longer pair log is read in random slices of about this size, until enough rows are found."""
_MOST_SLICES: Final = 10
_MOST_TRIED: Final = 50_000
_AT_ONCE: Final = 500
_BATCH_SECONDS, _UPLOAD_SECONDS = 600, 10
"""How long a batch may take, and how long after a prediction its inputs may arrive."""
_SPARE: Final = 20
"""Further rows that are drawn, because the requested number changes with each label."""
_LOG: Final = (
    f"FROM pair_log WHERE {OWNED} AND first = :first AND second = :second AND sequence > :since"
)
_SLICE: Final = f"""
SELECT entries {_LOG} AND sequence % 1000003 * 618041 % 1000003 * :slices / 1000003 = :slice
"""
_KEY: Final = f"request_id = :request_id AND row_index = :row AND {OWNED}"
_ADOPT: Final = f"""
UPDATE review SET reason = 'rollout', prediction = '', confidence = NULL, label = NULL
WHERE {_KEY} AND labelled_by = ''
"""
_FILL: Final = f"""
UPDATE review SET inputs = :inputs, size = :size
WHERE {_KEY} AND (inputs IS NULL OR inputs = '{NO_INPUTS}')
"""
_CLEAR: Final = f"""
UPDATE review SET inputs = NULL
WHERE {OWNED} AND reason = 'rollout' AND inputs IS NOT NULL AND label IS NULL
"""
_Found = tuple[DrawnPair, ReviewRow]


class SqlReviewDraws(SqlMonitoring):
    """The part of a ledger that fills the review queue for a rollout."""

    _ROW_COLUMN: ClassVar[str]
    """The column of `prediction` that has the row number."""

    @abstractmethod
    def _snapshot(self) -> AbstractContextManager[Snapshot]:
        """Open a read transaction."""

    def _draw_reviews(self, name: str) -> None:
        """Extend the requested sample. Of two concurrent draws, the first counts."""
        deployment = self._find_key(name, may_claim=False)
        with self._snapshot() as snapshot:
            if (request := read_request(snapshot, deployment)) is None:
                return
            first, second = sorted((request.stable, request.candidate))
            values = request.model_dump() | {
                "deployment": deployment,
                "first": first,
                "second": second,
            }
            draws, version = read_draws(snapshot, values)
            is_first, pairs = not draws.samples, draws.samples.setdefault(request.sample, [])
            labels = read_labels(snapshot, values, pairs)
        recording = self.read_recording(name)
        has_inputs = recording.policy is not None
        while has_inputs and not draws.has_inputs and labels and labels.pop() is None:
            pairs.pop()  # recording has just begun, so replace the rows that have no inputs
        if len(pairs) >= request.offered:
            return
        draws.has_inputs = has_inputs
        found = self._find_rows(name, values, {one.formed for one in pairs}, recording)
        more = list(islice(found, request.offered - len(pairs) + _SPARE))
        pairs += self._queue_rows(values, more, is_first=is_first)
        self.put_document(locate_draws(name, request.candidate), draws.model_dump_json(), version)

    def _find_rows(
        self, name: str, values: Values, known: Collection[int], recording: RecordingStatus
    ) -> Iterator[_Found]:
        """Yield the pairs that can be reviewed, in a random order."""
        pairs = islice(self._shuffle_pairs(values, known), _MOST_TRIED)
        while some := list(islice(pairs, _AT_ONCE)):
            numbers = ", ".join(str(one.formed) for one in some)
            with self._begin_read() as execute:
                stored = execute(
                    f"SELECT sequence, request_id, {self._ROW_COLUMN}, at FROM prediction"
                    f" WHERE {OWNED} AND sequence > 0 AND sequence IN ({numbers})",
                    values,
                )
            rows = {number: _build_row(values, *rest) for number, *rest in stored}
            if recording.policy:
                lost = {at: one for at, one in rows.items() if self._may_be_lost(one, recording)}
                rows = lost | self._add_inputs(name, rows)
            yield from ((one, rows[one.formed]) for one in some if one.formed in rows)

    def _shuffle_pairs(self, values: Values, known: Collection[int]) -> Iterator[DrawnPair]:
        with self._begin_read() as execute:
            ((entries,),) = execute(f"SELECT COALESCE(SUM(size), 0) {_LOG}", values)
        slices = int(entries) // SLICE_ENTRIES + 1
        for number in range(min(slices, _MOST_SLICES)):
            part = {**values, "slices": slices, "slice": (number + len(known)) % slices}
            with self._snapshot() as snapshot:
                pairs = (one for one in _list_pairs(snapshot, part) if one.formed not in known)
                shuffled = nsmallest(_MOST_TRIED, pairs, key=_hash_pair)
            yield from shuffled

    def _may_be_lost(self, row: ReviewRow, recording: RecordingStatus) -> bool:
        """Return whether a row must be drawn even without its inputs.

        A full disk or the size limit can remove one end of a sorted batch, which would then never
        be judged. Rows from well before the complete ones are only an earlier period.
        """
        assert recording.policy
        if not (recording.evicted or recording.dropped):
            return False
        complete_since = recording.thinned_until or recording.oldest or 0
        start = complete_since - _BATCH_SECONDS * bool(recording.evicted)
        request = unqualify(self._namespace, row, "request_id").request_id
        is_due = start <= row.at < self._clock() - _UPLOAD_SECONDS
        return is_due and is_sampled(request, row.row, recording.policy.sample_rate)

    def _add_inputs(self, name: str, rows: dict[int, ReviewRow]) -> dict[int, ReviewRow]:
        """Return the rows that have recorded inputs."""
        numbers = {
            (unqualify(self._namespace, one, "request_id").request_id, one.row): number
            for number, one in rows.items()
        }
        found = {}
        for block in self.find_inputs(name, list(numbers)):
            for place, key in enumerate(zip(block.request_ids, block.rows, strict=True)):
                inputs, number = json.dumps(block.format_inputs(place)), numbers[key]
                inputs = inputs if len(inputs) <= MAX_INPUTS_BYTES else NO_INPUTS
                found[number] = replace(rows[number], inputs=inputs, revision=block.revision)
        return found

    def _queue_rows(
        self, values: Values, found: Sequence[_Found], *, is_first: bool
    ) -> list[DrawnPair]:
        """Store the rows, and take over those that the monitor has queued."""
        pairs, linked = {row: pair for pair, row in found}, []
        with self._begin_subjects() as index:
            if is_first:
                index.execute(_CLEAR, values)
            rows = index.drop_erased(list(pairs))
            plain = [
                asdict(one) | {"reason": str(one.reason), "size": len(one.inputs)} for one in rows
            ]
            self._insert_reviews(index.execute, plain)
            for row, one in zip(rows, plain, strict=True):
                index.execute(_ADOPT, one)
                index.execute(_FILL, one)
                ((number, at),) = index.execute(
                    f"SELECT sequence, at FROM review WHERE {_KEY}", one
                )
                linked.append(pairs[row]._replace(review=(number, at)))
        return linked


def _list_pairs(snapshot: Snapshot, values: Values) -> Iterator[DrawnPair]:
    """Yield the pairs of the requested kind in one slice of the log."""
    spelling = find_spelling(snapshot, values)

    @cache
    def decides(stable: str, candidate: str) -> bool:
        both = {stable, spelling.spell_candidate(stable, candidate)}
        return values["positive"] in both if values["rows"] == "Flagged" else len(both) > 1

    for (text,) in snapshot.select(_SLICE, values):
        chunk = unpack_chunk(text)
        old, new = chunk[:2] if values["stable"] == values["first"] else (chunk.second, chunk.first)
        for place, both in enumerate(zip(old.predictions, new.predictions, strict=True)):
            is_new = chunk.sequences[place] == chunk.formed[place] > values["since"]
            if is_new and (values["rows"] == "Random" or decides(*both)):
                yield DrawnPair(
                    chunk.formed[place],
                    both,
                    (old.confidences[place], new.confidences[place]),
                    chunk.users[place] if chunk.users else 0,
                    {key: names[place] for key, names in new.segments.items()},
                )


def _hash_pair(pair: DrawnPair) -> bytes:
    return blake2b(pair.formed.to_bytes(8, "big"), digest_size=8).digest()


def _build_row(values: Values, request_id: str, row: int, at: float) -> ReviewRow:
    return ReviewRow(
        request_id=request_id,
        row=row,
        deployment=values["deployment"],
        revision=values["stable"],
        inputs=NO_INPUTS,
        prediction="",
        confidence=None,
        reason=ReviewReason.ROLLOUT,
        at=at,
    )
