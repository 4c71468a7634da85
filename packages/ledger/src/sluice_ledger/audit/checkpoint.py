"""Checkpoints: a log's name, size and root hash, in a note that is signed with Ed25519.

One extension line holds the time, which shows whether a checkpoint predates a restore.

Source: c2sp.org/tlog-checkpoint and c2sp.org/signed-note.
"""

import re
from base64 import b64decode, b64encode
from dataclasses import dataclass
from datetime import datetime
from hashlib import sha256
from typing import Self

from sluice_base.text import Text
from typing_extensions import override

from sluice_ledger.errors import LedgerError

ORIGIN_PREFIX = "sluice-audit/"
CONFIG_MAP_KEY = "checkpoints"
_TIME = r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z"
_ED25519 = b"\x01"
_HASH = r"[A-Za-z0-9+/]{43}="
_BASE64 = r"(?:[A-Za-z0-9+/]{4})+(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?"
_NOTE = re.compile(
    rf"(\S+)\n([1-9][0-9]{{0,18}})\n({_HASH})\n({_TIME})\n\n((?:— [^\s+]+ {_BASE64}\n)+)"
)
_VERIFIER = re.compile(r"([^\s+]+)\+[0-9a-f]{8}\+([A-Za-z0-9+/]{44})")
_ID_BYTES = 4


@dataclass(frozen=True, slots=True)
class PublicKey:
    """A key that verifies checkpoints. Its text is `NAME+ID+KEY`."""

    name: str
    raw: bytes

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse a key's text.

        Raises:
            LedgerError: The text is not an Ed25519 verifier key.
        """
        found = _VERIFIER.fullmatch(text)
        if found and str(key := cls(found[1], b64decode(found[2])[1:])) == text:
            return key
        raise LedgerError(
            Text(
                "invalid public key of an audit log: expected NAME+ID+KEY, as shown by"
                " {sluice audit checkpoint}"
            ),
            code="InvalidAuditKey",
        )

    @property
    def id(self) -> bytes:
        """The bytes that precede each of the key's signatures."""
        return sha256(f"{self.name}\n".encode() + _ED25519 + self.raw).digest()[:_ID_BYTES]

    @override
    def __str__(self) -> str:
        return f"{self.name}+{self.id.hex()}+{b64encode(_ED25519 + self.raw).decode()}"

    def has_signed(self, text: str, signature: bytes) -> bool:
        """Return whether the signature of the text, with its leading key ID, is this key's."""
        from cryptography.exceptions import InvalidSignature  # noqa: PLC0415 - slow to import
        from cryptography.hazmat.primitives.asymmetric import ed25519  # noqa: PLC0415

        if signature[:_ID_BYTES] != self.id:
            return False
        key = ed25519.Ed25519PublicKey.from_public_bytes(self.raw)
        try:
            key.verify(signature[_ID_BYTES:], text.encode())
        except InvalidSignature:
            return False
        return True


@dataclass(frozen=True, slots=True, kw_only=True)
class Checkpoint:
    """A commitment to the first `size` entries of a log."""

    origin: str
    """The name of the log."""
    size: int
    root: bytes
    time: datetime
    """When it was signed, in UTC."""
    signatures: tuple[tuple[str, bytes], ...] = ()
    """Each key's name, and its ID followed by the signature."""

    @property
    def text(self) -> str:
        """The part that is signed."""
        root = b64encode(self.root).decode()
        return f"{self.origin}\n{self.size}\n{root}\n{self.time:%Y-%m-%dT%H:%M:%S.%fZ}\n"

    @property
    def note(self) -> str:
        """The text with its signatures."""
        lines = (f"— {name} {b64encode(signed).decode()}\n" for name, signed in self.signatures)
        return f"{self.text}\n{''.join(lines)}"

    def names_key(self, key: PublicKey) -> bool:
        """Return whether one of the signatures claims to be this key's."""
        return any(signature.startswith(key.id) for _, signature in self.signatures)

    def is_signed_by(self, key: PublicKey) -> bool:
        """Return whether one of the signatures is valid for this key."""
        return any(
            name == key.name and key.has_signed(self.text, signature)
            for name, signature in self.signatures
        )


def parse_checkpoints(text: str, source: str) -> list[Checkpoint]:
    """Parse consecutive notes, without checking their signatures.

    Raises:
        LedgerError: Part of the text is not a checkpoint.
    """
    text = text.replace("\r\n", "\n").rstrip() + "\n"
    checkpoints, position = [], 0
    while position < len(text):
        if text[position] == "\n":
            position += 1
            continue
        found = _NOTE.match(text, position)
        if not (found and (time := _parse_time(found[4]))):
            line = text.count("\n", 0, position) + 1
            raise LedgerError(
                Text(
                    "{}:{}: not a signed checkpoint; expected the log's name, size and root hash,"
                    " a time and a signature, as written by {sluice audit checkpoint}",
                    source,
                    line,
                ),
                code="InvalidCheckpoint",
            )
        lines = map(str.split, found[5].splitlines())
        checkpoints.append(
            Checkpoint(
                origin=found[1],
                size=int(found[2]),
                root=b64decode(found[3]),
                time=time,
                signatures=tuple((name, b64decode(signed)) for _, name, signed in lines),
            )
        )
        position = found.end()
    return checkpoints


def _parse_time(text: str) -> datetime | None:
    try:
        return datetime.fromisoformat(text)
    except ValueError:
        return None
