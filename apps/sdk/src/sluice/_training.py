"""Training and runs."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from sluice._base import ClientBase, PathLike, make_absolute, to_path
from sluice._boundary import public
from sluice._options import to_location
from sluice._pipeline import TrainingPipeline
from sluice._rollout import show_progress
from sluice._run import Run, Verification
from sluice.errors import InvalidInputError
from sluice.services.idempotency import digest_key
from sluice.services.installation.model_version import ModelVersion

if TYPE_CHECKING:
    import pandas as pd


class Training(ClientBase):
    """The methods of `Client` for training and runs."""

    @public
    def train(
        self,
        data: Any,
        *,
        target: str | int | None = None,
        name: str | None = None,
        objective: str | None = None,
        costs: Mapping[str, float] | None = None,
        capacity: float | None = None,
        weight: str | None = None,
        loss: str | Callable[[Any, Any], Any] | None = None,
        threshold: float | str | None = None,
        estimator: Any = None,
        sample_weight: Any = None,
        groups: Any = None,
        params: Mapping[str, Any] | None = None,
        config: Mapping[str, Any] | None = None,
        idempotency_key: str = "",
        progress: bool = False,
    ) -> Run:
        """Train, evaluate and register a model, as `sluice.train` does.

        In a cluster, local data is uploaded, and the pipeline runs in Kubeflow if it is installed
        and otherwise in a Job. An interrupt stops the wait, but not the run in the cluster.

        A call with the `idempotency_key` of an earlier call returns the version of that call, even
        if the data has changed. In a cluster, it waits for that call's run if it is still active.
        """
        from sluice._helper import SHARED, call_once
        from sluice._training_request import (
            describe_estimator,
            locate_data,
            require_mapping,
            to_plain,
        )

        changes, parameters = require_mapping(config, "config"), require_mapping(params, "params")
        given = {"sample_weight": sample_weight, "groups": groups}
        extras, own = {key: one for key, one in given.items() if one is not None}, None
        if extras and isinstance(estimator, str | type | None):
            raise InvalidInputError(
                f"`{min(extras)}` requires an object or a function as `estimator`",
                hint="pass one, such as a Pipeline that also encodes the columns",
                code="ConflictingArguments",
            )
        if not isinstance(loss, str | None):
            from sluice.services.compare.loss_expression import write_expression

            loss = write_expression(loss)
        if estimator is not None:
            if "estimator" in changes:
                raise InvalidInputError(
                    "both `estimator` and `config` specify the estimator",
                    hint="omit one of them",
                    code="ConflictingArguments",
                )
            changes["estimator"] = describe_estimator(estimator)
            if extras or changes["estimator"] is None:
                from sluice.services.training.own_estimator import describe_own

                changes["estimator"], own, data = describe_own(estimator, data, extras)
        if "objective" in changes and (objective or weight or capacity or costs is not None):
            raise InvalidInputError(
                "both `config` and other arguments specify the objective",
                hint="omit one of them",
                code="ConflictingArguments",
            )
        workspace = self._workspace
        request = locate_data(data, target, name, workspace)
        request = replace(request, config={**request.config, **changes}, params=parameters)
        request = replace(
            request,
            objective=to_plain(objective, "objective"),
            costs=None if costs is None else require_mapping(costs, "costs"),
            capacity=to_plain(capacity, "capacity"),
            weight=to_plain(weight, "weight"),
            loss=loss,
            threshold=to_plain(threshold, "threshold"),
            own=own,
        )
        request = replace(request, key=digest_key(idempotency_key), home=self._target.home)
        with show_progress(is_shown=progress):
            run: Run = (
                call_once("train_in_cluster", request, workspace, self._target)
                if self._target.traits.runs_pods
                else SHARED.call("train_here", request, workspace)
            )
        return run

    @public
    def runs(self, name: str | None = None) -> "pd.DataFrame":
        """Return the newest 1,000 training runs, newest first, including rejected ones.

        The columns are `run`, `started`, `name`, `model`, `accepted`, `rejection`, `estimator`, the
        hold-out metrics, and the estimator's parameters as `params.NAME`.

        Args:
            name: The name of a model, to list only its runs.
        """
        from sluice._run_records import list_runs

        return list_runs(self._target, self._workspace, name)

    @public
    def run(self, run: ModelVersion | str | int) -> Run:
        """Return an earlier run.

        Args:
            run: A prefix of the run's ID, or the version that it registered, such as `churn/3`.

        Raises:
            NotFoundError: There is no such run.
        """
        from sluice._run_records import read_run

        return read_run(self._target, self._workspace, self._name_version(run))

    @public
    def verify(
        self, model: ModelVersion | str, *, folder: PathLike | None = None, progress: bool = False
    ) -> Verification:
        """Train a model again from its record on this machine, and compare the result of each step.

        Args:
            model: A version such as `run.model`, or a URI such as `models:/churn/3`.
            folder: The folder that the project's paths are relative to. Defaults to the workspace
                for a model that was trained on a DataFrame, and otherwise to the working directory.
            progress: Whether to print each finished step to standard error.
        """
        from sluice._helper import call_once

        base = to_path(folder)
        with show_progress(is_shown=progress):
            found: Verification = call_once(
                "verify", self._name_version(model), base, self._workspace, self._target
            )
        return found

    @public
    def pipeline(
        self,
        project: PathLike = ".",
        *,
        settings: PathLike | None = None,
        host: str = "",
        image: str = "",
    ) -> TrainingPipeline:
        """Return a project's Kubeflow pipeline, to compile or schedule it. This does not start it.

        Args:
            project: A `sluice.yaml` or its folder, such as the result of `Run.save_project`.
            settings: A cluster.yaml. Defaults to the one next to the project file, if there is one.
                The installation of a cluster client provides the settings that it lacks.
            host: The URL of the Kubeflow Pipelines API.
            image: The step image, with a fixed tag.
        """
        from sluice._training_request import PROJECT_FILE
        from sluice.services.training.remote import PipelineOptions

        path = make_absolute(to_location(project, "project"))
        options = PipelineOptions(
            file=path / PROJECT_FILE if path.is_dir() else path,
            settings=to_path(settings),
            host=host,
            image=image,
            target=self._target,
        )
        options.load_project()  # reports a missing or invalid file now
        return TrainingPipeline(file=options.file, _options=options)

    def _name_version(self, model: ModelVersion | str | int) -> str:
        """Return a version as text. Its number would mean another model in another registry."""
        here = self._workspace if self._target.traits.reads_local_files else None
        if isinstance(model, ModelVersion) and model.workspace != here:
            raise InvalidInputError(
                f"{model} is registered in {model.workspace or 'a cluster'}",
                hint="use a client for it",
                code="OtherRegistry",
            )
        return str(model)


def train(
    data: Any,
    *,
    target: str | int | None = None,
    name: str | None = None,
    objective: str | None = None,
    costs: Mapping[str, float] | None = None,
    capacity: float | None = None,
    weight: str | None = None,
    loss: str | Callable[[Any, Any], Any] | None = None,
    threshold: float | str | None = None,
    estimator: Any = None,
    sample_weight: Any = None,
    groups: Any = None,
    params: Mapping[str, Any] | None = None,
    config: Mapping[str, Any] | None = None,
    workspace: PathLike | None = None,
    progress: bool = False,
) -> Run:
    """Train a model on this machine, evaluate it, and register it if it passes its checks.

    For a table, Sluice infers the project as `sluice init --from` does: the schema, features,
    split, estimator and acceptance rules. Steps whose inputs have not changed are reused.

    Args:
        data: A pandas or Polars DataFrame, an Arrow table, or the path or URL of a table. It can
            also be a project: a `sluice.yaml`, its folder, or its keys as a dict.
        target: The column to predict. A table requires it.
        name: The name of the model. Defaults to that of the project, or of the target column.
        objective: What the model is for: `detect` a rare class, `classify`, `score` or estimate an
            `amount`. By default, Sluice infers it, and `Run.notes` names it.
        costs: The costs of errors, such as `{"false_positive": 1, "false_negative": 20}`. For a
            table, the threshold then minimizes them, and the objective defaults to `detect`.
        capacity: The share of top-scoring rows that you act on, such as 0.01.
        weight: The column by which comparisons weight each row. It requires `objective`.
        loss: Your own loss of one row, as a function of the label and the prediction, or as an
            expression such as `abs(prediction - label) > 0.1 * label`. It decides tuning,
            acceptance and the champion comparison.
        threshold: The probability from which the positive class is predicted, or `"auto"` to choose
            it by cross-validation. For a table with a rare class, `"auto"` is the default.
        estimator: A classifier or regressor such as `RandomForestClassifier(max_depth=8)`, or the
            full name of its class, for which Sluice encodes the columns. A composite object such as
            a `Pipeline` or a search gets the raw columns instead. So does a function that takes the
            training rows, or `X` and `y`, and returns a model. Their source code is saved.
        sample_weight: The column with the weight of each row in the fit, or these weights. The
            estimator then gets the raw columns.
        groups: The column with the groups for a splitter such as `GroupKFold`, or these groups.
            The hold-out then also consists of whole groups, unless it is the latest rows.
        params: Parameters for the estimator, in addition to those that it already has. Without
            `estimator`, Sluice chooses one for the table, and `Run.estimator` names it.
        config: Keys of `sluice.yaml`, such as `acceptance` or `tune`. Each replaces the same key of
            the project, and None removes it.
        workspace: The folder for artifacts and the model registry. Defaults to `build/sluice`.
        progress: Whether to print each finished step to standard error.

    Raises:
        InvalidInputError: An argument, the table or the project is invalid.
        TrainingError: A step failed, or the model was rejected. No version was registered.
    """
    return Training(workspace=workspace).train(
        data,
        target=target,
        name=name,
        objective=objective,
        costs=costs,
        capacity=capacity,
        weight=weight,
        loss=loss,
        threshold=threshold,
        estimator=estimator,
        sample_weight=sample_weight,
        groups=groups,
        params=params,
        config=config,
        progress=progress,
    )
