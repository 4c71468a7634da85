"""`sluice train -n`: uploads the local sources, and trains with the installation's settings."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import yaml
from sluice_base.text import Text, format_size
from sluice_components.errors import ProjectError
from sluice_components.ingest.source_file import join_address
from sluice_components.project.config import Project
from sluice_components.registry import DIGEST_TAG, KUBEFLOW_POD_TAG
from sluice_components.registry import connect as connect_registry
from sluice_core.yaml_loader import load_yaml
from sluice_kube.errors import ClusterError
from sluice_kube.resources import JOB
from sluice_pipelines.git import find_commit
from sluice_pipelines.settings import FILE

from sluice.services.installation.choice import choose_installation
from sluice.services.installation.cluster.sources import (
    LocalSources,
    find_local_sources,
    find_named_files,
    upload_unchanged,
)
from sluice.services.installation.cluster_services import ClusterServices, connect
from sluice.services.installation.component import PORTS, Component
from sluice.services.installation.target import Target
from sluice.services.messages.notices import inform, show_steps
from sluice.services.training.job import TrainingJob, start_job
from sluice.services.training.remote import (
    PipelineOptions,
    RemoteMode,
    find_workflow,
    resume_run,
    train_in_kubeflow,
    train_in_pods,
    upload_sources,
)

Plain = dict[str, Any]
SETTINGS: Final = "sluice-training"
"""The ConfigMap with the installation's defaults for cluster.yaml, and the upload location."""
KUBEFLOW_PAGES: Final = f"http://127.0.0.1:{PORTS[Component.KUBEFLOW]}"
"""Where `sluice open kubeflow` serves the UI, if that port is free."""


def train_in_installation(options: PipelineOptions, mode: RemoteMode) -> Plain:
    """Train in the installation that the options name, and return a JSON-compatible result."""
    with connect(options.target) as installation:
        return ClusterTraining(installation=installation, mode=mode).run(options)


def upload_project(options: PipelineOptions) -> list[str]:
    """Upload a project's local sources to the object store, and return their URIs."""
    with choose_installation(options.target).open_services() as installation:
        if installation is None:
            return upload_sources(options)
        options = add_installed_settings(options, installation)
        if options.load_cluster().settings.base:
            installation.open_store()
            return upload_sources(options)
        sources = find_local_sources(options.load_project(), options.file.parent)
        base = upload_local_sources(sources, installation)
        return [join_address(base, path) for path in sources.files]


def upload_files(target: Target, paths: Sequence[Path]) -> list[str]:
    """Upload files to one folder of the installation's object store, and return their URIs."""
    sources = find_named_files(paths)
    with connect(target) as installation:
        base = upload_local_sources(sources, installation)
    return [join_address(base, path) for path in sources.files]


def add_installed_settings(
    options: PipelineOptions, installation: ClusterServices, *, kubeflow: bool = False
) -> PipelineOptions:
    """Return the options with the installation's defaults, and optionally Kubeflow's address."""
    try:
        defaults = load_yaml(installation.read_config_map(SETTINGS).get(FILE, "")) or {}
    except yaml.YAMLError as error:
        problem = f"ConfigMap {SETTINGS}: invalid YAML: {' '.join(str(error).split())}"
        raise ProjectError(problem, code="InvalidYaml") from error
    target = replace(options.target, namespace=installation.namespace)
    options = replace(options, target=target, defaults=defaults)
    if not kubeflow or options.host:
        return options
    # a local address in cluster.yaml stands for a port that the user had to forward by hand
    host = options.load_cluster().settings.host
    is_forwarded = urlsplit(host).hostname in {"127.0.0.1", "localhost"}
    if host and not (is_forwarded and installation.has_kubeflow):
        return options
    if not installation.has_kubeflow:
        raise ClusterError(
            f"Kubeflow Pipelines is not installed in {installation.place}",
            hint="set the Helm value kfp.enabled, or set `host` in cluster.yaml",
            code="ComponentNotInstalled",
        )
    host = installation.open_service("ml-pipeline", 8888)
    return replace(options, host=host, defaults={"pages": KUBEFLOW_PAGES} | defaults)


