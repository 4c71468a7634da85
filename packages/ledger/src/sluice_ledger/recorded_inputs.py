"""The inputs of served rows, which the ledger keeps with their labels under `spec.recording`."""

import hashlib
from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from functools import cached_property, partial
from itertools import accumulate
from typing import Any, Final, Protocol, TypeAlias

from pydantic_core import to_json

from sluice_ledger.served_rows import DIGEST_LENGTH, digest_entity

MAX_BLOCK_ROWS: Final = 10_000
MAX_FOUND_ROWS: Final = 1000
"""Maximum keys per request to the service. The client splits a longer list."""
HIDDEN: Final = "***"
"""The review queue's placeholder for a personal value."""
_HASHES: Final = 1 << 64
_GOLDEN_STEP: Final = 0x9E3779B97F4A7C15
"""2^64 divided by the golden ratio, which spreads the sample evenly over a request's rows."""
_EPOCH: Final = datetime.fromtimestamp(0, UTC)

RequestRows: TypeAlias = tuple[str, float, Sequence[int]]
"""A request's ID, its time in seconds since the epoch, and its recorded rows."""

BLOCK_BYTES: Final = 512 << 10
"""Even with escapes, a block fits into the 1 MiB that an nginx ingress allows by default."""
UNFIT_ROW: Final = f"a row is larger than {BLOCK_BYTES >> 10} KiB, or is not valid Unicode"
_MIN_BLOCKS: Final = 8
"""The size limit thins whole blocks, so it must have room for several."""
_TYPICAL_CELL_BYTES, _REQUEST_BYTES = 8, 32
Digests = Sequence[str | None]


def sample_rows(request_id: str, rows: Iterable[int], rate: float) -> list[int]:
    """Return the rows of a request that are in the sample. A higher rate only adds rows."""
    if rate >= 1:
        return list(rows)
    digest = hashlib.blake2b(request_id.encode(errors="replace"), digest_size=8, person=b"inputs")
    start, limit = int.from_bytes(digest.digest()), int(rate * _HASHES)
    return [row for row in rows if (start + row * _GOLDEN_STEP) % _HASHES < limit]


def is_sampled(request_id: str, row: int, rate: float) -> bool:
    """Return whether a row is in the sample, which depends on neither inputs nor predictions."""
    return bool(sample_rows(request_id, (row,), rate))


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordingPolicy:
    """`spec.recording`, as the operator stores it for model servers and batch jobs."""

    sample_rate: float
    max_bytes: int
    retention_seconds: float


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordingStatus:
    """What a deployment has recorded. It contains no inputs."""

    policy: RecordingPolicy | None = None
    """None if recording is off. Rows from before may remain until they expire."""
    rows: int = 0
    labelled: int = 0
    bytes: int = 0
    oldest: float | None = None
    """The time of the oldest stored row, in seconds since the epoch."""
    withheld: tuple[str, ...] = ()
    """The personal columns of the latest rows."""
    evicted: int = 0
    """Rows that the size limit has deleted before the end of their retention."""
    thinned_until: float | None = None
    """The time up to which the size limit has left only a sample of the rows."""
    thinned_rate: float = 1.0
    """The share of older rows that the size limit currently keeps."""
    dropped: int = 0
    """Sampled rows that could not be stored."""
    problem: str = ""
    """Why rows were last dropped. Empty if none was dropped in the last day."""


@dataclass(frozen=True, slots=True, kw_only=True)
class InputBlock:
    """The inputs of some requests that one revision has served, as a writer submits them."""

    deployment: str
    revision: str
    requests: Sequence[RequestRows]
    types: Mapping[str, str]
    """See `RecordedRows.types`."""
    withheld: Sequence[str] = ()
    body: str
    """`RecordedRows.columns` in JSON, with the rows in the order of `requests`."""
    subjects: Sequence[Sequence[str | None]] = ()
    """Columns with the `digest_entity` of everyone whose erasure deletes the row.

    The first column becomes `RecordedRows.subjects`.
    """

    def count_rows(self) -> int:
        """Return the number of rows in all requests."""
        return sum(len(rows) for _, _, rows in self.requests)


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordedRows:
    """Rows that one revision has served. Each list has one element per row."""

    revision: str
    types: dict[str, str]
    """The `ColumnType` of each stored column."""
    withheld: tuple[str, ...]
    """The personal columns. They are in neither `types` nor `columns`."""
    columns: dict[str, list[Any]]
    """The model's inputs, the keys and time of its views, and its segment columns.

    A missing value is None, and a timestamp is in microseconds since 1970 (UTC). An integer or a
    boolean can be a float.
    """
    request_ids: list[str]
    rows: list[int]
    at: list[float]
    """When the row was predicted, in seconds since the epoch."""
    subjects: list[str | None]
    """A keyed digest of the request's user, or else of the row's subject."""
    labels: list[str | None]
    """The current label as it was submitted. Parse it with `sluice_ledger.label_parser`."""
    labelled_by: list[str]
    """`Label.by`. A reviewer's labels are usually not a random sample."""

    def format_inputs(self, position: int) -> dict[str, Any]:
        """Return a row's values in the form of `ReviewRow.inputs`."""
        cells = ((name, values[position]) for name, values in self.columns.items())
        plain = {name: _format_value(self.types[name], value) for name, value in cells}
        return plain | dict.fromkeys(self.withheld, HIDDEN)


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordedPage:
    """Rows after a cursor, in the order of their arrival within each block."""

    blocks: tuple[RecordedRows, ...]
    cursor: int = 0
    has_more: bool = False


class InputStore(Protocol):
    """The part of a ledger that stores inputs. Every method may raise `StoreError`."""

    def set_recording(self, deployment: str, policy: RecordingPolicy | None) -> None:
        """Start, change or stop recording. After None, stored rows keep their last retention."""
        ...

    def read_recording(self, deployment: str) -> RecordingStatus:
        """Return the policy and the counts, in constant time."""
        ...

    def append_inputs(self, block: InputBlock) -> int:
        """Store the new rows and return their number, which is 0 while recording is off.

        Raises:
            LedgerError: The block was permanently rejected.
        """
        ...

    def report_dropped_inputs(self, deployment: str, rows: int, problem: str) -> None:
        """Count sampled rows that a writer could not submit."""
        ...

    def read_inputs(self, deployment: str, cursor: int) -> RecordedPage:
        """Return one page of rows, labelled or not. Use 0 for the oldest."""
        ...

    def find_inputs(
        self, deployment: str, keys: Sequence[tuple[str, int]]
    ) -> tuple[RecordedRows, ...]:
        """Return the stored rows among some pairs of request ID and row, in any order."""
        ...


def iterate_inputs(store: InputStore, deployment: str) -> Iterator[RecordedRows]:
    """Yield all recorded rows of a deployment, holding one page in memory."""
    page = RecordedPage(blocks=(), has_more=True)
    while page.has_more:
        page = store.read_inputs(deployment, page.cursor)
        yield from page.blocks


def _format_value(kind: str, value: Any) -> Any:
    if not isinstance(value, int | float):
        return value
    if kind == "timestamp":
        return (_EPOCH + timedelta(microseconds=value)).isoformat()
    return {"integer": int, "boolean": bool}.get(kind, type(value))(value)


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
