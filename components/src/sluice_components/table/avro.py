"""Read the records of an Avro file, after checking its size.

fastavro decompresses a block whole and trusts its counts. A first pass therefore measures the
blocks without keeping their content.

Source: Apache Avro 1.12 specification, Object Container Files
"""

import bz2
import io
import json
import lzma
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from importlib import import_module
from typing import Any, Final

import pyarrow as pa

from sluice_components.errors import SourceError
from sluice_components.table.file import LONG_VALUE_FACTOR, LimitedStream, TableFile, open_content
from sluice_components.table.width import require_width

_CHUNK_BYTES: Final = 2**20
_LONG_RECORD: Final = 2**12
_COPIES: Final = 4
_SYNC_BYTES: Final = 16
_VARINT_BYTES: Final = 10
_UNPACKERS: Final[dict[str, Callable[[bytes], Any]]] = {
    "bzip2": lambda block: bz2.BZ2File(io.BytesIO(block)),
    "xz": lambda block: lzma.LZMAFile(io.BytesIO(block)),  # noqa: SIM115 - the caller closes it
    "zstandard": lambda block: pa.CompressedInputStream(pa.BufferReader(block), "zstd"),
}


@dataclass(frozen=True, slots=True, kw_only=True)
class AvroFacts:
    """What is known about an Avro file before its records are decoded."""

    records: int
    fields: int
    is_recursive: bool
    """Whether a record can contain a record of its own type, and so be of any depth."""


@contextmanager
def explain_avro_errors(file: TableFile) -> Iterator[None]:
    """Convert the errors of measuring and decoding a file to `SourceError`."""
    try:
        yield
    except SourceError:
        raise
    except RecursionError:
        raise SourceError(
            f"{file.name}: records are nested too deeply to become columns",
            hint="write each row as one flat record",
            code="NestingTooDeep",
        ) from None
    except MemoryError:
        raise
    except Exception as error:  # fastavro and each codec have their own exception types
        raise SourceError(
            f"{file.name}: the Avro file is corrupt or truncated: {error}", code="CorruptFile"
        ) from error


def measure_avro(file: TableFile) -> AvroFacts:
    """Check the schema and the uncompressed size of a file, holding one block at a time.

    Raises:
        SourceError: The file exceeds a limit, or its schema is not that of a table.
    """
    import fastavro  # noqa: PLC0415 - few tables need it

    with open_content(file) as stream:
        header = fastavro.block_reader(stream)  # type: ignore[arg-type]  # has read()
        schema = json.loads(header.metadata["avro.schema"])
        fields = _list_fields(file, schema)
        require_width(file.name, fields)
        is_recursive = _SchemaCheck(file).is_recursive(schema)
        size = records = 0
        for count, block in _iter_blocks(stream):
            records += count
            file.require_size(records)  # a record of only nulls takes no bytes
            start = size
            for part in _iter_sizes(header.codec, block):
                size += part
                file.require_size(size)
            # A block is decompressed whole, and a single huge array or text may fill it.
            is_huge = size - start > count * _LONG_RECORD
            file.require_memory((size - start) * (LONG_VALUE_FACTOR if is_huge else _COPIES))
    return AvroFacts(records=records, fields=len(fields), is_recursive=is_recursive)


def read_records(file: TableFile, facts: AvroFacts) -> Iterator[Any]:
    """Yield the records of a measured file."""
    from sluice_components.table.avro_values import allow_any_value  # noqa: PLC0415 - as fastavro

    # The compiled reader overflows the stack where the Python one raises RecursionError.
    reader = import_module("fastavro._read_py" if facts.is_recursive else "fastavro").reader
    with open_content(file) as stream:
        records = reader(stream)
        allow_any_value(records.writer_schema)
        for record in records:
            if not isinstance(record, dict):
                raise _refuse_values(file)
            yield record


def _list_fields(file: TableFile, schema: Any) -> list[str]:
    """Return the top-level fields, or none for a map or a union, whose fields vary."""
    if isinstance(schema, str):
        raise _refuse_values(file)
    return [field["name"] for field in schema.get("fields", ())] if isinstance(schema, dict) else []


