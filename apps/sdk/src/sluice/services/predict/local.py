"""Runs a batch prediction on this machine."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager

from sluice_base.environment import STORE_LOCK
from sluice_base.text import Text, get_text
from sluice_components.predict.job import BatchJob, Locations, ModelChoice
from sluice_components.predict.model import choose_stable
from sluice_components.predict.progress import OnRows, ProgressLog, format_progress
from sluice_components.predict.stage import predict
from sluice_core.api.monitor import Monitor
from sluice_core.errors import SpecError
from sluice_core.governance.settings import read_serving_spec

from sluice.services.installation.choice import choose_installation
from sluice.services.installation.ledger_url import require_ledger_file
from sluice.services.installation.registry import find_user_registry
from sluice.services.installation.target import Target
from sluice.services.messages.notices import show_steps
from sluice.services.predict.clearance import require_clearance
from sluice.services.predict.outcome import BatchOutcome
from sluice.services.predict.settings import BatchSettings, ModelSettings
from sluice.services.rollouts.status import open_rollouts

__all__ = [
    "OnRows",
    "ProgressLog",
    "format_progress",
    "open_locations",
    "predict_here",
    "predict_in_pipeline",
    "resolve_model",
]


def predict_here(
    settings: BatchSettings, show_rows: Callable[[], AbstractContextManager[OnRows]]
) -> BatchOutcome:
    """Run a batch in this process. `show_rows` opens the display of its progress."""
    with _open_batch(settings) as (job, locations, monitor), show_rows() as on_rows:
        return BatchOutcome.from_report(predict(job, locations, on_rows), monitor)


def predict_in_pipeline(settings: BatchSettings) -> BatchOutcome:
    """Run a batch as a pipeline on this machine."""
    from sluice_pipelines.predict_runner import predict_locally  # noqa: PLC0415 - slow to import

    with _open_batch(settings) as (job, locations, monitor), show_steps() as on_progress:
        report = predict_locally(job, locations, settings.model.workspace, on_progress)
    return BatchOutcome.from_report(report, monitor)


@contextmanager
def _open_batch(settings: BatchSettings) -> Iterator[tuple[BatchJob, Locations, Monitor]]:
    job = settings.build_job()
    choice, monitor = resolve_model(settings.model, is_batch=True)
    job, ledger = (
        job.model_copy(update={"model": choice}),
        _find_ledger(settings.ledger, settings.model.place),
    )
    with open_locations(settings.model, job, base=settings.base, ledger=ledger) as locations:
        yield job, locations, monitor


def resolve_model(
    settings: ModelSettings, *, is_batch: bool = False
) -> tuple[ModelChoice, Monitor]:
    """Return the model and its monitor settings. A deployment stands for its stable revision."""
    choice = settings.choose()
    if not choice.deployment:
        return choice, Monitor()
    try:
        deployment = open_rollouts(settings.place).find(choice.deployment)
    except SpecError as error:
        if error.code != "DeploymentNotFound":
            raise
        raise SpecError(
            get_text(error),
            hint=f"for a registered model, use a URI such as models:/{choice.deployment}/1",
            code="DeploymentNotFound",
            params={"deployment": choice.deployment},
        ) from None
    if is_batch:
        deployment = require_clearance(settings.place, deployment)
    return choose_stable(deployment), Monitor.model_validate(
        read_serving_spec(deployment).get("monitor") or {}
    )


@contextmanager
def open_locations(
    options: ModelSettings, job: BatchJob, *, base: str = "", ledger: str = ""
) -> Iterator[Locations]:
    """Yield the registry, ledger and base folder of a job, with a cluster's where they apply."""
    named = Locations(base=base, tracking_uri=_find_registry(options), ledger=ledger)
    if options.place.traits.reads_local_files:
        yield named
        return
    from sluice.services.predict.cluster import complete_locations  # noqa: PLC0415 - slow to import

    with STORE_LOCK, complete_locations(named, job, options.place) as locations:
        yield locations


def _find_registry(options: ModelSettings) -> str:
    """Return the registry URI. A cluster deployment does not default to the local workspace."""
    if options.registry:
        return options.registry
    installation = choose_installation(options.place)
    own = installation.locate_registry(options.workspace)
    return (
        own if own and installation.has_registry(options.workspace) else find_user_registry() or own
    )


def _find_ledger(named: str, place: Target) -> str:
    if named:
        require_ledger_file(named, Text("{--ledger}"))
        return named
    return choose_installation(place).locate_recording_ledger()
