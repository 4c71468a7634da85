"""`InputStore` on the tables of `sluice_ledger.input_index`."""

# ruff: noqa: S608 - all statements are built from constants

from abc import abstractmethod
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import asdict, replace
from itertools import chain
from typing import Final

from pydantic import BaseModel
from pydantic_core import from_json

from sluice_ledger.batch import ALL_ROWS
from sluice_ledger.errors import RefusedError
from sluice_ledger.input_index import (
    BLOCK_COLUMNS,
    InputIndex,
    Key,
    list_keys,
    parse_block,
    take_rows,
)
from sluice_ledger.monitoring import DocumentKey, DocumentKind
from sluice_ledger.namespaces import NamespacedStore, qualify
from sluice_ledger.own_documents import load_document, save_document
from sluice_ledger.paging import read_page
from sluice_ledger.recorded_inputs import (
    InputBlock,
    RecordedPage,
    RecordedRows,
    RecordingPolicy,
    RecordingStatus,
    sample_rows,
)
from sluice_ledger.snapshot import OWNED, Execute, Rows
from sluice_ledger.sql_erasure import SqlErasure
from sluice_ledger.subject_index import SubjectIndex
from sluice_ledger.validation import validate_records

PROBLEM_SECONDS: Final = 86_400
_START = """
INSERT INTO recording (deployment, sample_rate, max_bytes, retention)
VALUES (:deployment, :sample_rate, :max_bytes, :retention_seconds)
ON CONFLICT (deployment) DO UPDATE
SET sample_rate = :sample_rate, max_bytes = :max_bytes, retention = :retention_seconds
"""
_STOP = f"UPDATE recording SET sample_rate = 0 WHERE {OWNED}"
_RETENTION = f"SELECT retention FROM recording WHERE {OWNED} AND sample_rate > 0"
_DROPPED = f"""
UPDATE recording SET dropped = dropped + :count, problem = :problem, problem_at = :now WHERE {OWNED}
"""
_STATUS = f"""
SELECT sample_rate, max_bytes, retention,
    (SELECT head FROM input_block WHERE {OWNED} ORDER BY sequence DESC LIMIT 1),
    (SELECT at FROM input_block WHERE {OWNED} ORDER BY sequence LIMIT 1),
    row_count, labelled, size, evicted, dropped,
    CASE WHEN problem_at > :since THEN problem ELSE '' END
FROM recording WHERE {OWNED}
"""
_STATUS_FIELDS = ("oldest", "rows", "labelled", "bytes", "evicted", "dropped", "problem")
_OVER_LIMIT = """
SELECT deployment FROM recording WHERE size > max_bytes OR :now - retention > (
    SELECT arrived FROM input_block WHERE deployment = recording.deployment
    ORDER BY sequence LIMIT 1
)
"""
_BLOCKS = f"""
SELECT {{columns}} FROM input_block WHERE {OWNED} AND sequence > :cursor
ORDER BY sequence LIMIT :most
"""
_LABELS = """
SELECT request_id, row_index, label, labelled_by FROM input_label
WHERE block IN (SELECT CAST(value AS bigint) FROM {elements})
"""
_LABELS_OF_ROWS = """
SELECT request_id, row_index, label, labelled_by FROM input_label
WHERE (block, request_id, row_index) IN (
    SELECT CAST({first} AS bigint), {second}, CAST({third} AS integer) FROM {rows}
)
"""
Labels = Mapping[Key, Sequence[str]]
"""The label and its author."""

_MAX_BLOCKS, _MAX_BYTES = 100, 1 << 20
"""The work of one transaction, which blocks other writers."""
_FIRST_RATE: Final = 0.5
_SPARSE: Final = 1 / 8
"""The rate doubles if thinned rows use less than this share of the limit, at most once in this
share of the retention. A peak of traffic therefore does not lower it forever."""
_NEXT = f"""
SELECT sequence, size, arrived, at FROM input_block WHERE {OWNED} AND sequence > :block
ORDER BY sequence LIMIT 1
"""
_SIZE = f"SELECT COALESCE(SUM(size), 0) FROM input_block WHERE {OWNED} AND sequence <= :block"
_LIMITS = f"SELECT size, max_bytes, retention FROM recording WHERE {OWNED}"


