"""Checkpoints: a log's name, size and root hash in a note that is signed with an Ed25519 key.

One extension line holds the time, which shows whether a checkpoint predates a restore.

Source: c2sp.org/tlog-checkpoint and c2sp.org/signed-note.

A key file has one secret per line. The first signs. A later one is only used once, to endorse its
successor. The key is derived from the secret, so that any tool can generate one, including Helm.
"""

import re
from base64 import b64decode, b64encode
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from hashlib import sha256
from pathlib import Path
from typing import Any, Self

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

MIN_SECRET_LENGTH = 32
_GENERATE = "generate one with `openssl rand -base64 32`"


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


class SigningKey:
    """An Ed25519 key for the log `name`."""

    def __init__(self, name: str, secret: str) -> None:
        from cryptography.hazmat.primitives.asymmetric import ed25519  # noqa: PLC0415 - slow

        seed = sha256(f"sluice audit key\n{secret}".encode()).digest()
        self._private = ed25519.Ed25519PrivateKey.from_private_bytes(seed)
        self.public = PublicKey(name, self._private.public_key().public_bytes_raw())

    def sign(self, text: str) -> bytes:
        """Return the key's ID, followed by its signature of the text."""
        return self.public.id + self._private.sign(text.encode())

    def sign_checkpoint(self, checkpoint: Checkpoint) -> Checkpoint:
        """Return the checkpoint with this key's signature."""
        return replace(checkpoint, signatures=((self.public.name, self.sign(checkpoint.text)),))


@dataclass(frozen=True, slots=True)
class KeyAnnouncement:
    """The data of a `key` entry."""

    key: PublicKey
    endorsement: bytes = b""
    """The previous key's signature. It is empty for the first key, and after a key was lost."""

    @classmethod
    def create(cls, key: PublicKey, previous: SigningKey | None) -> "KeyAnnouncement":
        """Announce a key, with the endorsement of the previous one if that is available."""
        return cls(key, previous.sign(_format_endorsed(key)) if previous else b"")

    @classmethod
    def from_data(cls, data: Mapping[str, Any]) -> "KeyAnnouncement":
        """Parse the data of an entry.

        Raises:
            LedgerError: The data does not announce a key.
        """
        try:
            return cls(PublicKey.parse(data["key"]), b64decode(data["endorsement"]))
        except (KeyError, TypeError, ValueError, LedgerError) as error:
            raise LedgerError(
                "a key entry of the audit log is damaged",
                hint=Text("run {sluice audit verify}"),
                code="AuditLogDamaged",
            ) from error

    def to_data(self) -> dict[str, str]:
        """Return the data of the entry."""
        return {"key": str(self.key), "endorsement": b64encode(self.endorsement).decode()}

    def is_endorsed_by(self, previous: PublicKey) -> bool:
        """Return whether that key's holder chose this key."""
        return previous.has_signed(_format_endorsed(self.key), self.endorsement)


def read_secrets(path: Path | None) -> Sequence[str]:
    """Return the secrets in a key file, the current one first.

    Raises:
        LedgerError: The file is missing, unreadable or invalid.
    """
    try:
        secrets = path.read_text(encoding="utf-8").split() if path else None
    except FileNotFoundError:
        secrets = None
    except (OSError, UnicodeError) as error:
        raise LedgerError(
            f"{path}: cannot read the key of the audit log: {error}", code="AuditKeyUnusable"
        ) from error
    if secrets is None:
        raise LedgerError(
            f"the ledger has no key to sign checkpoints with; {_GENERATE}, and store it as"
            " audit-key in the Secret `audit.existingSecret` of the ledger chart, or in the file"
            " at SLUICE_LEDGER_AUDIT_KEY_FILE",
            code="AuditKeyMissing",
        )
    if min(map(len, secrets), default=0) < MIN_SECRET_LENGTH:
        raise LedgerError(
            f"{path}: each line must be a random secret of at least {MIN_SECRET_LENGTH} characters;"
            f" {_GENERATE}",
            code="AuditKeyUnusable",
        )
    return secrets


def _format_endorsed(key: PublicKey) -> str:
    """Return the text to sign. It has two lines, so it is never a valid checkpoint."""
    return f"successor\n{key}\n"
