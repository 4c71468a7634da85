"""The Kubeflow faces of reviews: what people have labelled, and the adding of it."""

from typing import Any

from kfp import dsl
from kfp.dsl import Dataset, Input, Output

from sluice_components.image import IMAGE


@dsl.component(base_image=IMAGE, install_kfp_package=False)  # type: ignore[untyped-decorator]
def fingerprint_reviews(base: str, reviewed: dict[str, Any]) -> str:
    """Digest of the labelled rows; `add_reviews` takes it, so that a cache goes by content."""
    from sluice_components.reviews.ledger import digest_reviews_plain

    return digest_reviews_plain(base, reviewed)


@dsl.component(base_image=IMAGE, install_kfp_package=False)  # type: ignore[untyped-decorator]
def add_reviews(
    rows: Input[Dataset],
    holdout: Input[Dataset],
    base: str,
    plan: dict[str, Any],
    content: str,
    train: Output[Dataset],
) -> None:
    """The training rows, and behind them those that people have labelled."""
    from sluice_components.reviews.stage import add_reviews_plain

    paths = {"rows": rows.path, "holdout": holdout.path, "train": train.path}
    train.metadata.update(add_reviews_plain(paths, base, plan), content=content)
