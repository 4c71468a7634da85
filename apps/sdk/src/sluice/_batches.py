"""Batch prediction."""

import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from datetime import UTC, date
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any

from sluice._base import PathLike, to_path
from sluice._batch_results import ARGUMENTS, BatchResult, RemoteBatch, build_result
from sluice._boundary import public, translate_errors
from sluice._models import ModelReference, Models
from sluice._options import map_flags, to_location, to_names
from sluice._rollout import show_progress
from sluice.errors import InvalidInputError
from sluice.services.backtest.result import BacktestResult
from sluice.services.installation.model_version import ModelVersion
from sluice.services.messages.notices import inform
from sluice.services.tables.source_options import format_source

if TYPE_CHECKING:
    from sluice_components.predict.progress import OnRows

_BACKTEST_ARGUMENTS = ARGUMENTS | map_flags(
    *("model", "label", "time", "group", "since", "training_data", "trained_until"),
    recorded="recorded=True",
    assume_unseen="assume_unseen=True",
)


class Batches(Models):
    """The methods of `Client` for batch prediction."""

    @public
    def predict_batch(
        self,
        model: ModelReference,
        data: Any,
        output: PathLike | None = None,
        *,
        table: str = "",
        query: str = "",
        source_options: Mapping[str, Any] | None = None,
        keep: Sequence[str] | None = None,
        prefix: str = "",
        probabilities: bool = False,
        reasons: bool = False,
        subject_column: str = "",
        record: bool = True,
        base: PathLike = "",
        registry: str = "",
        ledger: str = "",
        engine: str = "",
        progress: bool = False,
    ) -> BatchResult:
        """Predict a table of any size in this process or on Spark, and check it for drift.

        The output has one row per source row, with the prediction or the reason why there is none.
        It is replaced only after all rows are written. A `SluiceWarning` reports rejected rows.

        Args:
            model: A version, a URI, a package folder, or a deployment for its stable model.
            data: An in-memory table, or a file, folder, glob pattern, URL or database.
            output: A .csv, .parquet or .jsonl file, also at s3://, or a database. If None, the
                result has the output as the DataFrame `predictions`.
            table: The table to write, if `output` is a database.
            query: A SELECT statement or a table name, if `data` is a database.
            source_options: Keys of a project's `source`, such as `{"sheet": "2026"}`.
            keep: The columns to copy to the output. Defaults to all.
            prefix: A prefix for the names of the added columns.
            probabilities: Whether to add a column with the probability of each class.
            reasons: Whether to add a column with the contribution of each input.
            subject_column: The column with the person that each row is about, for `Client.erase`.
                Defaults to the `subject` of the model's project.
            record: Whether to record a deployment's batch for its monitor. The output then has the
                column `request_id`, for labels.
            base: The project folder, if the model joins other tables.
            registry: The URI of an MLflow registry to use instead of the client's.
            ledger: The URL of a ledger to use instead of the client's.
            engine: `local`, or the address of a Spark Connect server. The default is `local` for
                an in-memory table, and otherwise the `engine` of the project file in `base`.
            progress: Whether to print the number of rows to standard error every few seconds.

        Raises:
            InvalidInputError: A column is missing, every row is rejected, or the output is invalid.
            NotFoundError: The model, the deployment or the source does not exist.
        """
        from sluice.services.predict.local import predict_here
        from sluice.services.predict.outcome import BatchOutcome
        from sluice.services.predict.settings import BatchSettings
        from sluice.services.tables.frame_file import read_frame, write_temporarily
        from sluice.services.tables.frames import to_frame

        shown: dict[str, str] = {}
        with (
            translate_errors(ARGUMENTS, shown),
            show_progress(is_shown=progress),
            ExitStack() as stack,
        ):
            frame = None if isinstance(data, str | os.PathLike) else to_frame(data)
            if frame is not None:
                data = stack.enter_context(write_temporarily(frame))
                shown[str(data)] = "`data`"
            scratch = Path(stack.enter_context(TemporaryDirectory(prefix="sluice-")), "out.parquet")
            shown[str(scratch)] = "the output"
            settings = BatchSettings(
                model=self._locate_model(model, registry),
                source=format_source(to_location(data, "data"), source_options, query),
                target=to_location(scratch if output is None else output, "output"),
                table=table,
                keep=None if keep is None else to_names(keep),
                prefix=prefix,
                probabilities=probabilities,
                reasons=reasons,
                subject_column=subject_column,
                record=record,
                base=to_location(base, "base") if base else "",
                ledger=ledger,
                engine=engine or ("" if frame is None else "local"),
            )
            outcome = predict_here(settings, _log_rows)
            if frame is not None:
                report = outcome.report.model_copy(update={"source": "a DataFrame"})
                outcome = BatchOutcome(report=report, drift=outcome.drift)
            predictions = read_frame(scratch) if output is None else None
            if predictions is not None and frame is not None:
                levels = [] if keep else [n for n in frame.index.names if n in predictions.columns]
                predictions = predictions.drop(columns=levels).set_axis(frame.index)
            return build_result(outcome, predictions)

    @public
    def backtest(
        self,
        name: str,
        data: Any = None,
        *,
        model: ModelReference | None = None,
        query: str = "",
        source_options: Mapping[str, Any] | None = None,
        label: str = "",
        time: str = "",
        group: str = "",
        since: str | date | None = None,
        recorded: bool = False,
        assume_unseen: bool = False,
        base: PathLike | None = None,
        progress: bool = False,
    ) -> BacktestResult:
        """Judge a candidate against stable on past labels, with the deployment's own gates.

        Each backtest is counted, and makes the next one on the same rows stricter.

        Args:
            name: The name of the deployment.
            data: A labelled DataFrame, file, URL or database. Defaults to the source of the
                backtest step, or else to the recorded inputs or the project's source.
            model: Defaults to the candidate, or else to the newest version.
            query: A SELECT statement or a table name, if `data` is a database.
            source_options: Keys of a project's `source`, such as `sheet`.
            label: The column with the labels. Defaults to the model's target.
            time: The column with each row's time. Defaults to that of the model's project.
            group: The column that is equal for dependent rows, such as a customer or store.
                Defaults to the grouped split, `subject` or `entity` of the model's project.
            since: The day, time or age, such as `30d`, from which rows are used.
            recorded: Whether to use only the inputs that `spec.recording` has stored.
            assume_unseen: Confirms that a model with unknown training rows has not learned from
                these rows.
            base: The folder of the tables that the model's project joins.
            progress: Whether to print the progress to standard error.

        Raises:
            NotFoundError: The model, the deployment or the source does not exist.
        """
        from sluice.services.audit_trail.times import parse_range
        from sluice.services.backtest.command import backtest_here
        from sluice.services.backtest.run import BacktestOptions
        from sluice.services.tables.frame_file import write_temporarily
        from sluice.services.tables.frames import to_frame

        shown: dict[str, str] = {}
        with (
            translate_errors(_BACKTEST_ARGUMENTS, shown),
            show_progress(is_shown=progress),
            ExitStack() as stack,
        ):
            if not isinstance(data, str | os.PathLike | None):
                data = stack.enter_context(write_temporarily(to_frame(data)))
                shown[str(data)] = "`data`"
            options = BacktestOptions(
                table="" if data is None else to_location(data, "data"),
                query=query,
                keys=format_source("", source_options),
                label=label,
                time=time,
                group=group,
                since=parse_range(since, None, UTC)[0],
                recorded=recorded,
                assume_unseen=assume_unseen,
                base=to_location(base, "base") if base else "",
                title="a DataFrame" if shown else "",
            )
            located = None if model is None else self._locate_model(model)
            return backtest_here(
                self._target,
                name,
                options,
                stack.enter_context(_log_rows()),
                model=located.model if located else "",
                model_registry=located.registry if located else "",
                workspace=self._workspace,
            )

    @public
    def remote_batch(
        self,
        model: ModelVersion | str,
        data: str,
        output: str,
        *,
        table: str = "",
        query: str = "",
        source_options: Mapping[str, Any] | None = None,
        keep: Sequence[str] | None = None,
        prefix: str = "",
        probabilities: bool = False,
        reasons: bool = False,
        subject_column: str = "",
        record: bool = True,
        engine: str = "",
        settings: PathLike | None = None,
        host: str = "",
        image: str = "",
    ) -> RemoteBatch:
        """Define a batch to run, schedule or compile for a cluster. This does not start it.

        Args:
            model: A version in the cluster's registry, a URI, or a deployment.
            data: A URL or a database, or a path below the `base` in cluster.yaml.
            output: A URL or a database, or a path below the `base` in cluster.yaml.
            table: The table to write, if `output` is a database.
            query: A SELECT statement or a table name, if `data` is a database.
            source_options: Keys of a project's `source`.
            keep: The columns to copy to the output. Defaults to all.
            prefix: A prefix for the names of the added columns.
            probabilities: Whether to add a column with the probability of each class.
            reasons: Whether to add a column with the contribution of each input.
            subject_column: The column with the person that each row is about, for `Client.erase`.
                Defaults to the `subject` of the model's project.
            record: Whether to record a deployment's batch for its monitor.
            engine: `local` for one Pod, or the address of a Spark Connect server. Defaults to the
                `engine` of the project file in the working directory.
            settings: A cluster.yaml. Defaults to the one in the working directory, if there is one.
                The installation of a cluster client provides the settings that it lacks.
            host: The URL of the Kubeflow Pipelines API.
            image: The step image, with a fixed tag.
        """
        from sluice.services.predict import remote
        from sluice.services.predict.settings import BatchSettings

        if isinstance(model, ModelVersion) and model.workspace:
            raise InvalidInputError(
                f"{model} is in a local workspace, which a cluster cannot read",
                hint="deploy it to the cluster, and pass the name of the deployment",
                code="LocalModelInCluster",
            )
        located = replace(self._locate_model(model), place=self._target)
        batch = BatchSettings(
            model=located,
            source=format_source(to_location(data, "data"), source_options, query),
            target=to_location(output, "output"),
            table=table,
            keep=None if keep is None else to_names(keep),
            prefix=prefix,
            probabilities=probabilities,
            reasons=reasons,
            subject_column=subject_column,
            record=record,
            engine=engine,
        )
        return RemoteBatch(
            model=located.model,
            _batch=remote.RemoteBatch(
                batch=batch, settings=to_path(settings), host=host, image=image, target=self._target
            ),
        )


@contextmanager
def _log_rows() -> Iterator["OnRows"]:
    from sluice_components.predict.progress import ProgressLog

    yield ProgressLog(inform).show
