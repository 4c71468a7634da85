"""Replaces the values of personal columns with masks or keyed pseudonyms."""

import hashlib
import hmac
from typing import Any, Final

import pandas as pd
from sluice_ledger.erasure import name_key

from sluice_components.credentials import find_secret
from sluice_components.errors import SecretError
from sluice_components.personal import HIDDEN
from sluice_components.privacy.plan import KEY_VARIABLE
from sluice_components.project.config import UNREADABLE

MIN_KEY_LENGTH: Final = 32
"""A short key could be guessed from one known value and its pseudonym."""
_MASKS: Final = {"i": 0, "f": 0.0, "b": False, "M": pd.Timestamp(0)}
"""The mask for each kind of dtype other than text."""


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


def mask_column(frame: pd.DataFrame, name: str) -> None:
    """Replace every value of a column with one constant of its type. Missing values stay."""
    cells = frame[name]
    frame[name] = cells.where(cells.isna(), _MASKS.get(cells.dtype.kind, HIDDEN))
    _mask_unreadable(frame, name)


def pseudonymize_column(frame: pd.DataFrame, name: str, key: bytes) -> None:
    """Replace each text with 128 bits of its HMAC-SHA256 in hex, and each integer with 63 bits."""
    cells = frame[name]
    codes, values = pd.factorize(cells)
    digests = (hmac.digest(key, str(value).encode(), "sha256") for value in values)
    is_integer = cells.dtype.kind == "i"
    pseudonyms: list[Any] = [
        int.from_bytes(one[:8]) >> 1 if is_integer else one[:16].hex() for one in digests
    ]
    frame[name] = pd.Series(pseudonyms, dtype=cells.dtype).array.take(codes, allow_fill=True)
    _mask_unreadable(frame, name)


def _mask_unreadable(frame: pd.DataFrame, name: str) -> None:
    if (texts := frame.get(f"{UNREADABLE}{name}")) is not None:
        frame[f"{UNREADABLE}{name}"] = texts.where(texts.isna(), HIDDEN)
