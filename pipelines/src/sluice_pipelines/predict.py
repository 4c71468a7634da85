"""The batch prediction pipeline. The job is a constant, and locations are parameters."""

import re
from pathlib import PurePosixPath
from typing import Any, Final

from sluice_components.environment import digest_json
from sluice_components.errors import ProjectError
from sluice_components.ingest.source_file import join_address
from sluice_components.parameter import pack
from sluice_components.predict.job import BatchJob
from sluice_components.predict.step import predict

from sluice_pipelines.graph import RETURNED, Graph, Outputs, TaskList, pipeline
from sluice_pipelines.module_runner import PATIENT_THREADS
from sluice_pipelines.settings import ClusterSettings

_NAME_LENGTH: Final = 24
_DIGITS: Final = 8


def name_pipeline(job: BatchJob) -> str:
    """Return one name per target, so that a new model or source replaces its schedule."""
    stem = (job.table or PurePosixPath(job.target).stem)[:_NAME_LENGTH]
    words = re.findall("[a-z0-9]+", stem.lower())
    return "-".join(["predict", *words, digest_json(job.target_title)[-_DIGITS:]])


def prediction_graph(job: BatchJob, settings: ClusterSettings | None = None) -> Graph:
    """Return the pipeline, whose only output is the report.

    Args:
        job: The batch job.
        settings: The cluster settings, or None in local mode.
    """
    defaults, tasks = settings or ClusterSettings(), TaskList()
    # Unset source keys must stay unset, because their values are taken from training.
    constant = pack(job.model_dump(mode="json", exclude_unset=True, exclude_none=True))

    @pipeline(
        tasks,
        name=name_pipeline(job),
        description="Predicts each row of a table",
        activity="prediction",
        secrets=tuple(job.variables),
    )
    def prediction(
        base: str = defaults.base, tracking_uri: str = defaults.tracking_uri, ledger: str = ""
    ) -> Outputs:
        arguments = {"job": constant, "base": base, "tracking_uri": tracking_uri, "ledger": ledger}
        # The source, the alias and the stable revision can change between runs.
        task = tasks.add(predict, arguments, is_cached=False, variables=dict([PATIENT_THREADS]))
        return {RETURNED: task["report"]}

    return prediction


def prediction_pipeline(job: BatchJob, settings: ClusterSettings | None = None) -> Any:
    """Return `prediction_graph` as a Kubeflow pipeline. It has no output if it notifies."""
    from sluice_pipelines.to_kubeflow import build_pipeline  # noqa: PLC0415 - imports kfp

    return build_pipeline(prediction_graph(job, settings), settings)


def locate_in_cluster(job: BatchJob, settings: ClusterSettings) -> BatchJob:
    """Return the job with its relative paths resolved against `base`.

    Raises:
        ProjectError: The model, source or target is not on storage that Pods share and keep.
    """

    def locate(path: str) -> str:
        found = path if ":/" in path or path.startswith("/") else join_address(settings.base, path)
        if ":/" in found or any(map(PurePosixPath(found).is_relative_to, settings.claims)):
            return found
        raise ProjectError(
            f"{path}: Pods cannot access a local path",
            hint="use s3://bucket/key, or set `base: s3://bucket/folder` or `claims` in"
            " cluster.yaml",
            code="LocalPathInCluster",
        )

    source = job.source
    if not source.is_named_elsewhere:
        source = source.model_copy(update={"path": locate(source.path)})
    return job.model_copy(
        update={
            "model": job.model.model_copy(update={"uri": job.model.uri and locate(job.model.uri)}),
            "source": source,
            "target": locate(job.target),
        }
    )
