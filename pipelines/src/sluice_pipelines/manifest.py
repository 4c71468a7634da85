"""The pipeline as files for a cluster: IR YAML to upload, or objects for `kubectl apply`."""

import hashlib
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import yaml
from kfp import compiler
from kfp.compiler.compiler_utils import KubernetesManifestOptions
from sluice_components.project.config import Project

from sluice_pipelines.train import ClusterTarget, training_pipeline

_DIGITS: Final = 12


def compile_pipeline(project: Project, cluster: ClusterTarget | None = None) -> str:
    """Return the IR YAML: one document for the tasks and one for the Kubernetes settings."""
    return format_pipeline(training_pipeline(project, cluster=cluster or ClusterTarget()))


def format_pipeline(pipeline: Any) -> str:
    """Compile any pipeline to IR YAML."""
    with TemporaryDirectory() as folder:
        path = Path(folder) / "pipeline.yaml"
        compiler.Compiler().compile(pipeline, str(path))
        return path.read_text(encoding="utf-8")


def digest_version(text: str) -> str:
    """Return the digest of a pipeline's text, which names its version."""
    return hashlib.sha256(text.encode()).hexdigest()[:_DIGITS]


def manifest_objects(project: Project, cluster: ClusterTarget | None = None) -> tuple[Any, ...]:
    """Return a Pipeline and a PipelineVersion for Kubeflow's Kubernetes pipeline store."""
    cluster = cluster or ClusterTarget()
    pipeline = training_pipeline(project, cluster=cluster)
    name = f"train-{project.name}"
    options = KubernetesManifestOptions(
        pipeline_name=name,
        pipeline_display_name=name,
        pipeline_version_name=f"{name}-{digest_version(compile_pipeline(project, cluster))}",
        namespace=cluster.settings.namespace,
        include_pipeline_manifest=True,
    )
    with TemporaryDirectory() as folder:
        path = Path(folder) / "objects.yaml"
        compiler.Compiler().compile(
            pipeline,
            str(path),
            kubernetes_manifest_format=True,
            kubernetes_manifest_options=options,
        )
        return tuple(yaml.safe_load_all(path.read_text(encoding="utf-8")))
