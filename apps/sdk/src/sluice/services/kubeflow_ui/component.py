"""The KFP components that the form's pipelines need in addition to the standard ones.

A form's project is known only at run time, and every task costs two Pods. Each component therefore
runs several steps of the project's pipeline.

The UI lays out the graph by its edges and the alphabetical order of its artifacts. With other
names, the last task can end up behind the minimap.
"""

# ruff: noqa: PLC0415, PLR0913, PLR0917 - kfp ships only the body, and the signature is the interface

from typing import NamedTuple

from kfp import dsl
from kfp.dsl import (
    HTML,
    Artifact,
    ClassificationMetrics,
    Dataset,
    Input,
    Markdown,
    Metrics,
    Model,
    Output,
)
from sluice_components.image import IMAGE


@dsl.component(base_image=IMAGE, install_kfp_package=False)  # type: ignore[untyped-decorator]
def prepare_data(
    source: str,
    source_options: str,
    target: str,
    model_name: str,
    estimator: str,
    estimator_settings: str,
    project_file: str,
    summary: Output[Markdown],
    sluice_yaml: Output[Artifact],
    data: Output[Dataset],
    quarantine: Output[Dataset],
) -> None:
    """Infer the project, and read, validate and split its data."""
    from sluice.services.kubeflow_ui.steps import prepare_training

    form = {
        "source": source,
        "source_options": source_options,
        "target": target,
        "model_name": model_name,
        "estimator": estimator,
        "estimator_settings": estimator_settings,
        "project_file": project_file,
    }
    prepare_training(form, summary, sluice_yaml, data, quarantine)


@dsl.component(base_image=IMAGE, install_kfp_package=False)  # type: ignore[untyped-decorator]
def train_and_evaluate(
    data: Input[Dataset],
    tracking_uri: str,
    report: Output[HTML],
    metrics: Output[Metrics],
    visualizations: Output[ClassificationMetrics],
    package: Output[Model],
) -> NamedTuple("Names", [("registered_name", str), ("alias", str)]):  # type: ignore[valid-type]
    """Train the model, evaluate it on the hold-out, and package it."""
    from collections import namedtuple

    from sluice.services.kubeflow_ui.steps import train_model

    names = train_model(data, tracking_uri, report, metrics, visualizations, package)
    return namedtuple("Names", names)(**names)  # noqa: PYI024


@dsl.component(base_image=IMAGE, install_kfp_package=False)  # type: ignore[untyped-decorator]
def deploy_if_requested(
    deploy: bool,
    registered: Input[Artifact],
    package: Input[Model],
    summary: Output[Markdown],
) -> str:
    """Start a rollout of the registered version if requested, and return the version's URI."""
    from sluice.services.kubeflow_ui.steps import finish_training

    target = {**package.metadata, "deploy": deploy}
    return finish_training(registered.metadata, target, package.path, summary.path)


@dsl.component(base_image=IMAGE, install_kfp_package=False)  # type: ignore[untyped-decorator]
def predict_rows(
    model: str,
    source: str,
    source_options: str,
    output: str,
    probabilities: bool,
    tracking_uri: str,
    predictions: Output[Dataset],
    summary: Output[Markdown],
) -> None:
    """Predict each row of a table."""
    from sluice.services.kubeflow_ui.steps import predict_table

    form = {
        "model": model,
        "source": source,
        "source_options": source_options,
        "output": output,
        "probabilities": probabilities,
    }
    predictions.metadata.update(predict_table(form, tracking_uri, predictions.path, summary.path))
