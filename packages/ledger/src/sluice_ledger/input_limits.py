"""Enforces the retention and the size limit of recorded inputs.

The newest rows stay complete, for reviews and prompt labels. Older rows may use half of the limit,
and are thinned by a hash of their key, so that a sample lives until delayed labels arrive.
"""
# ruff: noqa: S608 - all statements are built from constants

from typing import Final

from pydantic import BaseModel

from sluice_ledger.input_index import InputIndex
from sluice_ledger.monitoring import DocumentKey, DocumentKind
from sluice_ledger.own_documents import load_document, save_document
from sluice_ledger.recorded_inputs import sample_rows
from sluice_ledger.snapshot import OWNED, Execute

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


def read_thinning(execute: Execute, deployment: str) -> Thinning | None:
    """Return the state, or None if no stored block has been thinned."""
    state = load_document(execute, _locate(deployment), Thinning)
    oldest = execute(_NEXT, {"deployment": deployment, "block": 0}) if state.last else ()
    return state if oldest and oldest[0][0] <= state.last else None


def trim_inputs(index: InputIndex, deployment: str, now: float) -> bool:
    """Delete expired blocks, and thin others to fit the size limit. True means call again."""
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
