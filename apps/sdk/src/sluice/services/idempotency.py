"""Idempotency keys, which let a retry find the work of an earlier try."""

from hashlib import sha256
from typing import Final

KEY_TAG: Final = "sluice.idempotency-key"
"""The tag of a model version with the key of the latest training that returned it."""
KEY_LABEL: Final = "sluice.dev/idempotency-key"
"""The label of a training Job."""


def digest_key(key: object) -> str:
    """Return a form of a key that is valid in labels and queries. It is empty without a key."""
    return sha256(str(key).encode()).hexdigest()[:20] if key else ""
