"""Computes digests of all inputs of a training run. Runs where the data is readable."""

from pathlib import Path

from sluice_components.environment import digest_json, environment, source_digest
from sluice_components.ingest.open_source import open_files
from sluice_components.project.config import Project, as_parameter
from sluice_components.reviews.ledger import digest_reviews
from sluice_core.api.trainingrun import Fingerprints


def take_fingerprints(project: Project, base: Path | str, image: str = "") -> Fingerprints:
    """Return the current fingerprints of a project. Call this inside `keep_snapshots`.

    Args:
        project: The project to train.
        base: The directory against which relative sources are resolved.
        image: The image of the pipeline steps, if it differs from that of this process.

    Raises:
        SourceError: A source cannot be read.
    """
    data = [[file.digest() for file in open_files(base, source)] for source in project.sources]
    if project.review_source is not None:
        data.append([digest_reviews(base, project.review_source)])
    parameters = as_parameter(project)
    function = parameters["features"].pop("function", None)
    return Fingerprints(
        data=digest_json(data),
        code=digest_json([function, source_digest()]),
        packages=digest_json([environment()["digest"], image]),
        parameters=digest_json(parameters),
    )
