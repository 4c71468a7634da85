"""The step for the train/hold-out split."""

from typing import Any

from sluice_components.artifacts import Dataset, Input, Metrics, Output, component


@component
def split(
    clean: Input[Dataset],
    plan: dict[str, Any],
    train: Output[Dataset],
    holdout: Output[Dataset],
    counts: Output[Metrics],
) -> None:
    """Derive the target and split off a hold-out. `plan`: split, target, time, window, seed."""
    from sluice_components.split.stage import split_plain

    found = split_plain(clean.path, plan, train.path, holdout.path)
    train.metadata["digest"] = found["train_digest"]
    holdout.metadata["digest"] = found["holdout_digest"]
    counts.metadata.update({key: value for key, value in found.items() if isinstance(value, int)})
