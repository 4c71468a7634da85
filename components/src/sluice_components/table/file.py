"""Table files: type detection from magic bytes, and decompression with a size limit."""

import bz2
import codecs
import gzip
import hashlib
import io
import json
import lzma
import re
import sys
import zipfile
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, ClassVar, Final

import numpy as np
import pyarrow as pa
from sluice_base.text import Phrase, Text, format_size
from typing_extensions import override

from sluice_components.errors import SourceError
from sluice_components.table.format import FileType

LEAST_LIMIT: Final = 2**30
"""The lower bound of the default limit on a table's uncompressed size, in bytes."""
GROWTH_LIMIT: Final = 100
"""The default limit on the compression ratio. Tables typically reach 3 to 10, and rarely 50."""
_BROKEN: Final = (OSError, EOFError, zipfile.BadZipFile, lzma.LZMAError, zlib.error)
_BLOCK_BYTES: Final = 2**20
_LONGEST_READ: Final = 2**25
HEAD_BYTES: Final = 2**18
SPECIFY_ENCODING: Final = "save it as UTF-8, or specify its encoding, for example with {}"
_TYPE_BYTES: Final = 512
_GZIP: Final = b"\x1f\x8b"
_ZIP: Final = b"PK\x03\x04"
_OLE: Final = b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1"
_MAGIC: Final = {
    b"PAR1": FileType.PARQUET,
    b"Obj\x01": FileType.AVRO,
    _ZIP: FileType.EXCEL,
    _OLE: FileType.EXCEL,
}
_UNPACKERS: Final[dict[bytes, Callable[[Any], Any]]] = {
    _GZIP: lambda packed: gzip.GzipFile(fileobj=packed),
    b"BZh": bz2.BZ2File,
    b"\xfd7zXZ\x00": lzma.LZMAFile,
    b"\x28\xb5\x2f\xfd": lambda packed: pa.CompressedInputStream(packed, "zstd"),
}
_WEB_PAGE: Final = re.compile(
    rb"<(?:!doctype|!--|(?:html|head|body|meta|script|table|h1)[\s>])", re.IGNORECASE
)
_COMMENTED_JSON: Final = re.compile(rb'(?:(?:#|//|```).*\n)+[\s\[]*\{\s*"')
_DEFLATE_GROWTH: Final = 1032
"""The maximum compression ratio of gzip. Source: zlib, Technical Details."""
_TAR: Final = re.compile(rb".{257}ustar[\0 ]", re.DOTALL)
_ORC_END: Final = b"\x03ORC"
"""Precedes the last byte of an ORC file. Its start, `ORC`, can also be that of a CSV header."""
_FOLDER_METADATA: Final = re.compile(
    r"^__MACOSX/|(^|/)(\.DS_Store|Thumbs\.db|desktop\.ini|_SUCCESS|\.[^/]*\.crc|\._[^/]*)$"
)
LONG_VALUE_FACTOR: Final = 32
"""The bytes of memory to allow for each byte of a huge value, which is copied several times."""
_NO_TABLES: Final = {
    b"%PDF": "a PDF document; save the table in it as CSV",
    b"<?xml": "an XML document; save the table in it as CSV",
    b"\x89PNG": "an image, not a table",
    b"\xff\xd8\xff": "an image, not a table",
    b"ARROW1\0\0": "an Arrow (Feather) file; save the table in it as Parquet",
    b"\xff\xff\xff\xff": "an Arrow stream; save the table in it as Parquet",
    b"\x80\x04\x95": "a Python pickle; save the table in it as Parquet",
    b"\x80\x05\x95": "a Python pickle; save the table in it as Parquet",
    b"\x89HDF": "an HDF5 file; save the table in it as Parquet",
    b"\x93NUMPY": "a NumPy array; save the table in it as Parquet",
    b"<stata_dta>": "a Stata file; save the table in it as Parquet",
    b"$FL2@(#)": "an SPSS file; save the table in it as Parquet",
    b"$FL3@(#)": "an SPSS file; save the table in it as Parquet",
    bytes(12) + b"\xc2\xea\x81\x60": "a SAS file; save the table in it as Parquet",
    b"X\n\0\0\0": "an R data file; save the table in it as Parquet",
    b"RDX2\nX\n": "an R data file; save the table in it as Parquet",
    b"RDX3\nX\n": "an R data file; save the table in it as Parquet",
    b"7z\xbc\xaf": "a 7z archive; extract it first",
    b"Rar!\x1a": "a RAR archive; extract it first",
    b"PK\x05\x06": "an empty archive; export the data again",
    b"version https://git-lfs": "a Git LFS pointer; download the file with `git lfs pull`",
    b"SQLite format 3": "an SQLite database; set `query` to a table name or a SELECT statement",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class TableFile:
    """A local or remote file."""

    known_type: ClassVar[FileType | None] = None
    """The type of all files of a subclass, which is then not detected."""
    name: str
    """The name used in messages."""
    open: Callable[[], Any]
    """Opens the raw bytes as a seekable stream."""
    size: int
    modified: int = 0
    """The modification time in nanoseconds since 1970, or 0 if it is unknown."""
    limit: int | None = None
    """The maximum uncompressed size in bytes, or None for the default limit."""

    @classmethod
    def from_path(cls, path: Path) -> "TableFile":
        """Create a `TableFile` for a local path.

        Raises:
            SourceError: The file does not exist.
        """
        if not path.is_file():
            raise SourceError(f"{path}: no such file", code="FileNotFound")
        facts = path.stat()
        return cls(
            name=str(path),
            open=partial(path.absolute().open, "rb"),
            size=facts.st_size,
            modified=facts.st_mtime_ns,
        )

    def digest(self) -> str:
        """Return the SHA-256 of the raw bytes.

        Raises:
            OSError: The file cannot be read.
        """
        total = hashlib.sha256()
        with self.open() as stream:
            while block := stream.read(_BLOCK_BYTES):
                total.update(block)
        return total.hexdigest()

    @property
    def largest(self) -> int:
        """The maximum uncompressed size in bytes."""
        return self.limit or max(LEAST_LIMIT, GROWTH_LIMIT * self.size)

    @property
    def most_memory(self) -> int:
        """The limit of `require_memory` in bytes."""
        return max(self.largest, LEAST_LIMIT, GROWTH_LIMIT * self.size)

    def require_size(self, size: int) -> None:
        """Check an uncompressed size against the limit.

        Raises:
            SourceError: The size exceeds the limit.
        """
        if size > self.largest:
            raise SourceError(
                f"{self.name}: the uncompressed size is at least {format_size(size)}, above the"
                f" limit of {format_size(self.largest)}",
                hint=f"if that is expected, set `max_unpacked: {format_size(2 * size, space='')}`"
                " for this source",
                code="SizeLimitExceeded",
            )

    def require_memory(self, size: int) -> None:
        """Check the estimated memory for a file that is loaded whole. A low limit does not apply.

        Raises:
            SourceError: The estimate exceeds both the default limit and the file's own.
        """
        if size > self.most_memory:
            raise SourceError(
                f"{self.name}: its records need at least {format_size(size)} of memory, although"
                f" the file has only {format_size(self.size)}",
                hint=f"if that is expected, set `max_unpacked: {format_size(2 * size, space='')}`"
                " for this source",
                code="SizeLimitExceeded",
            )


class LimitedStream:
    """A stream that enforces the file's size limit, regardless of the size that it declares."""

    def __init__(self, stream: Any, file: TableFile) -> None:
        self._stream = stream
        self._file = file
        self._read = 0
        self.lines = 0
        """The number of lines read so far, including an unterminated last line."""
        self._is_open = False

    @property
    def closed(self) -> bool:
        """Whether the stream is closed."""
        return bool(self._stream.closed)

    def read(self, size: int = -1) -> bytes:
        """Read the next bytes and enforce the size limit."""
        if not 0 <= size <= _LONGEST_READ:
            return self._read_in_parts(size if size >= 0 else sys.maxsize)
        block = bytes(self._stream.read(size))
        self._read += len(block)
        if block:
            is_break = np.frombuffer(block, np.uint8) == ord("\n")  # `bytes.count` is much slower
            self.lines += int(np.count_nonzero(is_break)) - self._is_open
            self._is_open = not block.endswith(b"\n")
            self.lines += self._is_open
        self._file.require_size(self._read)
        return block

    def _read_in_parts(self, size: int) -> bytes:
        """Read without reserving `size` bytes, which may come from a corrupt file."""
        content = io.BytesIO()
        while block := self.read(min(size - content.tell(), _BLOCK_BYTES)):
            content.write(block)
        return content.getvalue()

    def tell(self) -> int:
        """Return the number of bytes read so far."""
        return self._read

    def close(self) -> None:
        """Close the stream."""
        self._stream.close()


class ConvertedStream:
    """A stream that transforms its bytes as they are read."""

    def __init__(self, stream: Any, convert: Callable[[bytes], bytes]) -> None:
        """Pass each block through `convert`. The last block is empty."""
        self._stream = stream
        self._convert = convert
        self._rest = b""
        self.closed = False

    def read(self, size: int = -1) -> bytes:
        """Read the next bytes. Fewer than `size` are returned only at the end."""
        while size < 0 or len(self._rest) < size:
            block = self._stream.read(size if size > 0 else 2**20)
            self._rest += self._convert(block)
            if not block:
                break
        cut = len(self._rest) if size < 0 else size
        given, self._rest = self._rest[:cut], self._rest[cut:]
        return given

    def close(self) -> None:
        """Close the stream."""
        self.closed = True
        self._stream.close()


class Utf8Stream(ConvertedStream):
    """A stream that validates text and transcodes it to UTF-8."""

    def __init__(self, stream: Any, encoding: str) -> None:
        decoder = codecs.getincrementaldecoder(encoding)()

        def convert(block: bytes) -> bytes:
            text = decoder.decode(block, final=not block)
            return block if encoding == "utf-8" else text.encode()

        super().__init__(stream, convert)
        self._is_wide = b"\n".decode(encoding, "ignore") != "\n"

    @property
    def lines(self) -> int | None:
        """The number of lines read so far, if the encoding has one byte for a line feed."""
        return None if self._is_wide else int(self._stream.lines)


class _RawStream(io.RawIOBase):
    """Adapts a stream from this module to the `io` interface."""

    def __init__(self, stream: Any) -> None:
        self._stream = stream

    @override
    def readable(self) -> bool:
        return True

    @override
    def readinto(self, buffer: Any) -> int:
        block = self._stream.read(len(buffer))
        buffer[: len(block)] = block
        return len(block)


def decode_stream(stream: Any, encoding: str, errors: str = "strict") -> io.TextIOWrapper:
    """Wrap a stream as text, with every line ending translated to a line feed."""
    text = io.TextIOWrapper(io.BufferedReader(_RawStream(stream)), encoding, errors)
    # Every read from an object store is a request.
    text._CHUNK_SIZE = _BLOCK_BYTES  # type: ignore[attr-defined]  # noqa: SLF001
    return text


def decode_text(file: TableFile, content: bytes, encoding: str, *, is_whole: bool = True) -> str:
    """Decode a file's content or its start, without a byte order mark.

    Raises:
        SourceError: The content is not valid in this encoding.
    """
    with explain_encoding(file, encoding):
        text = codecs.getincrementaldecoder(encoding)().decode(content, is_whole)
        if "\0" in text[:4] and not json.detect_encoding(content).startswith("utf-8"):
            raise UnicodeError  # most encodings accept the NUL bytes of UTF-16
    return text.removeprefix("\ufeff")


@contextmanager
def explain_encoding(file: TableFile, encoding: str) -> Iterator[None]:
    """Report a decoding error with its line. The parameter `encoding` is a value to suggest.

    Raises:
        SourceError: The file is not valid in this encoding.
    """
    try:
        yield
    except UnicodeError as error:
        where, cause, other = file.name, "it has another encoding, or is damaged", "cp1252"
        if not (found := json.detect_encoding(read_head(file, 4))).startswith(("utf-8", encoding)):
            cause, other = f"it appears to be {found}", found
        else:
            with open_content(file) as stream, suppress(UnicodeError, StopIteration):
                lines = enumerate(decode_stream(stream, encoding, "replace"), 1)
                where += next(f":{number}" for number, line in lines if "\ufffd" in line)
        option = Phrase(cli=f"--source encoding={other}", python="the same source option")
        raise SourceError(
            f"{where}: the file is not valid {encoding} ({cause})",
            hint=Text(
                SPECIFY_ENCODING, Text("`encoding: {}` under the source or {}", other, option)
            ),
            code="EncodingMismatch",
            params={"encoding": other},
        ) from error


def iter_lines(file: TableFile, encoding: str) -> Iterator[str]:
    """Yield the lines of a text file, without a byte order mark."""
    with explain_encoding(file, encoding), open_content(file) as stream:
        text = decode_stream(stream, encoding)
        longest, mark = file.most_memory // LONG_VALUE_FACTOR + 1, "\ufeff"
        while line := text.readline(longest):
            if len(line) == longest:
                file.require_memory(LONG_VALUE_FACTOR * longest)
            yield line.removeprefix(mark)
            mark = ""


def find_type(file: TableFile) -> FileType:
    """Detect the type of a possibly compressed file from its first bytes.

    Raises:
        SourceError: The file is empty or is not a table.
    """
    if file.known_type is not None:
        return file.known_type
    head = read_head(file, _TYPE_BYTES)
    for magic, found in _MAGIC.items():
        if head.startswith(magic):
            _require_unpacked(file, found)
            return found
    if what := _name_other_format(file, head):
        raise SourceError(f"{file.name}: this is {what}", code="NotATable")
    text = head.removeprefix(codecs.BOM_UTF8).lstrip()
    text = (
        text.replace(b"\0", b"").lstrip(codecs.BOM_UTF16).lstrip() if b"\0" in text else text
    )  # UTF-16
    if _WEB_PAGE.match(text):
        raise SourceError(
            f"{file.name}: this is an HTML page, not a table; the download may have required a "
            "login",
            code="NotATable",
        )
    is_list = text[:2] in {b"[{", b"[\n", b"[\r", b"[ ", b"[["} or text.rstrip() == b"[]"
    if is_list or text[:1] == b"{":
        return FileType.JSON
    return FileType.JSON if _COMMENTED_JSON.match(text) else FileType.CSV


def _name_other_format(file: TableFile, head: bytes) -> str:
    """Return the name of an unsupported format with its remedy, or an empty string."""
    if _TAR.match(head):
        return "a tar archive; extract it first"
    if head.startswith(b"ORC") and _ends_as_orc(file):
        return "an ORC file; save the table in it as Parquet"
    text = head.removeprefix(codecs.BOM_UTF8).lstrip()
    return next((what for magic, what in _NO_TABLES.items() if text.startswith(magic)), "")


def _ends_as_orc(file: TableFile) -> bool:
    with file.open() as stream:
        stream.seek(max(0, file.size - len(_ORC_END) - 1))
        return bytes(stream.read(len(_ORC_END))) == _ORC_END


def _require_unpacked(file: TableFile, found: FileType) -> None:
    """Reject compressed workbooks and Parquet files, which need random access."""
    with file.open() as stream:
        start = bytes(stream.read(_TYPE_BYTES))
    if found is not FileType.AVRO and start != read_head(file, _TYPE_BYTES):
        raise SourceError(
            f"{file.name}: this is a compressed {found.title()} file",
            hint="decompress it first",
            code="UnsupportedCompression",
        )


def read_head(file: TableFile, size: int = HEAD_BYTES) -> bytes:
    """Return the first bytes of the uncompressed content.

    Raises:
        SourceError: The file is empty.
    """
    if file.size == 0:
        raise SourceError(
            f"{file.name}: the file is empty",
            hint="export it again, or choose another file",
            code="EmptyFile",
        )
    with open_content(file) as stream:
        return bytes(stream.read(size))


@contextmanager
def open_content(file: TableFile) -> Iterator[LimitedStream]:
    """Open a file's content, decompressing gzip, bzip2, xz, Zstandard and zip.

    Raises:
        SourceError: The file is corrupt or exceeds the size limit.
    """
    try:
        with file.open() as packed:
            magic = bytes(packed.read(8))
            packed.seek(0)
            with _unpacked(file, packed, magic) as stream:
                yield LimitedStream(stream, file)
    except PermissionError as error:
        raise SourceError(
            f"{file.name}: permission denied",
            hint="make the file readable",
            code="PermissionDenied",
        ) from error
    except _BROKEN as error:
        raise SourceError(
            f"{file.name}: the file is corrupt or truncated: {error}",
            hint="export it again",
            code="CorruptFile",
        ) from error


@contextmanager
def _unpacked(file: TableFile, packed: Any, magic: bytes) -> Iterator[Any]:
    unpack = next((do for start, do in _UNPACKERS.items() if magic.startswith(start)), None)
    if unpack is not None:
        # A truncated file ends with an arbitrary size.
        if (
            magic.startswith(_GZIP)
            and (size := _read_gzip_size(packed)) < _DEFLATE_GROWTH * file.size
        ):
            file.require_size(size)
        with unpack(packed) as stream:
            yield stream
    elif magic.startswith(_ZIP) and (member := _member(file, packed)) is not None:
        with zipfile.ZipFile(packed) as archive, _open_member(file, archive, member) as stream:
            yield stream
    else:
        packed.seek(0)
        yield packed


def _open_member(file: TableFile, archive: zipfile.ZipFile, member: str) -> Any:
    try:
        return archive.open(member)
    except RuntimeError as error:
        if isinstance(error, NotImplementedError):
            raise SourceError(
                f"{file.name}: the archive uses an unsupported compression method",
                hint="extract it first",
                code="UnsupportedCompression",
            ) from error
        raise SourceError(
            f"{file.name}: the archive is password-protected",
            hint="extract it first",
            code="PasswordProtected",
        ) from error


def _read_gzip_size(packed: Any) -> int:
    """Return the uncompressed size in the gzip trailer: the last member's, modulo 4 GiB."""
    packed.seek(-4, 2)
    ending = bytes(packed.read(4))
    packed.seek(0)
    return int.from_bytes(ending, "little")


def _member(file: TableFile, packed: Any) -> str | None:
    """Return the name of an archive's only file, or None if the archive is a workbook."""
    with zipfile.ZipFile(packed) as archive:
        members = [one for one in archive.infolist() if not _is_extra(one)]
    names = {one.filename for one in members}
    if names & {"[Content_Types].xml", "mimetype"}:
        file.require_size(sum(one.file_size for one in members))
        return None
    if len(members) != 1:
        shown = ", ".join(sorted(names)[:5])
        raise SourceError(
            f"{file.name}: the archive must contain exactly one file, but it has {len(members)}"
            f" ({shown})",
            hint="extract it, and use one of the files or their folder",
            code="AmbiguousArchive",
        )
    file.require_size(members[0].file_size)
    return members[0].filename


def _is_extra(member: zipfile.ZipInfo) -> bool:
    """Return whether an archive member is a folder, or metadata of a file manager or Spark."""
    return member.is_dir() or _FOLDER_METADATA.search(member.filename) is not None
