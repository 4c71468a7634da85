"""The steps that fingerprint the reviewed rows and add them to the training rows."""

from typing import Any

from sluice_components.artifacts import Dataset, Input, Output, component


@component
def fingerprint_reviews(base: str, reviewed: dict[str, Any]) -> str:
    """Return a digest of the labelled rows, so that `add_reviews` is cached by content."""
    from sluice_components.reviews.ledger import digest_reviews_plain

    return digest_reviews_plain(base, reviewed)


@component
def add_reviews(
    rows: Input[Dataset],
    holdout: Input[Dataset],
    base: str,
    plan: dict[str, Any],
    content: str,
    train: Output[Dataset],
) -> None:
    """Append the reviewed rows to the training rows."""
    from sluice_components.reviews.stage import add_reviews_plain

    paths = {"rows": rows.path, "holdout": holdout.path, "train": train.path}
    train.metadata.update(add_reviews_plain(paths, base, plan), content=content)
