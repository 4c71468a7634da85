"""The step for the final fit."""

from typing import Any

from sluice_components.artifacts import Artifact, Dataset, Input, Model, Output, component


@component
def refit(
    evaluated: Input[Model],
    clean: Input[Dataset],
    train: Input[Dataset],
    split: dict[str, Any],
    plan: dict[str, Any],
    model: Output[Model],
    rows: Output[Dataset],
    evaluation: Input[Artifact] | None = None,
) -> None:
    """Fit the evaluated model again on all rows; `split` and `plan` are the plans of both steps."""
    from sluice_components.parameter import read_metadata
    from sluice_components.refit.stage import refit_plain

    paths = {"clean": clean.path, "train": train.path, "model": model.path, "rows": rows.path}
    paths["evaluation"] = evaluation.path if evaluation else ""
    model.metadata.update(refit_plain(paths, split, plan, read_metadata(evaluated)))