def upload_local_sources(sources: LocalSources, installation: ClusterServices) -> str:
    """Upload the files that the store does not have yet, and return their folder."""
    root = installation.read_config_map(SETTINGS).get("uploads")
    if not root:
        raise ProjectError(
            f"the installation in {installation.place} has no location for uploads",
            hint=Text(
                "upgrade its chart, or set `base: s3://bucket/folder` in cluster.yaml and run"
                " {sluice pipeline upload}"
            ),
            code="LocalPathInCluster",
        )
    installation.open_store()
    base = sources.locate(root)
    for file, uri in sources.find_missing(base):
        inform(f"uploading {file.name} ({format_size(file.size)}) to {uri}")
        upload_unchanged(file, uri)
    return base


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterTraining:
    """Training in one installation."""

    installation: ClusterServices
    mode: RemoteMode

    def run(self, options: PipelineOptions) -> Plain:
        """Train a project or follow an existing run, and return a JSON-compatible result."""
        installation, mode = self.installation, self.mode
        if mode.run and installation.api.get(JOB, installation.namespace, mode.run):
            return self._follow_job(mode.run, options)
        is_kubeflow = self._uses_kubeflow(options)
        options = add_installed_settings(options, installation, kubeflow=is_kubeflow)
        if mode.run:
            return self._add_model(resume_run(options, mode.run, wait=mode.wait), options)
        project = options.load_project()
        self._require_registry(options)
        options = self._provide_sources(project, options)
        with suppress(ClusterError):
            options = replace(options, trainer=installation.api.whoami())
        if mode.pods:
            return train_in_pods(options, mode.workspace, installation.api)
        if is_kubeflow:
            return self._train_in_kubeflow(options)
        commit, cluster = find_commit(options.file.parent), options.load_cluster()
        name = start_job(
            installation.api, project, cluster, commit, mode.key, trainer=options.trainer
        )
        return self._follow_job(name, options)

    def _uses_kubeflow(self, options: PipelineOptions) -> bool:
        if self.mode.job or self.mode.pods:
            return False
        is_named = self.mode.kubeflow or self.mode.run or options.load_cluster().settings.host
        return bool(is_named) or self.installation.has_kubeflow

    def _require_registry(self, options: PipelineOptions) -> None:
        """Fail before training if the registry is down. The user needs no access to it."""
        url = self.installation.addresses.get("MLFLOW_TRACKING_URI")
        if not url or options.load_cluster().settings.tracking_uri:
            return
        try:
            self.installation.open_url(url)
        except ClusterError as error:
            if error.code == "NoReadyPod":
                raise

    def _provide_sources(self, project: Project, options: PipelineOptions) -> PipelineOptions:
        """Upload local sources. A `base` that the user chose is never overwritten."""
        if base := options.load_cluster().settings.base:
            if any(source.is_local for source in project.sources):
                command = options.target.name_command("pipeline", "upload")
                inform(
                    f"reading the sources from {base}, the `base` in {FILE}; to train on local"
                    " files, remove `base` or run " + command
                )
            return options
        sources = find_local_sources(project, options.file.parent)
        if not sources.files:
            return options
        base = upload_local_sources(sources, self.installation)
        return replace(options, defaults={**options.defaults, "base": base})

    def _train_in_kubeflow(self, options: PipelineOptions) -> Plain:
        if options.load_cluster().settings.pages == KUBEFLOW_PAGES:
            inform(Text("to see the run, use {}", options.target.name_command("open", "kubeflow")))
        result = train_in_kubeflow(options, wait=self.mode.wait, key=self.mode.key)
        return self._add_model(result, options)

    def _add_model(self, result: Plain, options: PipelineOptions) -> Plain:
        """Add the version that a run registered. Kubeflow's API does not report outputs."""
        settings, run = options.load_cluster().settings, result["run"]
        if not self.mode.wait or settings.tracking_uri:
            return result
        of_run = f"tags.`{KUBEFLOW_POD_TAG}` LIKE '{find_workflow(settings, run)}-%'"
        for version in connect_registry(self.installation.open_registry()).search_model_versions(
            of_run, order_by=["last_updated_timestamp DESC"], max_results=1
        ):
            model, digest = f"models:/{version.name}/{version.version}", version.tags[DIGEST_TAG]
            inform(f"{model}  {digest[:19]}")
            return result | {"model": model, "digest": digest}
        inform(f"no model version in this installation's registry refers to run {run}")
        return result

    def _follow_job(self, name: str, options: PipelineOptions) -> Plain:
        namespace = self.installation.namespace
        job = TrainingJob(api=self.installation.api, namespace=namespace, name=name)
        inform(f"Job {namespace}/{name}")
        if not self.mode.wait:
            return {"job": name}
        try:
            with show_steps() as on_progress:
                report = job.follow(on_progress)
        except (KeyboardInterrupt, ClusterError):
            command = options.target.format_command("train", "--run", name)
            inform(f"the Job continues; to follow it again, run `{command}`")
            raise
        inform(report["text"].rstrip())
        return {"job": name, **report["result"]}
