"""Records in the registry why a model was retrained, and reads its row counts.

The cause is not part of the package, so that the same inputs give the same version. The TrainingRun
also records it, so an unavailable registry causes only a warning.
"""

import logging
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import datetime
from typing import Final

from sluice_base.masking import hide_passwords

from sluice_components.register.mlflow_run import ACCEPTED_TAG, REFUSALS_TAG
from sluice_components.registry import connect
from sluice_components.row_use import ROWS_TAG

TAG_PREFIX: Final = "sluice.retraining."
log = logging.getLogger(__name__)


def tag_version(uri: str, name: str, version: str, tags: Mapping[str, str]) -> None:
    """Tag a version and its run, unless an earlier retraining already tagged the version."""
    with _warn_on_failure():
        client = connect(uri)
        found = client.get_model_version(name, version)
        if any(key.startswith(TAG_PREFIX) for key in found.tags):
            return
        for key, value in tags.items():
            client.set_model_version_tag(name, version, TAG_PREFIX + key, value)
            client.set_tag(found.run_id, TAG_PREFIX + key, value)


def tag_refused_run(uri: str, name: str, since: datetime, tags: Mapping[str, str]) -> str:
    """Tag the newest rejected run since a given time, and return the rules that it violated."""
    refusals = ""
    with _warn_on_failure():
        client = connect(uri)
        experiment = client.get_experiment_by_name(name)
        if experiment is None:
            return ""
        began = int(since.timestamp() * 1000)
        chosen = f"tags.`{ACCEPTED_TAG}` = 'false' and attributes.start_time >= {began}"
        for run in client.search_runs([experiment.experiment_id], chosen, max_results=1):
            refusals = run.data.tags.get(REFUSALS_TAG, "")
            for key, value in tags.items():
                client.set_tag(run.info.run_id, TAG_PREFIX + key, value)
    return refusals


def read_row_counts(uri: str, name: str, version: str) -> str:
    """Return a version's row count summary, or "" if the registry does not provide it."""
    tags: Mapping[str, str] = {}
    with _warn_on_failure("Could not read the row counts from the registry"):
        tags = connect(uri).get_model_version(name, version).tags
    return str(tags.get(ROWS_TAG, ""))


@contextmanager
def _warn_on_failure(
    what: str = "Could not record the retraining cause in the registry",
) -> Iterator[None]:
    try:
        yield
    except Exception as error:  # noqa: BLE001 - MLflow propagates its stores' exceptions
        log.warning("%s: %s", what, hide_passwords(str(error)))
