"""Keeps subject indexes in the model registry, where they outlive the outputs of steps."""

import hashlib
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from sluice_components.privacy.index import SubjectIndex
from sluice_components.privacy.plan import INDEX_FILE
from sluice_components.registry_address import to_artifact_uri

EXPERIMENT: Final = "sluice.subjects"
"""The MLflow experiment with one run per index. No project can have a name with a dot."""
_CONTENT_TAG: Final = "sluice.index"
_PROJECT_TAG: Final = "sluice.project"
_DATASET_TAG: Final = "sluice.dataset"
_FINISHED: Final = "attributes.status = 'FINISHED'"


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredIndex:
    """An index in the registry."""

    project: str
    run: str
    dataset: str = ""
    """Empty if an earlier version stored the index."""

    def read(self, client: Any) -> SubjectIndex:
        """Download the index.

        Raises:
            Exception: The download failed. The client of each store has its own exception types.
        """
        with TemporaryDirectory() as folder:
            file = client.download_artifacts(self.run, INDEX_FILE, folder)
            return SubjectIndex.parse(Path(file).read_bytes())


def store_index(client: Any, content: bytes, project: str, artifacts: str) -> None:
    """Store an index unless the registry has it already."""
    from sluice_components.register.mlflow_run import open_run  # noqa: PLC0415 - slow to import

    experiment, digest = _find_experiment(client, artifacts), hashlib.sha256(content).hexdigest()
    same = f"tags.`{_CONTENT_TAG}` = '{digest}' and tags.`{_PROJECT_TAG}` = '{project}'"
    if client.search_runs([experiment], f"{same} and {_FINISHED}", max_results=1):
        return
    with open_run(client, experiment, project) as run, TemporaryDirectory() as folder:
        client.set_tag(run, _CONTENT_TAG, digest)
        client.set_tag(run, _PROJECT_TAG, project)
        client.set_tag(run, _DATASET_TAG, SubjectIndex.parse(content).header.dataset)
        Path(folder, INDEX_FILE).write_bytes(content)
        client.log_artifact(run, str(Path(folder, INDEX_FILE)))


def list_indexes(client: Any) -> Iterator[StoredIndex]:
    """Yield the indexes in the registry, oldest first."""
    experiment, token = client.get_experiment_by_name(EXPERIMENT), None
    while experiment is not None:
        page = client.search_runs(
            [experiment.experiment_id],
            _FINISHED,
            order_by=["attributes.start_time"],
            page_token=token,
        )
        for run in page:
            yield StoredIndex(
                project=run.data.tags.get(_PROJECT_TAG, ""),
                run=run.info.run_id,
                dataset=run.data.tags.get(_DATASET_TAG, ""),
            )
        if not (token := page.token):
            return


def find_indexes(client: Any, dataset: str) -> list[tuple[str, bytes]]:
    """Return the project and the content of each index of a dataset.

    Raises:
        Exception: A download failed. The client of each store has its own exception types.
    """
    possible = (one for one in list_indexes(client) if one.dataset in {"", dataset})
    read = ((one.project, one.read(client)) for one in possible)
    return [(project, one.to_bytes()) for project, one in read if one.header.dataset == dataset]


def _find_experiment(client: Any, artifacts: str) -> str:
    from mlflow.exceptions import MlflowException  # noqa: PLC0415 - slow to import

    if client.get_experiment_by_name(EXPERIMENT) is None:
        try:
            client.create_experiment(EXPERIMENT, to_artifact_uri(artifacts) or None)
        except MlflowException as error:
            if error.error_code != "RESOURCE_ALREADY_EXISTS":  # another run has just created it
                raise
    known = client.get_experiment_by_name(EXPERIMENT)
    if known.lifecycle_stage == "deleted":
        client.restore_experiment(known.experiment_id)
    return str(known.experiment_id)
