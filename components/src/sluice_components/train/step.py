"""The training step."""

from typing import Any

from sluice_components.artifacts import Dataset, Input, Model, Output, component


@component
def train(train: Input[Dataset], plan: dict[str, Any], model: Output[Model]) -> None:
    """Fit a scikit-learn pipeline. `plan` contains the features, target, estimator and seed."""
    from sluice_components.train.stage import train_plain

    model.metadata.update(train_plain(train.path, plan, model.path))
