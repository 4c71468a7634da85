"""Runs a batch in a cluster, as a Pod, a Kubeflow run or a schedule, or compiles it."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from rich.markup import escape
from sluice.services.cluster.presence import connect_if_installed
from sluice.services.target import Target, format_hint
from sluice.services.training.installation import add_installed_settings
from sluice.services.training.remote import PipelineOptions, parse_times, schedule_runs, start_run
from sluice_components.cluster import OPTIONS
from sluice_components.predict.job import BatchJob
from sluice_components.predict.target import check_target
from sluice_kube.client import KubernetesClient
from sluice_kube.login import login
from sluice_pipelines.manifest import format_pipeline
from sluice_pipelines.pod.run import PodRun
from sluice_pipelines.predict import locate_in_cluster, name_pipeline, prediction_pipeline
from sluice_pipelines.predict_runner import predict_in_pod
from sluice_pipelines.progress import show_progress
from sluice_pipelines.settings import FILE
from sluice_pipelines.train import ClusterTarget

from sluice_cli.commands.pipeline import format_schedule
from sluice_cli.output import err_console, print_json, print_line
from sluice_cli.predict.options import PredictOptions
from sluice_cli.predict.result import print_result


def predict_remote(options: PredictOptions) -> int:
    """Run, schedule or compile the batch, print the result, and return the exit code."""
    with _open_cluster(options) as cluster:
        return _submit(cluster, options)


@contextmanager
def _open_cluster(options: PredictOptions) -> Iterator[ClusterTarget]:
    """Yield the settings of the run. Without a cluster.yaml, -n also selects where it runs."""
    pipeline = PipelineOptions(
        file=Path("sluice.yaml"), settings=options.settings, host=options.host, image=options.image
    )
    if _has_settings(options) or options.compile_to or not options.place.is_cluster:
        yield pipeline.load_cluster()
        return
    with connect_if_installed(options.place) as installation:
        if installation is None or not installation.addresses:
            yield pipeline.load_cluster()
        else:
            yield add_installed_settings(
                pipeline, installation, kubeflow=not options.pods
            ).load_cluster()


def _has_settings(options: PredictOptions) -> bool:
    return bool(options.settings or options.host or Path(FILE).exists())


def _submit(cluster: ClusterTarget, options: PredictOptions) -> int:
    job = locate_in_cluster(options.build_job(), cluster.settings)
    check_target(job)
    if options.pods:
        return _run_pod(job, cluster, options)
    name, text = name_pipeline(job), format_pipeline(prediction_pipeline(job, cluster.settings))
    target = Target() if _has_settings(options) else options.place
    if options.compile_to:
        options.compile_to.write_text(text, encoding="utf-8")
        result, line = (
            {"name": name, "file": str(options.compile_to)},
            f"wrote {options.compile_to}",
        )
    elif options.schedule:
        result = schedule_runs(cluster.settings, name, text, parse_times(options.schedule))
        remove = format_hint(target, "pipeline", "unschedule", "--name", name)
        line = f"{format_schedule(result)}; to remove it, run {remove}"
    else:
        result = start_run(
            cluster.settings, name, text, {}, wait=not options.no_wait, target=target
        )
        line = f"{job.target_title}: run {result['run']}, {result['state']}"
    if options.as_json:
        print_json(result)
    else:
        print_line(escape(line))
    return 0


def _run_pod(job: BatchJob, cluster: ClusterTarget, options: PredictOptions) -> int:
    run = PodRun(
        cluster=cluster,
        api=KubernetesClient(login(options.place.kubeconfig, options.place.context), OPTIONS),
        workspace=options.workspace,
        claim=cluster.settings.outputs_claim,
    )
    with show_progress(err_console) as on_progress:
        report = predict_in_pod(job, run, on_progress)
    return print_result(report, options)
