"""Reads records that have exactly a model's inputs, in half the time of a general JSON parser.

This is only a shortcut. Any other body is left to `request_body`, which reports its problems.
"""

import re
import time
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from operator import itemgetter
from typing import Annotated, Any, Final, NamedTuple, TypeAlias
from uuid import uuid4

import msgspec
import orjson
from sluice_package.portable.columns import Columns
from sluice_package.portable.fields import ABSENT, match_names
from sluice_package.portable.table_parser import TableParser
from typing_extensions import override

from sluice_serving.json_parts import PART_BYTES
from sluice_serving.json_rows import RecordRows
from sluice_serving.limits import MAX_ROWS

MAX_FIELDS: Final = 100
"""msgspec searches all names for a field that is out of order, which is slow in wider records."""
PLACEHOLDER: Final = RecordRows([{uuid4().hex: None}])
"""The content of an envelope whose records were taken out."""
MAX_RECORD_BYTES: Final = 32 << 10
"""Bounds each call of the decoder, which also misreads a number of about 100,000 digits."""
SPARE_SECONDS: Final = 0.01
SECONDS_PER_BYTE: Final = 50e-9
"""Five times the usual CPU time. Floats close to a rounding boundary take far longer."""
_ENVELOPE_BYTES: Final = 1024
_START: Final = re.compile(rb'(?:\A|"(?:dataframe_records|instances)"\s*+:)\s*+\[(?=\s*+{)')
_ROW_END: Final = re.compile(rb"}\s*+,")
_Integer: TypeAlias = Annotated[int, msgspec.Meta(ge=-(2**63), le=2**63 - 1)]
"""orjson reads most larger integers as floats."""
_Number: TypeAlias = _Integer | float | None
_Scalar: TypeAlias = _Number | str | bool


class FlatRecords(RecordRows):
    """Records that are stored as tuples. The objects are built only if they are needed."""

    def __init__(self, table: TableParser, rows: list[tuple[Any, ...]]) -> None:
        """Each row has the values of `table.tuple_names`."""
        self._table, self.rows = table, rows
        self._records: list[dict[str, Any]] = []

    @property  # on Python 3.11, `cached_property` would make all requests share one lock
    @override
    def records(self) -> list[dict[str, Any]]:  # type: ignore[override]
        """One object per row."""
        if not self._records:
            names = self._table.tuple_names
            self._records = [dict(zip(names, row, strict=True)) for row in self.rows]
        return self._records

    @override
    def __len__(self) -> int:
        """Return the number of fields."""
        return len(self.rows[0])

    @override
    def count_rows(self, _: Collection[str]) -> int:
        """Return the number of rows."""
        return len(self.rows)

    @override
    def find_values(self, names: Collection[str]) -> dict[str, list[Any]]:
        """Return the values of each field, with `ABSENT` where a row lacks it."""
        keys = match_names(dict.fromkeys(self._table.tuple_names), names)
        return {name: self._find_values(key) for name, key in keys.items()}

    @override
    def _find_values(self, name: str) -> list[Any]:
        if name in self._table.tuple_names:
            return list(map(itemgetter(self._table.tuple_names.index(name)), self.rows))
        return super()._find_values(name) if "." in name else [ABSENT] * len(self.rows)

    @override
    def parse(self, table: TableParser, names: Sequence[str]) -> Columns:
        """Validate the columns `names`. The model may have been replaced since they were read."""
        if table is not self._table:
            return super().parse(table, names)
        if (columns := table.parse_tuples(self.rows)) is not None:
            return columns
        return table.parse_known({name: self._find_values(name) for name in names}, ())


class SplitBody(NamedTuple):
    """A body whose records have been parsed."""

    envelope: bytes
    """The rest of the body. The records are valid only if this parses as `PLACEHOLDER`."""
    records: FlatRecords


class FlatRecordReader:
    """Reads the records for one model. Instances are thread-safe."""

    def __init__(self, table: TableParser) -> None:
        self._table = table
        self.inputs = table.tuple_names
        self._decoder = _build_decoder(table)

    def split(self, text: bytes, part_bytes: int = PART_BYTES) -> SplitBody | None:
        """Return None unless the text has a list of records with exactly the model's inputs."""
        if self._decoder is None or (found := _START.search(text, 0, _ENVELOPE_BYTES)) is None:
            return None
        if len(text) > len(b'{"":1}') * MAX_ROWS and text.count(b"{") > MAX_ROWS:
            return None
        start = found.end()
        outputs = text.find(b'"outputs"', max(start, len(text) - _ENVELOPE_BYTES))
        end = text.rfind(b"]", 0, outputs if outputs > 0 else None)
        rows: list[tuple[Any, ...]] = []
        spare_seconds = SPARE_SECONDS
        for part in _iter_parts(text, start, end, part_bytes):
            if len(part) > part_bytes + MAX_RECORD_BYTES or spare_seconds < 0:
                return None
            began = time.thread_time()
            try:
                decoded = self._decoder.decode(b"[%b]" % part)
            except (msgspec.DecodeError, UnicodeDecodeError):
                return None
            spare_seconds += len(part) * SECONDS_PER_BYTE - (time.thread_time() - began)
            if not decoded:  # a trailing comma
                return None
            rows += map(msgspec.structs.astuple, decoded)
        envelope = text[:start] + orjson.dumps(PLACEHOLDER.records[0]) + text[end:]
        return SplitBody(envelope, FlatRecords(self._table, rows))


def _iter_parts(text: bytes, start: int, end: int, part_bytes: int) -> Iterator[bytes]:
    """Split a list of objects into parts, because the decoder blocks all other threads."""
    while comma := _ROW_END.search(text, start + part_bytes, end):
        yield text[start : comma.end() - 1]
        start = comma.end()
    yield text[start:end]


def _build_decoder(table: TableParser) -> "msgspec.json.Decoder[list[msgspec.Struct]] | None":
    if not 0 < len(table.tuple_names) <= MAX_FIELDS:
        return None
    names = {f"field_{place}": name for place, name in enumerate(table.tuple_names)}
    fields: list[tuple[str, Any]] = [
        (field, _Number if place < table.tuple_numbers else _Scalar)
        for place, field in enumerate(names)
    ]
    with suppress(ValueError):  # a name has a quote, a backslash or a control character
        row = msgspec.defstruct("Row", fields, rename=names, forbid_unknown_fields=True, gc=False)
        return msgspec.json.Decoder(list[row])  # type: ignore[valid-type]
    return None
