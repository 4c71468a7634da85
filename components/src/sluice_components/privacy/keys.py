"""The pseudonym key, and the keys and names that are derived from it."""

import hashlib
from typing import Final

from sluice_ledger.erasure import name_key

from sluice_components.credentials import find_secret
from sluice_components.errors import SecretError
from sluice_components.privacy.plan import KEY_VARIABLE

MIN_KEY_LENGTH: Final = 32
"""A short key could be guessed from one known value and its pseudonym."""


def read_key() -> bytes:
    """Return the pseudonym key.

    Raises:
        SecretError: The key is not set, or is too short.
    """
    key = find_secret(KEY_VARIABLE).strip()
    if len(key) < MIN_KEY_LENGTH:
        fault = f"has fewer than {MIN_KEY_LENGTH} characters" if key else "is not set"
        raise SecretError(
            f"{KEY_VARIABLE} {fault}, but pseudonyms and masked subjects need it",
            hint=f"create a key with `openssl rand -hex 32`, and set {KEY_VARIABLE} or"
            f" {KEY_VARIABLE}_FILE; in a cluster, add it to the pipeline's Secret",
            code="InvalidPseudonymKey",
        )
    return key.encode()


def derive_index_key(key: bytes) -> bytes:
    """Return the key of a subject index, whose digests must differ from the pseudonyms."""
    return key and hashlib.sha256(b"subject index\0" + key).digest()


def fingerprint_key(key: bytes) -> str:
    """Return a name for the key that does not reveal it, or nothing without a key."""
    return name_key(derive_index_key(key)) if key else ""
