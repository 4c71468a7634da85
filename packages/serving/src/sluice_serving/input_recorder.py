"""Sends the inputs of served rows to the ledger while the deployment has `spec.recording`.

A request only appends to a list. One background thread samples and encodes the rows, and another
sends them. They wait in memory, because a spool would be one more place to search in an erasure.
"""

import logging
import threading
import time
from collections import defaultdict, deque
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import chain
from typing import Any, NamedTuple

import numpy as np
import orjson
from sluice_ledger.errors import LedgerError, StoreError
from sluice_ledger.recorded_inputs import (
    UNFIT_ROW,
    InputBlock,
    InputStore,
    InputTable,
    RecordingPolicy,
    RequestRows,
    list_subjects,
    sample_rows,
)
from sluice_package.package import ModelPackage
from sluice_package.portable.columns import Array, Columns, join_columns
from sluice_package.portable.spelling import find_spelling
from sluice_package.recorded_columns import find_recorded_columns

from sluice_serving.column_parser import InvalidValueError, parser_for
from sluice_serving.feature_lookup import to_microseconds
from sluice_serving.metrics import INPUTS_DROPPED
from sluice_serving.recorder import AnsweredRequest
from sluice_serving.request_parser import Inputs, read_extra_input
from sluice_serving.served_features import ServedFeatures
from sluice_serving.settings import RuntimeSettings
from sluice_serving.text import escape_line

MAX_WAITING_VALUES = 20_000_000
QUEUE_BYTES = 64 << 20
"""The memory for encoded rows that wait for the ledger."""
BATCH_VALUES, WAIT_SECONDS = 200_000, 3.0
"""Fewer values wait this long for more, because a commit costs more than a request.

A new server keeps any number for this long, until it has read whether to record them.
"""
_KEY_BYTES, _DIGEST_BYTES, _ROW_BYTES = 250, 90, 40
"""The approximate memory of a request, a digest and a row number in a block."""
_encode = partial(orjson.dumps, option=orjson.OPT_SERIALIZE_NUMPY)
logger = logging.getLogger("mlserver.sluice")
Extras = Mapping[str, Sequence[Any]]
"""The unparsed values of the segment columns that the model does not use."""


class ServedInputs(NamedTuple):
    """A request that this revision has served to a client."""

    answered: AnsweredRequest
    columns: Columns
    features: ServedFeatures | None
    extras: Extras | None


