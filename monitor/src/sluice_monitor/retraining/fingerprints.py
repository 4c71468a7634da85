"""Digests of all that decides what a training gives; taken where the data can be read."""

from pathlib import Path

from sluice_components.environment import digest_json, environment, source_digest
from sluice_components.ingest.open_source import open_files
from sluice_components.project.config import Project, as_parameter
from sluice_components.reviews.ledger import digest_reviews
from sluice_operator.api.trainingrun import Fingerprints


def take_fingerprints(project: Project, base: Path | str, image: str = "") -> Fingerprints:
    """The inputs of a project now; call it inside `keep_snapshots`.

    Args:
        project: What is trained.
        base: Where its relative sources lie.
        image: Of the steps, if they run in another one than this process.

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
