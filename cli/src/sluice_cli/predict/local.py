"""Runs a batch prediction locally."""

import os
from collections.abc import Iterator
from contextlib import contextmanager

from rich.progress import BarColumn, Progress, TimeElapsedColumn
from sluice.services.model_registry import tracking_uri
from sluice.services.rollouts import open_rollouts
from sluice_components.predict.job import LEDGER_URL, BatchJob, BatchReport, Locations
from sluice_components.predict.model import choose_stable
from sluice_components.predict.progress import OnRows, ProgressLog, format_progress
from sluice_components.predict.stage import predict
from sluice_components.registry_address import find_default_uri
from sluice_core.api.monitor import Monitor
from sluice_ledger.errors import LedgerError
from sluice_ledger.url import find_sqlite_file
from sluice_operator.laptop.home import Home

from sluice_cli.output import err_console
from sluice_cli.predict.options import PredictOptions
from sluice_cli.predict.result import print_result


def predict_here(options: PredictOptions) -> int:
    """Run the batch, print its result, and return the exit code."""
    job, monitor = options.build_job(), Monitor()
    if job.model.deployment:
        deployment = open_rollouts(options.place).find(job.model.deployment)
        job = job.model_copy(update={"model": choose_stable(deployment)})
        monitor = Monitor.model_validate(deployment["spec"].get("monitor") or {})
    with _open_locations(options, job) as locations:
        if options.pipeline:
            report = _run_pipeline(job, locations, options)
        else:
            with _show_rows() as on_rows:
                report = predict(job, locations, on_rows)
    return print_result(report, options, monitor)


@contextmanager
def _open_locations(options: PredictOptions, job: BatchJob) -> Iterator[Locations]:
    named = Locations(
        base=options.base, tracking_uri=_find_registry(options), ledger=_find_ledger(options)
    )
    if not options.place.is_cluster:
        yield named
        return
    from sluice.services.predict.cluster import complete_locations  # noqa: PLC0415 - slow to import

    with complete_locations(named, job, options.place) as locations:
        yield locations


def _find_registry(options: PredictOptions) -> str:
    """Return the registry URI. A cluster deployment does not default to the local workspace."""
    named = find_default_uri()
    if options.registry or options.place.is_cluster:
        return options.registry or named
    has_own = (options.workspace / "mlflow.db").exists()
    return tracking_uri(options.workspace) if has_own or not named else named


def _find_ledger(options: PredictOptions) -> str:
    if options.ledger:
        file = find_sqlite_file(options.ledger)
        if file and not file.exists():
            raise LedgerError(
                f"there is no ledger at {file.resolve()}; check the path in --ledger",
                code="LedgerNotFound",
            )
        return options.ledger
    if options.place.is_cluster:
        return os.environ.get(LEDGER_URL, "")
    return Home(root=options.place.home).ledger_url


def _run_pipeline(job: BatchJob, locations: Locations, options: PredictOptions) -> BatchReport:
    from sluice_pipelines.predict_runner import predict_locally  # noqa: PLC0415 - slow to import
    from sluice_pipelines.progress import show_progress  # noqa: PLC0415

    with show_progress(err_console) as on_progress:
        return predict_locally(job, locations, options.workspace, on_progress)


@contextmanager
def _show_rows() -> Iterator[OnRows]:
    if not err_console.is_terminal:
        yield ProgressLog(err_console.print).show
        return
    columns = (BarColumn(), TimeElapsedColumn(), "{task.description}")
    with Progress(*columns, console=err_console, transient=True) as bar:
        task = bar.add_task("opening model and source", total=None)
        yield lambda verb, rows, total: bar.update(
            task, description=format_progress(verb, rows, total), completed=rows, total=total
        )
