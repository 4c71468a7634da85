"""Replaces the values of personal columns with masks or keyed pseudonyms."""

import hmac
from typing import Any, Final

import pandas as pd

from sluice_components.personal import HIDDEN
from sluice_components.project.config import UNREADABLE

_MASKS: Final = {"i": 0, "f": 0.0, "b": False, "M": pd.Timestamp(0)}
"""The mask for each kind of dtype other than text."""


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