class SqlInputs(NamespacedStore, SqlErasure):
    """An `InputStore`, given transactions."""

    _clock: Callable[[], float]

    def set_recording(self, deployment: str, policy: RecordingPolicy | None) -> None:
        """See `InputStore.set_recording`."""
        if self.read_recording(deployment).policy != policy:
            values = {
                "deployment": self._find_key(deployment),
                **(asdict(policy) if policy else {}),
            }
            with self._begin_write() as execute:
                execute(_START if policy else _STOP, values)
        self.expire_inputs()

    def read_recording(self, deployment: str) -> RecordingStatus:
        """See `InputStore.read_recording`."""
        key = self._find_key(deployment, may_claim=False)
        with self._begin_read() as execute:
            found = execute(_STATUS, {"deployment": key, "since": self._clock() - PROBLEM_SECONDS})
            thinning = _read_thinning(execute, key) if found else None
        if not found:
            return RecordingStatus()
        ((rate, most, retention, head, *counts),) = found
        policy = RecordingPolicy(sample_rate=rate, max_bytes=most, retention_seconds=retention)
        return RecordingStatus(
            policy=policy if rate else None,
            withheld=tuple(from_json(head)["withheld"]) if head else (),
            thinned_until=thinning.until if thinning else None,
            thinned_rate=thinning.rate if thinning else 1.0,
            **dict(zip(_STATUS_FIELDS, counts, strict=True)),
        )

    def append_inputs(self, block: InputBlock) -> int:
        """See `InputStore.append_inputs`."""
        if refusals := validate_records([block])[1]:
            raise RefusedError(self._name, refusals)
        with self._begin_subjects() as index:
            if self._namespace:
                keys = index.resolver.resolve_deployments(self._namespace, [block.deployment])
                block = replace(block, deployment=keys.get(block.deployment, block.deployment))
            if not (found := index.execute(_RETENTION, {"deployment": block.deployment})):
                return 0
            if self._namespace:
                block = index.resolver.resolve_inputs(self._namespace, block, found[0][0])
            block = _key_subjects(index, _select_new(index, block))
            if not block.requests:
                return 0
            index.inputs.add(block, self._clock())
            labels, links = index.load_outcomes([request for request, _, _ in block.requests])
            index.inputs.add_labels(labels, index.inputs.locate((one[0], one[1]) for one in labels))
            index.inputs.link(links)
            has_more = _trim_inputs(index.inputs, block.deployment, self._clock())
        if has_more:
            self.expire_inputs()
        return block.count_rows()

    def report_dropped_inputs(self, deployment: str, rows: int, problem: str) -> None:
        """See `InputStore.report_dropped_inputs`."""
        values = {"deployment": self._find_key(deployment), "count": rows, "problem": problem}
        with self._begin_write() as execute:
            execute(_DROPPED, {**values, "now": self._clock()})

    def read_inputs(self, deployment: str, cursor: int) -> RecordedPage:
        """See `InputStore.read_inputs`."""
        asked = {"deployment": self._find_key(deployment, may_claim=False), "cursor": cursor}
        with self._begin_read() as execute:
            stored, last, has_more = read_page(execute, _BLOCKS, BLOCK_COLUMNS, asked)
            found = InputIndex(execute, self._FRAGMENTS).run(_LABELS, [one[0] for one in stored])
        blocks = self._join(map(parse_block, stored), found)
        return RecordedPage(blocks=blocks, cursor=last, has_more=has_more)

    def find_inputs(self, deployment: str, keys: Sequence[Key]) -> tuple[RecordedRows, ...]:
        """See `InputStore.find_inputs`."""
        deployment = self._find_key(deployment, may_claim=False)
        qualified = [(qualify(self._namespace, name), row) for name, row in keys if self._namespace]
        with self._begin_read() as execute:
            index = InputIndex(execute, self._FRAGMENTS)
            places = index.locate([*keys, *qualified]).items()
            own = {key: block for key, some in places for block, name in some if name == deployment}
            blocks = [
                take_rows(block, [key in own for key in list_keys(block)])
                for block in map(index.load, sorted(set(own.values())))
            ]
            found = index.run(_LABELS_OF_ROWS, [(block, *key) for key, block in own.items()])
        return self._join(blocks, found)

    def expire_inputs(self) -> None:
        """Enforce the size limit and retention of every deployment, in short transactions."""
        with self._begin_read() as execute:
            names = [name for (name,) in execute(_OVER_LIMIT, {"now": self._clock()})]
        while names:
            with self._begin_subjects() as index:
                if not _trim_inputs(index.inputs, names[-1], self._clock()):
                    names.pop()

    def _join(self, blocks: Iterable[InputBlock], found: Rows) -> tuple[RecordedRows, ...]:
        """Join the blocks that have the same revision and columns, and add their labels."""
        groups = defaultdict(list)
        for one in blocks:
            groups[one.revision, *one.types.items(), *one.withheld].append(one)
        labels = {(one[0], one[1]): one[2:] for one in found}
        prefix = qualify(self._namespace, "") if self._namespace else ""
        return tuple(_to_rows(group, labels, prefix) for group in groups.values())

    @abstractmethod
    def _begin_write(self) -> AbstractContextManager[Execute]:
        """Open a write transaction."""


