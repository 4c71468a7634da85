"""The journal of a RolloutRun: the observations of each pass, used to replay decisions.

An entry is one line of JSON. Each write appends one compressed block of lines. Entries are similar,
so a block uses the last line of the previous block as its dictionary. A full journal is rotated to
a page, which is a separate RolloutRun. The next journal starts with the complete spec and status,
so that each can be replayed independently.
"""

import base64
import binascii
import hashlib
import json
import zlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from sluice_core.api.rolloutrun import MAX_JOURNAL
from sluice_core.api.v1alpha1 import Spec
from sluice_core.types import Observation
from sluice_kube.errors import SluiceError

from sluice_operator.rollout.digest import compute_digest
from sluice_operator.rollout.replay import Entry, entry_from_dict, entry_to_dict
from sluice_operator.rollout.status import Status

DIGEST_DIGITS = 12
"""Hexadecimal digits of SHA-256 to keep. Two different decisions collide once in 10^14."""
FULL_CHARACTERS = 64_000
"""The length above which a journal is rotated. etcd limits the whole object to 1.5 MB."""
MOST_PAGES = 24
"""The maximum number of pages per attempt. The oldest pages are deleted first."""
MOST_WAITING = 240
"""The maximum number of buffered entries. A longer API server outage leaves a gap."""
_LEVEL = 6
_ALONE, _GOES_ON, _BETWEEN = "=", "+", "."
"""Block prefixes (without and with the previous line as dictionary), and the block separator."""


class JournalError(SluiceError):
    """A journal cannot be read. The message identifies the damaged part."""


@dataclass(frozen=True, slots=True, kw_only=True)
class JournalEntry:
    """One encoded pass that is waiting to be written to the journal."""

    attempt: int
    at: str
    text: bytes
    begins: bool = False
    """Whether the entry has the complete spec and status, so that it can start a journal."""


@dataclass(slots=True, kw_only=True)
class JournalEncoder:
    """Encodes the passes of one deployment within one process."""

    status: Status | None = None
    """The status decided in the last recorded pass."""
    spec: Spec | None = None
    is_full: bool = False
    """Whether the current journal is full, as last known to this process."""

    def line(
        self, spec: Spec, before: Status, seen: Observation, after: Status, at: str
    ) -> JournalEntry:
        """Encode one pass, omitting the status and spec if the previous entry implies them."""
        is_new_attempt = self.status is None or self.status.attempt != after.attempt
        follows = before is self.status and not is_new_attempt and not self.is_full
        known = follows and (spec is self.spec or spec == self.spec)
        plain = entry_to_dict(
            None if follows else before,
            None if known else spec,
            seen,
            compute_digest(after)[:DIGEST_DIGITS],
        )
        self.status, self.spec, self.is_full = after, spec, False
        text = json.dumps(plain, separators=(",", ":")).encode()
        return JournalEntry(attempt=after.attempt, at=at, text=text, begins=not follows)

    def reset(self) -> None:
        """Make the next entry self-contained, because earlier entries were lost."""
        self.status = self.spec = None


def entry_digest(line: JournalEntry) -> str:
    """Return a digest that identifies an entry. Timestamps are not unique."""
    return hashlib.sha256(line.text).hexdigest()[:DIGEST_DIGITS]


def entries_after(lines: Sequence[JournalEntry], last: str) -> list[JournalEntry]:
    """Return the entries after the digest `last`. A write without a response may have succeeded."""
    marks = [entry_digest(line) for line in lines]
    return list(lines[marks.index(last) + 1 :] if last in marks else lines)


def is_full(journal: str) -> bool:
    """Return whether to rotate a journal. One that begins with large tallies still has room."""
    first = len(journal.partition(_BETWEEN)[0])
    limit = max(FULL_CHARACTERS, first + min(first, FULL_CHARACTERS))
    return len(journal) > min(limit, MAX_JOURNAL - FULL_CHARACTERS)


