"""The evaluation step."""

from typing import Any

from sluice_components.artifacts import (
    HTML,
    Artifact,
    ClassificationMetrics,
    Dataset,
    Input,
    Markdown,
    Metrics,
    Model,
    Output,
    component,
)


@component
def evaluate(
    model: Input[Model],
    train: Input[Dataset],
    holdout: Input[Dataset],
    demands: dict[str, Any],
    champion: str,
    title: str,
    evaluation: Output[Artifact],
    metrics: Output[Metrics],
    classification: Output[ClassificationMetrics],
    report: Output[HTML],
    verdict: Output[Markdown],
    base: str = "",
    clean: Input[Dataset] | None = None,
    split: str = "",
    project: str = "",
    tracking_uri: str = "",
) -> bool:
    """Evaluate the model on the hold-out, and return whether it is accepted."""
    import json
    from functools import partial

    from sluice_components.evaluate.show import show_metrics, show_plots, summarize
    from sluice_components.evaluate.stage import evaluate_plain
    from sluice_components.origins.stage import validate_plain
    from sluice_components.parameter import read_metadata, unpack
    from sluice_components.project.features import Features
    from sluice_components.registry_address import use_artifact_server

    paths = {
        "model": model.path,
        "train": train.path,
        "holdout": holdout.path,
        "evaluation": evaluation.path,
        "report": report.path,
        "verdict": verdict.path,
        "clean": clean.path if clean else "",
    }
    facts = read_metadata(model)
    digest, interval = facts["training_digest"], facts.get("interval")
    search, selection = facts.get("search"), facts.get("selection")
    tuned = facts.get("threshold")
    plan = json.loads(split) if split else None
    validate = None
    if project and plan:
        whole = unpack(json.loads(project))
        features = Features.model_validate(whole["features"])
        demands = unpack(demands) | {"features": features.names, "numeric": features.numeric}
        validate = partial(validate_plain, paths["clean"], whole, plan, tracking_uri, facts)
    details = (interval, search, selection, base, tuned, plan, validate)
    with use_artifact_server(tracking_uri):
        found = evaluate_plain(paths, demands, digest, champion, title, *details)
    show_metrics(found, metrics)
    show_plots(found, classification)
    verdict.metadata.update(summarize(found))
    return bool(found.accepted)
