"""Fast JSON parsing for requests that are large, or that have exactly a model's inputs.

Records with exactly a model's inputs are read in half the time of a general JSON parser. This is
only a shortcut. Any other body is left to `request_body`, which reports its problems.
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

PART_BYTES = 64 << 10
MAX_ARRAYS = 25_000
_DATA = re.compile(rb'"data"\s*+:\s*+\[')
"""In valid JSON this never matches inside a string, where the second quote would be escaped."""
_ROWS = re.compile(
    rb'(?:\A|"(?:dataframe_records|instances|inputs|data)"\s*+:)\s*+\[(?=\s*+([\[{]))'
)
"""The start of a list of objects or lists."""
_ONLY_ROWS = re.compile(rb'\s*+(\[|{\s*+"(dataframe_records|instances)")')
"""The start of a body that need not be searched for tensors."""
_ROW_ENDS = {b"{": re.compile(rb"}\s*+,"), b"[": re.compile(rb"]\s*+,")}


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


def load_request(text: bytes, part_bytes: int = PART_BYTES) -> Any:
    """Behave like `orjson.loads`, but parse tensor data or a list of rows in parts.

    orjson blocks all other threads while it parses.
    """
    if len(text) > part_bytes:
        is_rows = _ONLY_ROWS.match(text)
        skeleton, arrays = (text, {}) if is_rows else _extract_arrays(text, part_bytes)
        with suppress(orjson.JSONDecodeError, TypeError, KeyError, AttributeError):
            if not arrays:
                return _load_rows(text, part_bytes)
            document = orjson.loads(skeleton)
            _restore_arrays(document["inputs"], arrays)
            if not arrays:
                return document
    return orjson.loads(text)


def _load_rows(text: bytes, part_bytes: int) -> Any:
    """Parse the leading rows in parts, and the rest with a placeholder instead of them."""
    if (found := _ROWS.search(text, 0, PART_BYTES)) is None:
        return orjson.loads(text)
    rows: list[Any] = []
    start = found.end()
    with suppress(orjson.JSONDecodeError):  # the split is inside a row, or after the last one
        while end := _ROW_ENDS[found[1]].search(text, start + part_bytes):
            rows += orjson.loads(b"[%b]" % text[start : end.end() - 1])
            start = end.end()
    name = uuid4().hex
    document = orjson.loads(b'%b"%b",%b' % (text[: found.end()], name.encode(), text[start:]))
    places = [document]
    if isinstance(document, dict):
        places = [*document.values(), document.get("dataframe_split", {}).get("data")]
    for place in places:
        if isinstance(place, list) and place[:1] == [name]:
            place[:1] = rows
            return document
    return orjson.loads(text)


def _extract_arrays(text: bytes, part_bytes: int) -> tuple[bytes, dict[str, list[Any]]]:
    """Replace each parsable array with a placeholder. Return the text and the arrays."""
    prefix, pieces, arrays = uuid4().hex, [], {}
    copied = end = 0
    for number in range(MAX_ARRAYS):
        found = _DATA.search(text, end)
        if found is None or (end := text.find(b"]", found.end())) < 0:
            break
        if values := _load_values(text[found.end() : end], part_bytes):
            name = f"{prefix}{number}"
            arrays[name] = values
            pieces += [text[copied : found.end() - 1], orjson.dumps(name)]
            copied = end + 1
    return b"".join([*pieces, text[copied:]]), arrays


def _load_values(text: bytes, part_bytes: int) -> list[Any] | None:
    """Parse array elements in parts. Return None if a split falls inside a value."""
    values: list[Any] = []
    start = 0
    while start <= len(text):
        comma = text.find(b",", start + part_bytes)
        end = len(text) if comma < 0 else comma
        try:
            part = orjson.loads(b"[%b]" % text[start:end])
        except orjson.JSONDecodeError:
            return None
        if not part:
            return None
        values += part
        start = end + 1
    return values


def _restore_arrays(tensors: Any, arrays: dict[str, list[Any]]) -> None:
    for tensor in tensors:
        if isinstance(name := tensor.get("data"), str) and name in arrays:
            tensor["data"] = arrays.pop(name)