def _select_new(index: SubjectIndex, block: InputBlock) -> InputBlock:
    """Remove erased and stored rows. As with predictions, the first use of a request ID counts."""
    requests = {request for request, _, _ in block.requests}
    erased = index.find_erased(requests)
    places = index.inputs.locate((request, ALL_ROWS) for request in requests)
    if not (erased or places) and len(requests) == len(block.requests):
        return block
    gone = {key for key, own in places.items() if any(by == block.deployment for _, by in own)}
    gone.update((request, row) for request, rows in erased.items() for row in rows)
    mask: list[bool] = []
    for request, _, rows in block.requests:
        mask += (gone.isdisjoint({(request, row), (request, ALL_ROWS)}) for row in rows)
        gone.add((request, ALL_ROWS))
    return take_rows(block, mask)


def _key_subjects(index: SubjectIndex, block: InputBlock) -> InputBlock:
    """Remove the rows of erased subjects, and replace the other digests with keyed ones."""
    unkeyed = {one: bytes.fromhex(one) for one in set(chain(*block.subjects)) if one}
    if not unkeyed:
        return replace(block, subjects=())
    if listed := {one.hex() for one in index.find_listed(unkeyed.values())}:
        block = take_rows(block, list(map(listed.isdisjoint, zip(*block.subjects, strict=True))))
    keyed: dict[str | None, str] = {
        one: index.keys.digest(raw).hex() for one, raw in unkeyed.items()
    }
    return replace(block, subjects=[list(map(keyed.get, column)) for column in block.subjects])


def _to_rows(blocks: Sequence[InputBlock], labels: Labels, prefix: str) -> RecordedRows:
    keys = [key for one in blocks for key in list_keys(one)]
    bodies = [from_json(one.body) for one in blocks]
    subjects = (one.subjects[0] if one.subjects else [None] * one.count_rows() for one in blocks)
    found = list(map(labels.get, keys))
    return RecordedRows(
        revision=blocks[0].revision,
        types=dict(blocks[0].types),
        withheld=tuple(blocks[0].withheld),
        columns={name: list(chain(*(body[name] for body in bodies))) for name in blocks[0].types},
        request_ids=[request.removeprefix(prefix) for request, _ in keys],
        rows=[row for _, row in keys],
        at=[at for one in blocks for _, at, rows in one.requests for _ in rows],
        subjects=list(chain(*subjects)),
        labels=[one[0] if one else None for one in found],
        labelled_by=[one[1] if one else "" for one in found],
    )