def _refuse_values(file: TableFile) -> SourceError:
    return SourceError(
        f"{file.name}: the Avro file has values that are not records",
        hint="write each row as a record",
        code="InvalidRecord",
    )


class _SchemaCheck:
    """Finds the types whose decoded size is not bounded by their size in the file."""

    def __init__(self, file: TableFile) -> None:
        self._file = file
        self._open = list[str]()
        self._empty = {"null"}
        """The types whose values take no bytes."""
        self._has_cycle = False

    def is_recursive(self, schema: Any) -> bool:
        """Return whether a record refers to itself.

        Raises:
            SourceError: The items of an array take no bytes, so it can have any length.
        """
        self._takes_bytes(schema)
        return self._has_cycle

    def _takes_bytes(self, schema: Any) -> bool:
        match schema:
            case str():
                name = schema.rpartition(".")[2]
                self._has_cycle |= name in self._open
                return name not in self._empty
            case list():
                return bool([self._takes_bytes(branch) for branch in schema])
            case {"type": "array" | "map"}:
                self._check_items(schema)
                return True
            case {"type": "record" | "error" | "fixed"}:
                return self._define(schema)
            case _:
                return self._takes_bytes(schema["type"])

    def _check_items(self, schema: dict[str, Any]) -> None:
        is_array = schema["type"] == "array"
        if not self._takes_bytes(schema["items" if is_array else "values"]) and is_array:
            raise SourceError(
                f"{self._file.name}: the Avro schema has an array whose items cannot hold a value",
                hint="remove that field, or give its items a type",
                code="InvalidRecord",
            )

    def _define(self, schema: dict[str, Any]) -> bool:
        self._open.append(schema["name"].rpartition(".")[2])
        sizes = [self._takes_bytes(field["type"]) for field in schema.get("fields", ())]
        name, takes_bytes = self._open.pop(), any(sizes) or bool(schema.get("size"))
        if not takes_bytes:
            self._empty.add(name)
        return takes_bytes


def _iter_blocks(stream: LimitedStream) -> Iterator[tuple[int, bytes]]:
    """Yield the record count and the compressed content of each block."""
    while (count := _read_varint(stream)) is not None:
        size = _read_varint(stream)
        if size is None or count % 2 or size % 2:  # in zigzag coding, odd numbers are negative
            raise ValueError("a block has an invalid size")
        block = stream.read(size // 2)
        if len(stream.read(_SYNC_BYTES)) < _SYNC_BYTES:
            raise ValueError("the last block is incomplete")
        yield count // 2, block


def _read_varint(stream: LimitedStream | io.BytesIO) -> int | None:
    """Read an unsigned variable-length integer, or return None at the end of the stream."""
    value = 0
    for place in range(_VARINT_BYTES):
        byte = stream.read(1)
        if not byte:
            break
        more, bits = divmod(byte[0], 0x80)
        value |= bits << 7 * place
        if not more:
            return value
    if place:
        raise ValueError("a block has an invalid size")
    return None


def _iter_sizes(codec: str, block: bytes) -> Iterator[int]:
    """Yield numbers that add up to a block's uncompressed size, so the caller can stop early."""
    if codec == "deflate":
        yield from _iter_inflated_sizes(block)
    elif codec in _UNPACKERS:
        with _UNPACKERS[codec](block) as stream:
            while chunk := stream.read(_CHUNK_BYTES):
                yield len(chunk)
    elif codec == "snappy":  # Snappy and LZ4 start with the size, which their decoders enforce
        yield _read_varint(io.BytesIO(block)) or 0
    else:
        yield int.from_bytes(block[:4], "little") if codec == "lz4" else len(block)


def _iter_inflated_sizes(block: bytes) -> Iterator[int]:
    inflater, step = zlib.decompressobj(-zlib.MAX_WBITS), 2**12  # inflates to at most 4 MiB
    for start in range(0, len(block), step):
        yield len(inflater.decompress(block[start : start + step]))
        if inflater.eof:
            return
