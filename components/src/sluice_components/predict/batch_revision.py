"""The names under which the ledger keeps what a revision has answered in batches."""

import re
from typing import Final

BATCH_REQUEST_ID: Final = re.compile(r"batch-[0-9a-f]{16}-[0-9]+")
"""Each row of a batch is a request of its own."""


def name_batch_revision(revision: str) -> str:
    """A name that the monitor reads beside the revision's own, and that no gate reads.

    Gates compare stable with a candidate on the same traffic. Rows that only stable has seen, or
    their late labels, would be taken for a difference between the models.
    """
    return f"{revision}.batch"
