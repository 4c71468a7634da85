"""Chains the lines of a journal, so that none can be edited, dropped or moved unnoticed.

Each line begins with the link of the previous one, which is a hash of that whole line. The link of
the last line is in `status.journalEnd`. The audit log has links too, so that a chain cannot be
computed again after an edit.
"""

import hashlib
import re
from typing import Final

LINK_DIGITS: Final = 32
_PREVIOUS: Final = re.compile(rb'\{"previous": ?"([0-9a-f]*)"')


def compute_link(line: bytes) -> str:
    """Return the hash that identifies a line, and through it all earlier ones."""
    return hashlib.sha256(line).hexdigest()[:LINK_DIGITS]


def chain_line(line: bytes, previous: str) -> bytes:
    """Return a JSON object with the link of the previous line."""
    return b'{"previous":"%s",%s' % (previous.encode(), line[1:])


def read_previous(line: bytes) -> str | None:
    """Return the link that a line begins with, or None if a release without links wrote it."""
    found = _PREVIOUS.match(line)
    return found[1].decode() if found else None


def read_end(journal_end: str) -> str:
    """Return the link in `status.journalEnd`."""
    return journal_end.rpartition(".")[2]


def has_link(line: bytes, link: str | None) -> bool:
    """Return whether a link refers to a line. Earlier releases stored a prefix of it, or none."""
    if read_previous(line) is None:
        return compute_link(line).startswith(link or "")
    return link is None or link == compute_link(line)
