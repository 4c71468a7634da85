"""Runs a batch in a cluster, as a Pod, a Kubeflow run or a schedule, or compiles it."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from sluice_components.cluster import OPTIONS
from sluice_components.predict.job import BatchJob
from sluice_components.predict.target import check_target
from sluice_kube.client import KubernetesClient
from sluice_kube.login import login
from sluice_pipelines.manifest import format_pipeline
from sluice_pipelines.pod.run import PodRun
from sluice_pipelines.predict import locate_in_cluster, name_pipeline, prediction_pipeline
from sluice_pipelines.predict_runner import predict_in_pod
from sluice_pipelines.settings import FILE
from sluice_pipelines.train import ClusterTarget

from sluice.services.defaults import PROJECT_FILE
from sluice.services.installation import choice
from sluice.services.installation.target import Target
from sluice.services.messages.notices import show_steps
from sluice.services.predict.outcome import BatchOutcome
from sluice.services.predict.settings import BatchSettings
from sluice.services.training.installation import add_installed_settings
from sluice.services.training.remote import (
    PipelineOptions,
    delete_schedules,
    parse_times,
    schedule_runs,
    start_run,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoteBatch:
    """A batch, and the settings of the cluster in which it runs."""

    batch: BatchSettings
    settings: Path | None
    """The cluster.yaml. If None, the one in the working directory is used, if it exists."""
    host: str
    image: str
    target: Target
    """The installation in which the batch runs. A local one leaves the choice to cluster.yaml."""

    def run_pod(self) -> BatchOutcome:
        """Run the batch in a Pod, without Kubeflow."""
        model = self.batch.model
        with self._open_options(kubeflow=False) as options:
            cluster = options.load_cluster()
            job = self._build_job(cluster)
            run = PodRun(
                cluster=cluster,
                api=KubernetesClient(login(model.place.kubeconfig, model.place.context), OPTIONS),
                workspace=model.workspace,
                claim=cluster.settings.outputs_claim,
            )
            with show_steps() as on_progress:
                return BatchOutcome.from_report(predict_in_pod(job, run, on_progress))

    def start(self, *, wait: bool) -> tuple[str, dict[str, Any]]:
        """Start a Kubeflow run, and return the title of the batch's target and the run."""
        with self._open_options(kubeflow=True) as options:
            cluster = options.load_cluster()
            job, name, text = self._compile(cluster)
            run = start_run(cluster.settings, name, text, {}, wait=wait, target=self.target)
        return job.target_title, run

    def schedule(self, cron: str) -> tuple[str, dict[str, Any]]:
        """Schedule the batch in Kubeflow, and return the name of its pipeline and the schedule."""
        with self._open_options(kubeflow=True) as options:
            cluster = options.load_cluster()
            _, name, text = self._compile(cluster)
            return name, schedule_runs(cluster.settings, name, text, parse_times(cron))

    def unschedule(self) -> bool:
        """Remove the schedule of the batch, and return whether it had one."""
        with self._open_options(kubeflow=True) as options:
            cluster = options.load_cluster()
            return any(delete_schedules(cluster.settings, name_pipeline(self._build_job(cluster))))

    def write_pipeline(self, file: Path) -> str:
        """Write the batch as a Kubeflow pipeline, and return the name of the pipeline."""
        _, name, text = self._compile(self._build_options().load_cluster())
        file.write_text(text, encoding="utf-8")
        return name

    def _build_options(self) -> PipelineOptions:
        return PipelineOptions(
            file=PROJECT_FILE, settings=self.settings, host=self.host, image=self.image
        )

    @contextmanager
    def _open_options(self, *, kubeflow: bool) -> Iterator[PipelineOptions]:
        options = self._build_options()
        with choice.choose_installation(self.target).open_services(required=False) as services:
            if services is not None and services.addresses:
                options = add_installed_settings(options, services, kubeflow=kubeflow)
            yield options

    def _build_job(self, cluster: ClusterTarget) -> BatchJob:
        job = locate_in_cluster(self.batch.build_job(), cluster.settings)
        check_target(job)
        return job

    def _compile(self, cluster: ClusterTarget) -> tuple[BatchJob, str, str]:
        job = self._build_job(cluster)
        return job, name_pipeline(job), format_pipeline(prediction_pipeline(job, cluster.settings))


def choose_installation(place: Target, settings: Path | None, host: str) -> Target:
    """Return where a batch runs. With a cluster.yaml or a host, -n only finds the model."""
    return Target() if settings or host or Path(FILE).exists() else place
