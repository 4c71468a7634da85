"""The KFP components that the form's pipelines need in addition to the standard ones.

A form's project is known only at run time, so these components decide what a compiled project
decides at compile time.
"""

# ruff: noqa: PLC0415, PLR0913, PLR0917 - kfp ships only the body, and the signature is the interface

from typing import Any, NamedTuple

from kfp import dsl
from kfp.dsl import Artifact, Dataset, Input, Markdown, Model, Output
from sluice_components.image import IMAGE


@dsl.component(base_image=IMAGE, install_kfp_package=False)  # type: ignore[untyped-decorator]
def prepare(
    source: str,
    source_options: str,
    target: str,
    model_name: str,
    estimator: str,
    estimator_settings: str,
    project_file: str,
    tracking_uri: str,
    summary: Output[Markdown],
    sluice_yaml: Output[Artifact],
) -> NamedTuple(  # type: ignore[valid-type]
    "Arguments",
    [
        ("source", dict),
        ("joins", list),
        ("schema", list),
        ("base", str),
        ("content", str),
        ("contract", list),
        ("max_quarantined", float),
        ("split", dict),
        ("plan", dict),
        ("search", dict),
        ("demands", dict),
        ("split_json", str),
        ("project_json", str),
        ("champion", str),
        ("title", str),
        ("refit", bool),
        ("project", dict),
        ("name", str),
        ("registered_name", str),
        ("alias", str),
    ],
):
    """Validate the form, infer the project, and return the arguments of the other steps."""
    from collections import namedtuple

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
    found = prepare_training(form, tracking_uri, summary.path, sluice_yaml.path)
    return namedtuple("Arguments", found)(**found)  # noqa: PYI024


@dsl.component(base_image=IMAGE, install_kfp_package=False)  # type: ignore[untyped-decorator]
def train_or_tune(
    train: Input[Dataset],
    plan: dict[str, Any],
    search: dict[str, Any],
    model: Output[Model],
) -> None:
    """Fit the estimator, after a hyperparameter search if the project has one."""
    if search:
        from sluice_components.tune.stage import tune_plain

        paths = {"train": train.path, "model": model.path, "trials": f"{model.path}-trials"}
        model.metadata.update(tune_plain(paths, plan, search, ""))
    else:
        from sluice_components.train.stage import train_plain

        model.metadata.update(train_plain(train.path, plan, model.path))


@dsl.component(base_image=IMAGE, install_kfp_package=False)  # type: ignore[untyped-decorator]
def refit_if_enabled(
    enabled: bool,
    evaluated: Input[Model],
    evaluation: Input[Artifact],
    clean: Input[Dataset],
    train: Input[Dataset],
    split: dict[str, Any],
    plan: dict[str, Any],
    model: Output[Model],
    rows: Output[Dataset],
) -> None:
    """Fit the evaluated model again on all rows, or pass it on with its training rows."""
    import shutil

    from sluice_components.parameter import read_metadata
    from sluice_components.refit.stage import refit_plain

    if enabled:
        paths = {"clean": clean.path, "train": train.path, "model": model.path, "rows": rows.path}
        paths["evaluation"] = evaluation.path
        model.metadata.update(refit_plain(paths, split, plan, read_metadata(evaluated)))
    else:
        shutil.copyfile(evaluated.path, model.path)
        shutil.copyfile(train.path, rows.path)
        model.metadata.update(read_metadata(evaluated))


@dsl.component(base_image=IMAGE, install_kfp_package=False)  # type: ignore[untyped-decorator]
def deploy_if_requested(
    deploy: bool,
    registered: Input[Artifact],
    package: Input[Model],
    name: str,
    alias: str,
    summary: Output[Markdown],
) -> str:
    """Start a rollout of the registered version if requested, and return the version's URI."""
    from sluice.services.kubeflow_ui.steps import finish_training

    target = {"deploy": deploy, "name": name, "alias": alias}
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
