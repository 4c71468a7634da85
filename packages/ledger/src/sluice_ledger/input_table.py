"""Splits the inputs that a model server or a batch has sampled into blocks for the ledger."""

from bisect import bisect_right
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property, partial
from itertools import accumulate
from typing import Any, Final

from pydantic_core import to_json

from sluice_ledger.recorded_inputs import MAX_BLOCK_ROWS, InputBlock, RecordingPolicy, RequestRows
from sluice_ledger.served_rows import DIGEST_LENGTH, digest_entity

BLOCK_BYTES: Final = 512 << 10
"""Even with escapes, a block fits into the 1 MiB that an nginx ingress allows by default."""
UNFIT_ROW: Final = f"a row is larger than {BLOCK_BYTES >> 10} KiB, or is not valid Unicode"
_MIN_BLOCKS: Final = 8
"""The size limit thins whole blocks, so it must have room for several."""
_TYPICAL_CELL_BYTES, _REQUEST_BYTES = 8, 32
Digests = Sequence[str | None]


@dataclass(frozen=True)
class InputTable:
    """Any number of rows."""

    header: InputBlock
    """Describes all rows, but has no body."""
    columns: Mapping[str, Any]
    """Sequences that `encode` accepts."""
    encode: Callable[[Any], bytes] = partial(to_json, inf_nan_mode="null")  # noqa: RUF009 - immutable

    def split(self, policy: RecordingPolicy) -> Iterator[InputBlock | None]:
        """Yield the blocks, and None for each `UNFIT_ROW`."""
        most, total = min(BLOCK_BYTES, policy.max_bytes // _MIN_BLOCKS), self._starts[-1]
        start, step = 0, most // (_TYPICAL_CELL_BYTES * (len(self.columns) + 1))
        while start < total:
            count = max(min(step, MAX_BLOCK_ROWS, total - start), 1)
            # The ledger must compare single rows if a request continues in another block.
            if (whole := self._starts[bisect_right(self._starts, start + count) - 1]) > start:
                count = whole - start
            block, size = self._build(start, start + count)
            if size <= most or count == 1:
                yield block if size <= BLOCK_BYTES else None
                start += count
            step = int(0.9 * count * most / size)

    @cached_property
    def _starts(self) -> list[int]:
        return [0, *accumulate(len(rows) for _, _, rows in self.header.requests)]

    def _build(self, start: int, stop: int) -> tuple[InputBlock | None, int]:
        first, last = (bisect_right(self._starts, row) - 1 for row in (start, stop - 1))
        requests: list[RequestRows] = list(self.header.requests[first : last + 1])
        requests[-1] = (*requests[-1][:2], requests[-1][2][: stop - self._starts[last]])
        requests[0] = (*requests[0][:2], requests[0][2][start - self._starts[first] :])
        subjects = [column[start:stop] for column in self.header.subjects]
        try:
            body = self.encode({name: cells[start:stop] for name, cells in self.columns.items()})
        except (TypeError, ValueError):  # a lone surrogate, which smaller blocks isolate
            return None, 2 * BLOCK_BYTES
        keys = sum(len(name) + _REQUEST_BYTES for name, _, _ in requests)
        size = len(body) + keys + len(subjects) * (stop - start) * DIGEST_LENGTH
        return replace(self.header, requests=requests, subjects=subjects, body=body.decode()), size


def list_subjects(
    users: Digests, subjects: Digests, keys: Sequence[Sequence[Any]]
) -> list[Digests]:
    """Return `InputBlock.subjects`, given each row's `subject`, `row_subject` and view keys."""
    if not (keys or any(users) or any(subjects)):
        return []
    first = [one and one[:DIGEST_LENGTH] for one in subjects]
    others = [[one.partition(" ")[2][:DIGEST_LENGTH] or None if one else None for one in subjects]]
    if any(users):
        others.append(first)
        first = [
            user[:DIGEST_LENGTH] if user else one for user, one in zip(users, first, strict=True)
        ]
    for column in keys:
        digests = {one: digest_entity(str(one)) for one in set(column) - {None}}
        others.append(list(map(digests.get, column)))
    return [first, *(one for one in others if any(one) and one != first)]
