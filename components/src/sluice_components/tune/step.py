"""The steps of a hyperparameter search."""

from typing import Any

from sluice_components.artifacts import Dataset, Input, Model, Output, component


@component
def run_trials(
    train: Input[Dataset],
    plan: dict[str, Any],
    search: dict[str, Any],
    share: dict[str, Any],
    found: Output[Dataset],
    found_1: Input[Dataset] | None = None,
    found_2: Input[Dataset] | None = None,
    found_3: Input[Dataset] | None = None,
    found_4: Input[Dataset] | None = None,
    found_5: Input[Dataset] | None = None,
    found_6: Input[Dataset] | None = None,
    found_7: Input[Dataset] | None = None,
    found_8: Input[Dataset] | None = None,
) -> None:
    """Run a subset of the search's trials, using the results of earlier steps."""
    from sluice_components.tune.stage import run_trials_plain

    known = (found_1, found_2, found_3, found_4, found_5, found_6, found_7, found_8)
    files = [one.path for one in known if one]
    run_trials_plain({"train": train.path, "found": found.path}, plan, search, share, files)


@component
def tune(
    train: Input[Dataset],
    plan: dict[str, Any],
    search: dict[str, Any],
    tracking_uri: str,
    model: Output[Model],
    trials: Output[Dataset],
    found_1: Input[Dataset] | None = None,
    found_2: Input[Dataset] | None = None,
    found_3: Input[Dataset] | None = None,
    found_4: Input[Dataset] | None = None,
    found_5: Input[Dataset] | None = None,
    found_6: Input[Dataset] | None = None,
    found_7: Input[Dataset] | None = None,
    found_8: Input[Dataset] | None = None,
) -> None:
    """Find the best estimator by cross-validation, and fit it to all rows as `train` does.

    The trials run in this step unless other steps provide their results.
    """
    from sluice_components.tune.stage import tune_plain

    known = (found_1, found_2, found_3, found_4, found_5, found_6, found_7, found_8)
    files = [one.path for one in known if one]
    paths = {"train": train.path, "model": model.path, "trials": trials.path}
    model.metadata.update(tune_plain(paths, plan, search, tracking_uri, files))
