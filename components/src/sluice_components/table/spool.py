"""Buffer table chunks in an unnamed temporary file, which never outlives the process."""

from collections.abc import Iterator
from contextlib import contextmanager
from tempfile import TemporaryFile
from typing import IO, Final

import pyarrow as pa

COMPRESSED: Final = pa.ipc.IpcWriteOptions(compression="lz4", use_threads=False)


class TableSpool:
    """A buffer that is written first and then read repeatedly. Chunks may differ in columns."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self._sizes = list[int]()
        self.rows = 0

    def add(self, piece: pa.Table) -> None:
        """Append a chunk of rows.

        Raises:
            OSError: The folder for temporary files is full.
        """
        content = pa.BufferOutputStream()
        options = None if _is_mostly_floats(piece) else COMPRESSED
        with pa.ipc.new_stream(content, piece.schema, options=options) as writer:
            writer.write_table(piece)
        self._sizes.append(self._file.write(content.getvalue()))
        self.rows += piece.num_rows

    def __iter__(self) -> Iterator[pa.Table]:
        offset = 0
        for size in self._sizes:
            self._file.seek(offset)
            offset += size
            yield pa.ipc.open_stream(self._file.read(size)).read_all()


def _is_mostly_floats(piece: pa.Table) -> bool:
    """Floats are slow to compress, and shrink much less than text or integers."""
    floats = sum(one.nbytes for one in piece.columns if pa.types.is_floating(one.type))
    return bool(2 * floats > piece.nbytes)


@contextmanager
def open_spool() -> Iterator[TableSpool]:
    """Open an empty spool in the temporary directory."""
    with TemporaryFile() as file:
        yield TableSpool(file)