def split_at_limit(
    journal: str, lines: Sequence[JournalEntry]
) -> tuple[Sequence[JournalEntry], Sequence[JournalEntry]]:
    """Split entries into those for the current journal and those that start the next one."""
    beginnings = [number for number, line in enumerate(lines) if line.begins]
    if not beginnings or not journal:
        return lines, ()
    if not is_full(journal) and len(append_block(journal, _pack(lines))) <= MAX_JOURNAL:
        return lines, ()
    return lines[: beginnings[0]], lines[beginnings[0] :]


def fits(journal: str, lines: Sequence[JournalEntry], dictionary: bytes) -> bool:
    """Return whether the API server will accept the journals to which these entries are added."""
    if len(journal) + 2 * sum(len(line.text) for line in lines) < MAX_JOURNAL // 2:
        return True
    last, first = split_at_limit(journal, lines)
    longer = append_block(journal, _pack(last, dictionary)) if last else journal
    return max(len(longer), len(_pack(first))) <= MAX_JOURNAL


def _pack(lines: Sequence[JournalEntry], dictionary: bytes = b"") -> str:
    return compress([line.text for line in lines], dictionary)


def compress(lines: Sequence[bytes], dictionary: bytes = b"") -> str:
    """Compress lines into one block."""
    packer = zlib.compressobj(_LEVEL, zdict=dictionary) if dictionary else zlib.compressobj(_LEVEL)
    packed = packer.compress(b"\n".join(lines)) + packer.flush()
    return (_GOES_ON if dictionary else _ALONE) + base64.b64encode(packed).decode()


def append_block(journal: str, block: str) -> str:
    """Return the journal with a block appended."""
    return f"{journal}{_BETWEEN}{block}" if journal else block


def decompress(journal: str) -> Iterator[bytes]:
    """Yield the lines of all blocks.

    Raises:
        JournalError: A block is damaged.
    """
    last = b""
    for number, block in enumerate(filter(None, journal.split(_BETWEEN)), start=1):
        lines = _unpacked(block, last, number)
        yield from lines
        last = lines[-1]


def _unpacked(block: str, dictionary: bytes, number: int) -> list[bytes]:
    try:
        packed = base64.b64decode(block[1:], validate=True)
        goes_on = block.startswith(_GOES_ON)
        opener = zlib.decompressobj(zdict=dictionary) if goes_on else zlib.decompressobj()
        return (opener.decompress(packed) + opener.flush()).split(b"\n")
    except (zlib.error, binascii.Error) as error:
        raise JournalError(
            f"block {number} of the journal is corrupt ({error})", code="DamagedJournalBlock"
        ) from error


def entries_of(runs: Sequence[Mapping[str, Any]]) -> Iterator[Entry]:
    """Yield the entries of one attempt from its RolloutRun and its pages, oldest first.

    Raises:
        JournalError: A journal is damaged or an entry cannot be parsed.
    """
    pages = [run for run in runs if run.get("spec", {}).get("page")]
    whole = [run for run in runs if not run.get("spec", {}).get("page")]
    for run in (*sorted(pages, key=lambda page: page["spec"]["page"]), *whole):
        name = run.get("metadata", {}).get("name", "")
        for number, line in enumerate(_lines_of(run, name), start=1):
            try:
                yield entry_from_dict(json.loads(line))
            except (ValueError, KeyError, TypeError) as error:
                raise JournalError(
                    f"{name}: cannot read journal entry {number} ({type(error).__name__}); a newer"
                    " version of Sluice may have written it",
                    code="UnreadableJournalEntry",
                ) from error


def _lines_of(run: Mapping[str, Any], name: str) -> Iterator[bytes]:
    try:
        yield from decompress((run.get("status") or {}).get("journal", ""))
    except JournalError as error:
        raise JournalError(f"{name}: {error}", code=error.code) from error
