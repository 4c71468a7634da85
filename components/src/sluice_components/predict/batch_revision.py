"""The name under which the ledger keeps what a revision has answered in batches."""


def name_batch_revision(revision: str) -> str:
    """A name that the monitor reads beside the revision's own, and that no gate reads.

    Gates compare stable with a candidate on the same traffic. Rows that only stable has seen, or
    their late labels, would be taken for a difference between the models.
    """
    return f"{revision}.batch"
