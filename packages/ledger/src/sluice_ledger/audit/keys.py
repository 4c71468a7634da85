"""The keys that sign checkpoints, and the entries that announce them.

A key file has one secret per line. The first signs. A later one is only used once, to endorse its
successor. The key is derived from the secret, so that any tool can generate one, including Helm.
"""

from base64 import b64decode, b64encode
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from hashlib import sha256
from pathlib import Path
from typing import Any

from sluice_base.text import Text

from sluice_ledger.audit.checkpoint import Checkpoint, PublicKey
from sluice_ledger.errors import LedgerError

MIN_SECRET_LENGTH = 32
_GENERATE = "generate one with `openssl rand -base64 32`"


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
