"""The pipeline steps that run a team's steps and checks."""

from typing import Any

from sluice_components.artifacts import (
    HTML,
    Artifact,
    Dataset,
    Input,
    Markdown,
    Model,
    Output,
    component,
)


@component
def own_step(
    rows: Input[Dataset],
    code: dict[str, Any],
    digest: str,
    plan: dict[str, Any],
    table: Output[Dataset],
) -> None:
    """Call a team's function with a table, and write the table that it returns."""
    from sluice_components.own_steps.stage import run_step_plain

    table.metadata.update(run_step_plain(rows.path, code, plan, table.path), code=digest)


@component
def predict_holdout(
    model: Input[Model],
    holdout: Input[Dataset],
    evaluation: Input[Artifact],
    plan: dict[str, Any],
    predictions: Output[Dataset],
) -> None:
    """Write the hold-out with the model's predictions. `plan`: features, target."""
    from sluice_components.own_steps.checks import predict_plain

    predict_plain(model.path, holdout.path, evaluation.path, plan, predictions.path)


@component
def own_check(
    predictions: Input[Dataset],
    model: Input[Model],
    train: Input[Dataset],
    earlier: Input[Artifact],
    code: dict[str, Any],
    digest: str,
    plan: dict[str, Any],
    evaluation: Output[Artifact],
    report: Output[HTML],
    verdict: Output[Markdown],
) -> None:
    """Call a team's check, and add its result to the earlier evaluation. `plan`: title, seed."""
    from sluice_components.evaluate.show import summarize
    from sluice_components.own_steps.checks import run_check_plain

    paths = {
        "predictions": predictions.path,
        "model": model.path,
        "train": train.path,
        "earlier": earlier.path,
        "evaluation": evaluation.path,
        "report": report.path,
        "verdict": verdict.path,
    }
    verdict.metadata.update(summarize(run_check_plain(paths, code, plan)), code=digest)