class InputRecorder:
    """Every sampled row is either stored or counted as dropped, unless the process is killed."""

    def __init__(self, settings: RuntimeSettings, package: ModelPackage) -> None:
        self.is_active = True
        """Whether recording is on, or the policy has not been read yet."""
        self._settings, self._views = settings, package.views
        self._layout = find_recorded_columns(package)
        self._parsers = {
            one.name: parser_for(one, (), find_spelling(package.spellings, one.name))
            for one in self._layout.optional
        }
        self._metric = INPUTS_DROPPED.labels(settings.deployment, settings.revision)
        self._policy: RecordingPolicy | None = None
        self._waiting: list[ServedInputs] = []
        self._blocks = deque[tuple[InputBlock, int]]()
        self._width = len(package.contract.input.columns)
        self._rows = self._bytes = self._dropped = 0
        self._missed = 0
        """Rows that were discarded before they could be sampled."""
        self._problem = ""
        self._lock = threading.Lock()

    def read_extras(self, tensors: Inputs) -> Extras | None:
        """Return `ServedInputs.extras`, which is None if there is nothing to record."""
        if not (self._parsers and self.is_active):
            return None
        return {name: read_extra_input(tensors, name) for name in self._parsers}

    def record(self, served: ServedInputs) -> None:
        """Add a request, whose values must not be modified later."""
        with self._lock:
            if self._rows * self._width < MAX_WAITING_VALUES:
                self._waiting.append(served)
                self._rows += len(served.answered.answer.predictions)
            else:
                self._missed += len(served.answered.answer.predictions)

    def follow_policy(self, ledger: InputStore) -> None:
        """Start or stop recording."""
        policy = ledger.read_recording(self._settings.deployment).policy
        with self._lock:
            self._policy, self.is_active = policy, policy is not None

    def encode(self, *, is_last: bool = False) -> None:
        """Turn the sampled rows of the waiting requests into blocks. Never raises."""
        with self._lock:
            policy, waiting = self._policy, self._waiting
            is_due = (
                is_last or not waiting or abs(time.time() - waiting[0].answered.at) > WAIT_SECONDS
            )
            if self._rows * self._width < BATCH_VALUES and not is_due:
                return
            if policy is None and self.is_active:
                if is_due:
                    self._waiting, self._rows, self._missed = [], 0, self._missed + self._rows
                return
            rows, missed = self._rows, self._missed
            self._waiting, self._rows, self._missed = [], 0, 0
        if policy is None:
            return
        problem = "a model server was overloaded, or started while the ledger was unavailable"
        self._drop(round(missed * policy.sample_rate), problem)
        try:
            for table in self._build_tables(waiting, policy.sample_rate):
                self._enqueue(table, policy)
        except Exception as error:  # noqa: BLE001 - its text could contain personal values
            problem = f"a model server could not encode them ({type(error).__name__})"
            self._drop(round(rows * policy.sample_rate), problem)

    def send(self, ledger: InputStore) -> None:
        """Send the blocks, and report dropped rows. After a `StoreError`, they stay queued."""
        for _ in range(len(self._blocks)):
            block, size = self._blocks[0]
            try:
                if self.is_active:
                    ledger.append_inputs(block)
            except StoreError:
                raise
            except LedgerError as error:
                self._drop(block.count_rows(), str(error))
            with self._lock:
                self._blocks.popleft()
                self._bytes -= size
        if dropped := self._dropped:
            ledger.report_dropped_inputs(self._settings.deployment, dropped, self._problem)
            with self._lock:
                self._dropped -= dropped

    def close(self) -> None:
        """Count the rows that were not sent."""
        with self._lock:
            unsent = sum(block.count_rows() for block, _ in self._blocks)
        self._drop(unsent, "the server stopped while the ledger was unavailable")

    def _drop(self, rows: int, problem: str) -> None:
        if not rows:
            return
        self._metric.inc(rows)
        if problem != self._problem:
            logger.warning("Could not record inputs (rows: %d): %s", rows, escape_line(problem))
        with self._lock:
            self._dropped, self._problem = self._dropped + rows, problem

    def _enqueue(self, table: InputTable, policy: RecordingPolicy) -> None:
        for block in table.split(policy):
            if block is None:
                self._drop(1, UNFIT_ROW)
            elif self._bytes >= QUEUE_BYTES:
                self._drop(block.count_rows(), "the ledger was unavailable or too slow")
            else:
                per_row = _ROW_BYTES + _DIGEST_BYTES * len(block.subjects)
                size = (
                    len(block.body)
                    + _KEY_BYTES * len(block.requests)
                    + per_row * block.count_rows()
                )
                with self._lock:
                    self._blocks.append((block, size))
                    self._bytes += size

    def _build_tables(self, waiting: Sequence[ServedInputs], rate: float) -> Iterator[InputTable]:
        """Yield one table for each set of segment columns that the requests have."""
        groups = defaultdict(list)
        for one in waiting:
            extras = self._parse_extras(one) if one.extras else {}
            groups[tuple(extras)].append((one, extras))
        for names, group in groups.items():
            served, parsed = zip(*group, strict=True)
            yield self._build_table(served, join_columns(parsed, names), rate)

    def _parse_extras(self, served: ServedInputs) -> dict[str, Array]:
        """Omit an absent or invalid column, because null would mean a missing value."""
        parsed = {}
        for name, values in (served.extras or {}).items():
            if len(values) == len(served.answered.answer.predictions):
                with suppress(InvalidValueError):
                    parsed[name] = self._parsers[name](list(values))
        return parsed

    def _build_table(
        self, served: Sequence[ServedInputs], extras: Columns, rate: float
    ) -> InputTable:
        answered = [one.answered for one in served]
        requests, taken = _sample(answered, rate)
        lookup = self._join_lookups([one.features for one in served if one.features])
        inputs = join_columns([one.columns for one in served], served[0].columns.keys())
        every = {**lookup, **inputs, **extras}
        types = {name: kind for name, kind in self._layout.types.items() if name in every}
        keys = [
            lookup[key.name][taken].tolist() for key in (self._views.keys if self._views else ())
        ]
        is_named = keys or any(one.subject or one.records or one.row_subjects for one in answered)
        header = InputBlock(
            deployment=self._settings.deployment,
            revision=self._settings.revision,
            requests=requests,
            types=types,
            withheld=self._layout.withheld,
            body="",
            subjects=list_subjects(*list_people(answered, taken), keys) if is_named else (),
        )
        return InputTable(header, {name: _to_cells(every[name][taken]) for name in types}, _encode)

    def _join_lookups(self, features: Sequence[ServedFeatures]) -> dict[str, Array]:
        if (views := self._views) is None:
            return {}
        parts = {key.name: [one.keys[key.name] for one in features] for key in views.keys}
        if views.time:
            parts.setdefault(views.time.name, [one.requested_at for one in features])
        return {name: np.fromiter(chain(*lists), object) for name, lists in parts.items()}


def _sample(
    answered: Sequence[AnsweredRequest], rate: float
) -> tuple[list[RequestRows], Array | slice]:
    """Return the sampled rows of each request, and their positions among all rows."""
    requests, positions, start = list[RequestRows](), list[int](), 0
    for one in answered:
        count = 1 if one.records else len(one.answer.predictions)
        for request in one.records[0] if one.records else (one.request_id,):
            if rows := sample_rows(request, range(count), rate):
                requests.append((request, one.at, rows))
                positions += map(start.__add__, rows) if rate < 1 else ()
            start += count
    return requests, np.array(positions, np.intp) if rate < 1 else slice(None)


def list_people(
    answered: Sequence[AnsweredRequest], taken: Array | slice
) -> tuple[list[Any], list[Any]]:
    """Return the user and the subject of each sampled row."""
    users, subjects = list[str | None](), list[str | None]()
    for one in answered:
        count = len(one.answer.predictions)
        users += one.records[1] if one.records else [one.subject] * count
        subjects += one.row_subjects or [None] * count
    return np.array(users, object)[taken].tolist(), np.array(subjects, object)[taken].tolist()


def _to_cells(values: Array) -> Any:
    """Return a column in a form that orjson encodes. It writes NaN as null."""
    if values.dtype.kind == "M":
        return to_microseconds(values)
    return np.ascontiguousarray(values) if values.dtype.kind in "biuf" else values.tolist()
