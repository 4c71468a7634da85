"""Compresses the lines of a journal in blocks."""

import base64
import binascii
import zlib
from collections.abc import Iterator, Sequence

from sluice_kube.errors import SluiceError

_LEVEL = 6
_ALONE, _GOES_ON, BETWEEN = "=", "+", "."
"""Block prefixes (without and with the previous line as dictionary), and the block separator."""


class JournalError(SluiceError):
    """A journal cannot be read. The message identifies the damaged part."""


def compress(lines: Sequence[bytes], dictionary: bytes = b"") -> str:
    """Compress lines into one block."""
    packer = zlib.compressobj(_LEVEL, zdict=dictionary) if dictionary else zlib.compressobj(_LEVEL)
    packed = packer.compress(b"\n".join(lines)) + packer.flush()
    return (_GOES_ON if dictionary else _ALONE) + base64.b64encode(packed).decode()


def append_block(journal: str, block: str) -> str:
    """Return the journal with a block appended."""
    return f"{journal}{BETWEEN}{block}" if journal else block


def decompress(journal: str) -> Iterator[bytes]:
    """Yield the lines of all blocks.

    Raises:
        JournalError: A block is damaged.
    """
    last = b""
    for number, block in enumerate(filter(None, journal.split(BETWEEN)), start=1):
        lines = _unpacked(block, last, number)
        yield from lines
        last = lines[-1]


def _unpacked(block: str, dictionary: bytes, number: int) -> list[bytes]:
    goes_on = block.startswith(_GOES_ON)
    opener = zlib.decompressobj(zdict=dictionary) if goes_on else zlib.decompressobj()
    try:
        text = opener.decompress(base64.b64decode(block[1:], validate=True))
        problem = "" if opener.eof else "it is truncated"
    except (zlib.error, binascii.Error) as error:
        problem = str(error)
    if problem:
        raise JournalError(
            f"block {number} of the journal is corrupt ({problem})", code="DamagedJournalBlock"
        )
    return text.split(b"\n")
