"""Retrains in a Kubeflow run, which the worker starts and awaits with its Job's identity."""

import logging
import time
from contextlib import suppress
from typing import Final

from sluice_components.project.config import Project
from sluice_components.retry import retry
from sluice_pipelines.errors import KubeflowError, KubeflowNotFoundError, KubeflowUnavailableError
from sluice_pipelines.kubeflow.client import Kubeflow
from sluice_pipelines.kubeflow.run_status import PollSettings, wait_for_run
from sluice_pipelines.manifest import compile_pipeline
from sluice_pipelines.pod.run import require_remote_sources
from sluice_pipelines.progress import OnProgress
from sluice_pipelines.settings import ClusterSettings
from sluice_pipelines.train import ClusterTarget

from sluice_monitor.retraining.launcher import TRAINER, Request

TERMINATION_SECONDS: Final = 300
log = logging.getLogger(__name__)


def train_in_kubeflow(
    project: Project, settings: ClusterSettings, request: Request, on_progress: OnProgress
) -> None:
    """Run the pipeline to completion. Stopping the worker terminates the run.

    Raises:
        KubeflowError: The run failed, or Kubeflow rejected it or stayed unavailable.
    """
    require_remote_sources(project, settings.base)
    kubeflow = Kubeflow(settings.host, namespace=settings.namespace, pages=settings.pages)
    run = retry(lambda: _start_once(kubeflow, project, settings, request), KubeflowUnavailableError)
    try:
        log.warning("Kubeflow run: %s", kubeflow.find_run_url(run))
        wait_for_run(kubeflow, run, on_progress, PollSettings(notify=log.warning))
    except BaseException:
        with suppress(KubeflowError):  # on failure, the next worker stops the run
            kubeflow.terminate(run)
        raise


def _start_once(
    kubeflow: Kubeflow, project: Project, settings: ClusterSettings, request: Request
) -> str:
    """Find or start the request's run. Runs left by killed workers are terminated first."""
    pipeline, prefix = f"train-{project.name}", f"{request.deployment}/"
    name = prefix + request.name
    ours = [run for run in kubeflow.list_runs(pipeline) if run.name.startswith(prefix)]
    for run in ours:
        if run.name == name:
            return run.id
    for left in (run for run in ours if not run.has_ended):
        with suppress(KubeflowNotFoundError):
            _end_leftover(kubeflow, left.id)
    # omit the `deploy` step, which would replace the deployment's alias with a version
    text = compile_pipeline(project, ClusterTarget(settings=settings))
    uploaded = kubeflow.upload(pipeline, text)
    return kubeflow.start(
        uploaded,
        {"trainer": TRAINER},
        experiment=pipeline,
        account=settings.service_account,
        name=name,
    )


def _end_leftover(kubeflow: Kubeflow, run: str) -> None:
    """Terminate a run. It stays CANCELING forever if its Workflow is gone or unreachable."""
    kubeflow.terminate(run)
    deadline = time.monotonic() + TERMINATION_SECONDS
    while not kubeflow.get_run_status(run).has_ended:
        if time.monotonic() >= deadline:
            raise KubeflowError(
                "an earlier run is still active and could not be terminated; delete it in"
                f" Kubeflow: {kubeflow.find_run_url(run)}",
                code="RunNotTerminated",
            )
        time.sleep(PollSettings().poll_seconds)
