"""The pipelines `sluice-train` and `sluice-predict`, whose parameters are the fields of a form."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, Final

from kfp import dsl
from sluice_components.ingest.samples import BREAST_CANCER
from sluice_components.register.component import register
from sluice_operator.backend.objects import parse_quantity
from sluice_pipelines.module_runner import PATIENT_THREADS
from sluice_pipelines.settings import ClusterSettings, StepSettings
from sluice_pipelines.to_kubeflow import configure_task

from sluice.services.kubeflow_ui.component import (
    deploy_if_requested,
    predict_rows,
    prepare_data,
    train_and_evaluate,
)

_SOURCE: Final = (
    "The table: `s3://BUCKET/KEY`, an HTTPS URL or a database URL. The samples"
    " `sample://breast-cancer` and `sample://diabetes` are built in."
)
_SOURCE_OPTIONS: Final = "Optional keys of the source, such as `sheet: 2026` or `query: customers`."
_TRAINING_FIELDS: Final = {
    "source": _SOURCE,
    "target": "The column to predict. If empty, it is guessed.",
    "model_name": "The name of the model and its deployment. Defaults to the source's file name.",
    "estimator": (
        "`auto`, `linear`, `random-forest`, `gradient-boosting`, `lightgbm`, `xgboost`, or a class"
        " such as `sklearn.svm.SVC`."
    ),
    "estimator_settings": "Hyperparameters, such as `max_depth: 5, learning_rate: 0.1`.",
    "deploy": (
        "Whether to start a rollout. A new deployment gets the default policy, and an existing one"
        " keeps its own."
    ),
    "source_options": _SOURCE_OPTIONS,
    "project_file": (
        "The address of a sluice.yaml, or its content as JSON. It replaces all fields except"
        " `deploy`."
    ),
}
_PREDICTION_FIELDS: Final = {
    "model": "The name of a deployment, `models:/NAME/VERSION` or `models:/NAME@ALIAS`.",
    "source": _SOURCE,
    "output": (
        "The file to write, such as `s3://BUCKET/predictions.parquet`. If empty, the run stores a"
        " CSV file as the artifact `predictions`."
    ),
    "probabilities": "Whether to add the probability of each class.",
    "source_options": _SOURCE_OPTIONS,
}
_FIRST_BACKOFF: Final = timedelta(seconds=5)
"""Argo waits for the backoff before it decides not to retry, which delays the end of a bad run."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FormPipeline:
    """A pipeline with the texts for its page in the UI."""

    pipeline: Any
    summary: str
    fields: Mapping[str, str]

    @property
    def description(self) -> str:
        """The fields as Markdown. Kubeflow's form shows only their names and types."""
        return "\n".join(f"- **{name}**: {text}" for name, text in self.fields.items())


@dataclass(frozen=True, slots=True, kw_only=True)
class Site:
    """Where the steps run."""

    settings: ClusterSettings
    variables: Sequence[str] = ()
    """The keys of the Secret that a source can reference."""

    def configure(self, step: str, task: Any, limits: StepSettings | None = None) -> Any:
        """Give a task the credentials of a step, and by default its limits. Return the outputs."""
        task.set_caching_options(enable_caching=False).set_env_variable(*PATIENT_THREADS)
        return configure_task(task, step, self.settings, self.variables, limits).outputs

    def combine(self, *steps: str, **changes: timedelta) -> StepSettings:
        """Return the limits for running steps in one Pod, with the retries of the first."""
        every = [self.settings.step(step) for step in steps]
        largest = {
            name: max((getattr(one, name) for one in every), key=parse_quantity)
            for name in ("cpu", "cpu_limit", "memory", "memory_limit")
        }
        timeout = sum((one.timeout for one in every), timedelta())
        return every[0].model_copy(update={**largest, "timeout": timeout, **changes})


def build_training_pipeline(site: Site) -> FormPipeline:
    """Return the pipeline that infers a project from a table, and trains and deploys its model."""

    def sluice_train(
        source: str = BREAST_CANCER,
        target: str = "",
        model_name: str = "",
        estimator: str = "auto",
        estimator_settings: str = "",
        deploy: bool = False,
        source_options: str = "",
        project_file: str = "",
    ) -> None:
        prepared = prepare_data(
            source=source,
            source_options=source_options,
            target=target,
            model_name=model_name,
            estimator=estimator,
            estimator_settings=estimator_settings,
            project_file=project_file,
        )
        limits = site.combine("ingest", "validate", "split", backoff=_FIRST_BACKOFF)
        data = site.configure("ingest", prepared, limits)["data"]
        training = train_and_evaluate(data=data, tracking_uri=site.settings.tracking_uri)
        limits = site.combine("train", "evaluate", "refit", "package")
        trained = site.configure("evaluate", training, limits)
        # Only this task gets the signing key, and retrying `deploy` must not register again.
        registration = register(
            package=trained["package"],
            report=trained["report"],
            tracking_uri=site.settings.tracking_uri,
            artifacts=site.settings.artifacts,
            name=trained["registered_name"],
            alias=trained["alias"],
        )
        deployment = deploy_if_requested(
            deploy=deploy,
            registered=site.configure("register", registration)["registered"],
            package=trained["package"],
        )
        site.configure("deploy", deployment)

    summary = "Trains a model on a table, evaluates and registers it, and optionally deploys it."
    return _describe(sluice_train, summary, _TRAINING_FIELDS)


def build_prediction_pipeline(site: Site) -> FormPipeline:
    """Return the pipeline that predicts each row of a table."""

    def sluice_predict(
        model: str = "models:/breast-cancer@challenger",
        source: str = BREAST_CANCER,
        output: str = "",
        probabilities: bool = False,
        source_options: str = "",
    ) -> None:
        task = predict_rows(
            model=model,
            source=source,
            source_options=source_options,
            output=output,
            probabilities=probabilities,
            tracking_uri=site.settings.tracking_uri,
        )
        site.configure("predict", task)

    summary = "Predicts each row of a table with a registered or deployed model."
    return _describe(sluice_predict, summary, _PREDICTION_FIELDS)


def _describe(function: Any, summary: str, fields: Mapping[str, str]) -> FormPipeline:
    pipeline = dsl.pipeline(function, description=summary)
    for name, parameter in pipeline.pipeline_spec.root.input_definitions.parameters.items():
        parameter.description = fields[name]
        if parameter.default_value.HasField("bool_value"):
            # The form shows a list of choices instead of a text field.
            parameter.literals.add(bool_value=False)
            parameter.literals.add(bool_value=True)
    return FormPipeline(pipeline=pipeline, summary=summary, fields=fields)
