"""The keys of a ledger's subject digests.

`subject_key` lists every key that the ledger has used. A ledger generates one and stores it there.
If the service is given secrets, the table has only their fingerprints, so that a dump cannot be
searched for a known subject. Writers use one key, and lookups use all of them. Without a key that
an erasure has used, the ledger cannot recognize what was erased, so it refuses new records.
"""

import hashlib
from base64 import b64decode, b64encode
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import date
from secrets import token_bytes
from typing import Self

from cryptography.hazmat.primitives.ciphers.aead import AESSIV

from sluice_ledger.batch import sha256_digest
from sluice_ledger.erasure import KEY_BYTES, apply_key, name_key
from sluice_ledger.errors import LedgerError, StoreError
from sluice_ledger.snapshot import Execute

UNKEYED = "unkeyed"
"""A migration adds this fingerprint if `visit` has unkeyed digests. It expires with them."""
_FORGET = "forget:"
"""Followed by a fingerprint, this entry of the secrets declares a key as lost for good."""
_ERASING = "erasing:"
"""Followed by a fingerprint, this row of `subject_key` shows that tombstones have that key."""
_LISTING = "SELECT DISTINCT fingerprint FROM erased_subject"
_ENCRYPTED = "aes-siv:"
_KEYS = "SELECT fingerprint, key_hex FROM subject_key ORDER BY number"
_ADD = """
INSERT INTO subject_key
SELECT :day, COALESCE(MAX(number), 0) + 1, :fingerprint, :secret FROM subject_key WHERE true
ON CONFLICT DO NOTHING
"""
_HIDE = "UPDATE subject_key SET key_hex = NULL WHERE fingerprint = :fingerprint"


@dataclass(frozen=True, slots=True, kw_only=True)
class SubjectKeys:
    """The keys that one transaction sees."""

    available: tuple[bytes, ...]
    """The first one is used for new digests."""
    lost: tuple[str, ...]
    """The fingerprints of the secrets that the service was once given, but is not given now."""
    required: tuple[str, ...]
    """Those of `lost` that an erasure has used, unless they are declared as lost for good."""
    has_unkeyed_visits: bool

    def require_all(self) -> Self:
        """Return these keys, for a check against the erasure list or the tombstones.

        Raises:
            StoreError: Such a check needs a lost key. Writers keep their records, and retry.
        """
        for fingerprint in self.required:
            raise StoreError(
                f"cannot recognize erased subjects without the subject key {fingerprint}",
                hint="add its secret to SLUICE_LEDGER_SUBJECT_KEYS, or, if it is gone, add"
                f" {_FORGET}{fingerprint} and repeat every erasure",
                code="SubjectKeyMissing",
            )
        return self

    def digest(self, unkeyed: bytes) -> bytes:
        """Return the digest under which a subject is stored now."""
        return apply_key(self.available[0], unkeyed)

    def list_digests(self, unkeyed: bytes) -> list[bytes]:
        """Return the digest of a subject under each key."""
        return [apply_key(key, unkeyed) for key in self.available]

    def list_marks(self, request: str) -> list[bytes]:
        """Return each digest that a request's tombstone can have. Old ones are unkeyed."""
        return [*self.list_digests(unkeyed := sha256_digest(request)), unkeyed]

    def encrypt(self, text: str) -> str:
        """Encrypt a document. Equal texts give equal results, so its version stays the same."""
        key = self.available[0]
        encrypted = _derive_cipher(key).encrypt(f" {text}".encode(), None)  # it must not be empty
        return f"{_ENCRYPTED}{name_key(key)}:{b64encode(encrypted).decode()}"

    def decrypt(self, stored: str) -> str:
        """Return the text of a document, which may have been stored without encryption.

        Raises:
            LedgerError: Its key is neither stored nor among the secrets.
        """
        if not stored.startswith(_ENCRYPTED):
            return stored
        _, fingerprint, encrypted = stored.split(":")
        for key in self.available:
            if name_key(key) == fingerprint:
                return _derive_cipher(key).decrypt(b64decode(encrypted), None).decode()[1:]
        raise build_missing_key_error("the progress of a label import", fingerprint)


def build_missing_key_error(what: str, fingerprint: str) -> LedgerError:
    """Return the error for data whose key the ledger no longer has."""
    return LedgerError(
        f"cannot read {what} without the subject key {fingerprint}",
        hint="add its secret to SLUICE_LEDGER_SUBJECT_KEYS",
        code="SubjectKeyMissing",
    )


def _derive_cipher(key: bytes) -> AESSIV:
    return AESSIV(hashlib.blake2b(b"document", key=key).digest())


def load_keys(execute: Execute, secrets: Sequence[str], *, may_write: bool) -> SubjectKeys:
    """Return the keys. With the writer lock, also record the current one, which may be new."""
    given = [
        hashlib.sha256(one.encode()).digest() for one in secrets if not one.startswith(_FORGET)
    ]
    rows = {fingerprint: secret for fingerprint, secret in execute(_KEYS, {})}  # noqa: C416 - rows
    stored = [bytes.fromhex(secret) for secret in rows.values() if secret]
    if may_write and given and rows.get(name_key(given[0]), True):
        add_key(execute, given[0])
        execute(_HIDE, {"fingerprint": name_key(given[0])})
    elif may_write and not (given or stored):
        stored = [token_bytes(KEY_BYTES)]
        add_key(execute, stored[0], is_stored=True)
    available = tuple(dict.fromkeys(given + stored))
    marks = {one for one in rows if one.startswith(_ERASING)}
    lost = sorted(rows.keys() - {UNKEYED, *marks, *map(name_key, available)})
    marks |= {_ERASING + one for (one,) in execute(_LISTING, {})} if lost else set()
    return SubjectKeys(
        available=available,
        lost=tuple(lost),
        required=tuple(
            one for one in lost if _ERASING + one in marks and _FORGET + one not in secrets
        ),
        has_unkeyed_visits=UNKEYED in rows,
    )


def add_key(execute: Execute, key: bytes, *, is_stored: bool = False) -> None:
    """Record a key, unless its fingerprint is already listed."""
    values = {"fingerprint": name_key(key), "secret": key.hex() if is_stored else None}
    execute(_ADD, {"day": date.max.isoformat(), **values})


def mark_erasing(execute: Execute, keys: SubjectKeys) -> None:
    """Record that tombstones are made with the current key."""
    values = {"fingerprint": _ERASING + name_key(keys.available[0]), "secret": None}
    execute(_ADD, {"day": date.max.isoformat(), **values})
