"""The format of the archive's files."""

from array import array
from collections.abc import Collection, Iterable, Sequence
from itertools import chain
from typing import Any, Final
from zlib import crc32

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
from pydantic_core import from_json, to_json

from sluice_ledger.archive_keys import hash_keys
from sluice_ledger.errors import StoreError

SCHEMA: Final = pa.schema(
    {
        "namespace": pa.string(),
        "deployment": pa.string(),
        "revision": pa.string(),
        "request_id": pa.string(),
        "row_index": pa.int32(),
        "prediction": pa.string(),
        "confidence": pa.float64(),
        "mirrored": pa.bool_(),
        "predicted_at": pa.timestamp("us", "UTC"),
        "segments": pa.map_(pa.string(), pa.string()),
        "subject": pa.string(),
        "row_subject": pa.string(),
        "sampled": pa.bool_(),
        "sample_rate": pa.float64(),
    }
)
SUBJECTS: Final = ("subject", "row_subject")
IDENTITY: Final = ("request_id", "row_index", "revision", "prediction")
"""Rows of a deployment that are equal in these columns are duplicates."""
_BLOCKS: Final = b"sluice.blocks"
"""The metadata with the digests of a file's blocks, which therefore need not be written again."""
_ERASED: Final = b"sluice.erased"
"""The metadata with the tombstones of a file's erased rows, which a restored database lacks."""
_REPEATING: Final = [
    one for one in SCHEMA.names if one not in {"request_id", "predicted_at", "confidence"}
]
_LAST_SECOND: Final = 253_402_214_400.0
"""The last day of the year 9999. A client may send any number as the time."""
Tombstone = tuple[str, str, int]
"""The namespace, the hexadecimal digest of an erased request, and its row or `ALL_ROWS`."""


def parse_blocks(blocks: Iterable[Sequence[Any]]) -> pa.Table:
    """Return the rows of blocks, given the number of rows and the body of each."""
    parsed = [(count, from_json(body, cache_strings="keys")) for count, body in blocks]

    def join(name: str, kind: pa.DataType) -> pa.Array:
        parts = [(count, columns[name]) for count, columns in parsed]
        if (
            parts
            and type(first := parts[0][1]) is not list
            and all(one == first for _, one in parts)
        ):
            return pa.repeat(_to_array([first], kind)[0], sum(count for count, _ in parts))
        values = []
        for count, one in parts:
            values += one if type(one) is list else [one] * count
        return _to_array(values, kind)

    seconds = pc.min_element_wise(pc.max_element_wise(join("at", pa.float64()), 0.0), _LAST_SECOND)
    converted = {
        "predicted_at": pc.round(pc.multiply(seconds, 1e6)).cast(pa.int64()),
        "sampled": join("sampled", pa.int8()),
        "row_index": join("row", pa.int32()),
    }
    columns = [
        converted[one.name] if one.name in converted else join(one.name, one.type) for one in SCHEMA
    ]
    return pa.table(columns, schema=SCHEMA)


def _to_array(values: list[Any], kind: pa.DataType) -> pa.Array:
    try:
        return pa.array(values, kind)
    except (pa.ArrowInvalid, OverflowError):  # Arrow rejects an integer that a float would round
        return pa.array([one and float(one) for one in values], kind)


def drop_duplicates(table: pa.Table, earlier: Iterable[pa.Table] = ()) -> pa.Table:
    """Return the first of equal rows, unless an earlier table has it."""
    requests, seen = pc.unique(table["request_id"]), set[tuple[Any, ...]]()
    if tables := list(earlier):
        known = pa.concat_tables(tables)
        seen.update(_list_identities(known.filter(pc.is_in(known["request_id"], requests))))
    if not seen and len(requests) == len(table):
        return table
    mask = []
    for row in _list_identities(table):
        mask.append(row not in seen)
        seen.add(row)
    return table.filter(mask)


def count_sampled(table: pa.Table) -> int:
    """Return the number of rows that are in the sample."""
    return int(pc.sum(table["sampled"], min_count=0).as_py())


