"""The step that matches an automatic threshold to the champion."""

from typing import Any

from sluice_components.artifacts import Dataset, Input, Model, Output, component


@component
def match_threshold(
    fitted: Input[Model],
    train: Input[Dataset],
    plan: dict[str, Any],
    champion: str,
    model: Output[Model],
    holdout: Input[Dataset] | None = None,
) -> None:
    """Move an automatic threshold so that the model flags about as many rows as the champion."""
    from sluice_components.match_threshold.stage import match_threshold_plain
    from sluice_components.parameter import read_metadata

    paths = {"fitted": fitted.path, "train": train.path, "model": model.path}
    if holdout is not None:
        paths["holdout"] = holdout.path
    model.metadata.update(match_threshold_plain(paths, plan, champion, read_metadata(fitted)))
