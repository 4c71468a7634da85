"""Compiles and schedules a project's training pipeline, with the installation's settings."""

from collections.abc import Iterator
from contextlib import contextmanager

import yaml
from sluice_pipelines.manifest import compile_pipeline, manifest_objects
from sluice_pipelines.pod.run import require_remote_sources

from sluice.services.installation.choice import choose_installation
from sluice.services.messages.notices import inform
from sluice.services.training import remote
from sluice.services.training.installation import add_installed_settings
from sluice.services.training.remote import PipelineOptions, Plain, name_pipeline


def compile_for_cluster(given: PipelineOptions, *, objects: bool) -> str:
    """Compile a project's pipeline to IR YAML, or to objects for Kubeflow's Kubernetes mode."""
    with _resolve(given, kubeflow=False) as options:
        project, cluster = options.load_project(), options.load_cluster()
    if not cluster.settings.base and any(one.is_local for one in project.sources):
        inform("the project has local sources, so every run must set the parameter `base`")
    if objects:
        return str(yaml.safe_dump_all(manifest_objects(project, cluster), sort_keys=False))
    return compile_pipeline(project, cluster)


def replace_schedule(given: PipelineOptions, cron: str) -> Plain:
    """Schedule recurring training, replacing the previous schedule."""
    with _resolve(given) as options:
        times = remote.parse_times(cron)
        project, cluster = options.load_project(), options.load_cluster()
        require_remote_sources(project, cluster.settings.base)
        text = compile_pipeline(project, cluster)
        return remote.schedule_runs(cluster.settings, name_pipeline(project), text, times)


def list_schedules(given: PipelineOptions, name: str = "") -> list[Plain]:
    """Return the schedules of the project, or of the batch called `name`."""
    with _resolve(given) as options:
        settings = options.load_cluster().settings
        return remote.find_schedules(settings, name or name_pipeline(options.load_project()))


def unschedule(given: PipelineOptions, name: str = "") -> tuple[int, int]:
    """Delete the schedules of the project or of a batch. See `delete_schedules` for the result."""
    with _resolve(given) as options:
        settings = options.load_cluster().settings
        return remote.delete_schedules(settings, name or name_pipeline(options.load_project()))


@contextmanager
def _resolve(options: PipelineOptions, *, kubeflow: bool = True) -> Iterator[PipelineOptions]:
    """Yield the options, completed from the installation if they name one."""
    with choose_installation(options.target).open_services() as services:
        yield add_installed_settings(options, services, kubeflow=kubeflow) if services else options