class Thinning(BaseModel):
    """How far a deployment's blocks have been thinned."""

    rate: float = _FIRST_RATE
    changed_at: float = 0
    last: int = 0
    """The newest thinned block."""
    until: float = 0
    """The time of that block."""
    swept: int = 0
    """The block up to which the current rate has been applied."""
    size: int = 0
    """The bytes of the thinned blocks. After an erasure it is too high, until it is measured."""


def _read_thinning(execute: Execute, deployment: str) -> Thinning | None:
    """Return the state, or None if no stored block has been thinned."""
    state = load_document(execute, _locate(deployment), Thinning)
    oldest = execute(_NEXT, {"deployment": deployment, "block": 0}) if state.last else ()
    return state if oldest and oldest[0][0] <= state.last else None


def _trim_inputs(index: InputIndex, deployment: str, now: float) -> bool:
    """Delete expired blocks, and thin others to fit the size limit. True means call again.

    The newest rows stay complete, for reviews and prompt labels. Older rows may use half of the
    limit, and are thinned by a hash of their key, so that a sample lives until delayed labels
    arrive.
    """
    state = load_document(index.execute, _locate(deployment), Thinning)
    before = state.model_copy()
    has_more = _Trimmer(index, deployment, state, now).run()
    if state != before:
        save_document(index.execute, _locate(deployment), state, now)
    return has_more


def _locate(deployment: str) -> DocumentKey:
    return DocumentKey(kind=DocumentKind.THINNING, deployment=deployment, name="inputs")


class _Trimmer:
    def __init__(self, index: InputIndex, deployment: str, state: Thinning, now: float) -> None:
        self._index, self._state, self._now = index, state, now
        self._own = {"deployment": deployment}
        ((self._size, self._limit, self._retention),) = index.execute(_LIMITS, self._own)
        self._parsed = 0

    def run(self) -> bool:
        for _ in range(_MAX_BLOCKS):
            if (oldest := self._find_next(0)) is None:
                return False
            number, size, arrived, _ = oldest
            if arrived < self._now - self._retention:
                self._index.delete(number)
                self._size -= size
                self._state.size -= size * (number <= self._state.last)
            elif self._size <= self._limit:
                return False
            elif self._parsed > _MAX_BYTES:
                break
            else:
                self._thin_next()
        return True

    def _find_next(self, block: int) -> tuple[int, int, float, float] | None:
        found = self._index.execute(_NEXT, {**self._own, "block": block})
        return tuple(found[0]) if found else None

    def _thin_next(self) -> None:
        state = self._state
        block = self._find_next(state.swept)
        if block and block[0] <= state.last:
            state.size += self._thin(*block[:2]) - block[1]
        elif block and state.size <= self._limit / 2:
            is_settled = self._now - state.changed_at > _SPARSE * self._retention
            if is_settled and state.size < _SPARSE * self._limit:
                state.rate, state.changed_at = min(2 * state.rate, _FIRST_RATE), self._now
            state.size += self._thin(*block[:2])
            state.last, state.until = block[0], block[3]
        else:
            state.size = int(self._index.execute(_SIZE, {**self._own, "block": state.last})[0][0])
            if block is None or state.size > self._limit / 2:
                state.rate, state.changed_at, state.swept = state.rate / 2, self._now, 0

    def _thin(self, number: int, size: int) -> int:
        """Apply the rate to a block, and return its new size."""
        block = self._index.load(number)
        mask: list[bool] = []
        for request, _, rows in block.requests:
            # The prefix makes this sample independent of that of `sampleRate`.
            kept = set(sample_rows(f"thin:{request}", rows, self._state.rate))
            mask += [row in kept for row in rows]
        rest = size if all(mask) else self._index.evict(number, block, mask)
        self._state.swept = number
        self._size += rest - size
        self._parsed += size
        return rest
