"""Run a batch prediction pipeline without Kubeflow's backend, locally or in a Pod."""

from pathlib import Path
from typing import TYPE_CHECKING

from sluice_components.predict.job import LEDGER_TOKEN, BatchJob, BatchReport, Locations
from sluice_components.workspace import lock_workspace, make_workspace

from sluice_pipelines.child_processes import stop_children_on_interrupt
from sluice_pipelines.graph import RETURNED
from sluice_pipelines.local_steps import LocalSteps
from sluice_pipelines.module_runner import ModuleRunner
from sluice_pipelines.orchestrator import FinishedRun, run_graph
from sluice_pipelines.predict import prediction_graph
from sluice_pipelines.progress import OnProgress
from sluice_pipelines.workspace import Workspace

if TYPE_CHECKING:
    from sluice_pipelines.pod.run import PodRun


def predict_locally(
    job: BatchJob, locations: Locations, workspace: Path, on_progress: OnProgress = lambda _: None
) -> BatchReport:
    """Run a batch job on this machine.

    Raises:
        PipelineFailedError: The step failed.
        ProjectError: Another run is in progress in the workspace.
    """
    place = Workspace(root=workspace.absolute())
    make_workspace(place.root)
    secrets = {LEDGER_TOKEN: locations.ledger_token} if locations.ledger_token else {}
    steps = LocalSteps(ModuleRunner(None, {}), secrets)  # one step gains nothing from a fork server
    with lock_workspace(place.root), stop_children_on_interrupt():
        run = run_graph(prediction_graph(job), locations.model_dump(), steps, place, on_progress)
    return _read_report(run)


def predict_in_pod(
    job: BatchJob, run: "PodRun", on_progress: OnProgress = lambda _: None
) -> BatchReport:
    """Run a batch job in a Pod.

    Raises:
        PipelineFailedError: The step failed.
        ClusterError: The cluster rejects the Pod or does not respond.
    """
    from sluice_pipelines.pod.run import run_graph_in_pods  # noqa: PLC0415 - imports kfp

    graph = prediction_graph(job, run.cluster.settings)
    return _read_report(run_graph_in_pods(graph, {}, run, on_progress))


def _read_report(run: FinishedRun) -> BatchReport:
    return BatchReport.model_validate_json(Path(run.outputs[RETURNED].path).read_bytes())