def hash_table(table: pa.Table) -> memoryview:
    """Return the `hash_keys` of a table's request IDs and subjects, in ascending order."""
    subjects = (pc.unique(table[name]).drop_null().to_pylist() for name in SUBJECTS)
    requests = (one.to_pylist() for one in table["request_id"].cast(pa.binary()).chunks)
    hashes = array("I", map(crc32, chain.from_iterable(requests)))
    hashes.extend(hash_keys(" ".join(chain(*subjects)).split()))
    unique = pc.unique(
        pa.Array.from_buffers(pa.uint32(), len(hashes), [None, pa.py_buffer(hashes)])
    )
    return memoryview(unique.sort().buffers()[1]).cast("B").cast("I")[: len(unique)]


def select_rows(table: pa.Table, column: str, values: Collection[str]) -> pa.Table:
    """Return the rows that have one of the values in a column."""
    return table.filter(pc.is_in(table[column], pa.array(values, pa.string())))


def select_subjects(table: pa.Table, column: str, subjects: set[str]) -> pa.Table:
    """Return the rows that name one of the subjects in a column."""
    cells = pc.unique(table[column]).drop_null().to_pylist()
    return select_rows(table, column, [one for one in cells if subjects.intersection(one.split())])


def get_first(table: pa.Table, column: str) -> str:
    """Return a text that all rows of a file share, such as the namespace."""
    return "".join(table[column][:1].to_pylist())


def list_rows(table: pa.Table, *names: str) -> Iterable[tuple[Any, ...]]:
    """Return the values of some columns, row by row."""
    return zip(*(table[name].to_pylist() for name in names), strict=True)


def with_blocks(table: pa.Table, digests: Iterable[bytes]) -> pa.Table:
    """Return the table with the digests of its blocks as metadata."""
    return table.replace_schema_metadata({_BLOCKS: " ".join(map(bytes.hex, digests))})


def list_blocks(table: pa.Table) -> list[str]:
    """Return the digests of `with_blocks`, in hexadecimal."""
    return str((table.schema.metadata or {}).get(_BLOCKS, b""), "ascii").split()


def add_tombstones(table: pa.Table, tombstones: set[Tombstone]) -> pa.Table:
    """Return the table with further tombstones in its metadata."""
    text = to_json(sorted(tombstones | list_tombstones(table)))
    return table.replace_schema_metadata({**(table.schema.metadata or {}), _ERASED: text})


def list_tombstones(table: pa.Table) -> set[Tombstone]:
    """Return the tombstones of `add_tombstones`."""
    return set(map(tuple, from_json((table.schema.metadata or {}).get(_ERASED, b"[]"))))


def format_file(table: pa.Table) -> bytes:
    """Return the content of a file."""
    output = pa.BufferOutputStream()
    with pq.ParquetWriter(
        output,
        table.schema,
        compression="zstd",
        use_dictionary=_REPEATING,
        column_encoding={"predicted_at": "DELTA_BINARY_PACKED"},
        write_page_checksum=True,
        store_schema=False,
    ) as writer:
        writer.write_table(table)
        writer.add_key_value_metadata(table.schema.metadata or {})
    return _mark_size(bytes(output.getvalue()), len(table))


def _mark_size(content: bytes, rows: int) -> bytes:
    """Pad a file before its footer, so that its size changes whenever a few rows are erased.

    The archiver recognizes a restored copy by its size, and fewer rows can compress to as many
    bytes. Readers find the footer from the end and the rows by their offsets, so they skip the gap.
    """
    footer = len(content) - 8 - int.from_bytes(content[-8:-4], "little")
    return b"".join((content[:footer], bytes((rows - len(content)) % 256), content[footer:]))


def parse_file(content: bytes, place: str, columns: Sequence[str] | None = None) -> pa.Table:
    """Return the rows of a file.

    Raises:
        StoreError: The file is damaged.
    """
    try:
        file = pq.ParquetFile(pa.BufferReader(content), page_checksum_verification=True)
        table = file.read(columns, use_threads=False).select(columns or SCHEMA.names)
        return table.replace_schema_metadata(file.metadata.metadata)
    except (OSError, KeyError, pa.ArrowException) as error:
        raise StoreError(
            f"{place} is damaged: {error}",
            hint="restore the file from a backup, or delete it",
            code="ArchiveDamaged",
        ) from error


def _list_identities(table: pa.Table) -> Iterable[tuple[Any, ...]]:
    return list_rows(table, *IDENTITY)
