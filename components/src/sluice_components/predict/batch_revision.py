"""The names under which the ledger stores a revision's batch predictions."""

import re
from hashlib import sha256
from typing import Final

BATCH_REQUEST_ID: Final = re.compile(r"batch-[0-9a-f]{16}-[0-9]+")
"""Matches batch request IDs. Each row of a batch is a separate request."""


def name_batch_revision(revision: str) -> str:
    """Return the revision name for batch predictions, which the monitor reads but gates ignore.

    Gates compare stable and candidate on the same traffic. Rows that only stable has seen, or their
    delayed labels, would be mistaken for a difference between the models.
    """
    return f"{revision}.batch"


def rank_label(request_id: str) -> bytes:
    """Return a sort key that shuffles the labels of batches, and keeps all others in order.

    Gates decide while a file is uploaded, so its first labels must represent all of them.
    """
    return sha256(request_id.encode()).digest() if BATCH_REQUEST_ID.fullmatch(request_id) else b""
