"""Computes digests of all inputs of a training run. Runs where the data is readable."""

import os
from collections.abc import Sequence
from pathlib import Path

from sluice_components.environment import digest_json, environment, source_digest
from sluice_components.erasures import load_training_erasures
from sluice_components.ingest.open_source import open_files
from sluice_components.materialize.views import is_open_topic
from sluice_components.project.config import Project, as_parameter
from sluice_components.project.own_code import find_own_code, get_section
from sluice_components.project.source import Source
from sluice_components.reviews.ledger import digest_reviews
from sluice_core.api.trainingrun import Fingerprints
from sluice_topics.address import Topic


def take_fingerprints(
    project: Project, base: Path | str, image: str = "", ledgers: Sequence[str] = ()
) -> Fingerprints:
    """Return the current fingerprints of a project. Call this inside `keep_snapshots`.

    Args:
        project: The project to train.
        base: The directory against which relative sources are resolved.
        image: The image of the pipeline steps, if it differs from that of this process.
        ledgers: The local ledgers whose erasure lists apply in addition to the default one.

    Raises:
        SourceError: A source or an erasure list cannot be read.
    """
    data = [[file.digest() for file in open_files(base, source)] for source in project.sources]
    ends = {}
    for place, source in enumerate(project.sources):
        if is_open_topic(source):  # retention also changes its digest, but adds nothing to learn
            topic_id, ends[place] = _describe_topic(source)
            data[place] = [topic_id]
    if project.review_source is not None:
        data.append([digest_reviews(base, project.review_source)])
    if project.has_subjects and (erasures := load_training_erasures(base, ledgers)):
        data.append([erasures.version])
    parameters = as_parameter(project)
    function = parameters["features"].pop("function", None)
    digests = []
    for path, _ in find_own_code(project):
        section = get_section(parameters, path)
        del section["files"]
        digests.append(section.pop("digest"))
    return Fingerprints(
        data=digest_json(data),
        code=digest_json([function, source_digest(), *digests]),
        packages=digest_json([environment()["digest"], image]),
        parameters=digest_json(parameters),
        # The events of a view are often far more numerous than the rows of the main source.
        records=ends.get(0, sum(ends.values())) if ends else None,
    )


def _describe_topic(source: Source) -> tuple[str, int]:
    """Return a topic's id and the sum of its end offsets, without reading records."""
    from sluice_components.ingest.kinds.kafka import convert_topic_errors  # noqa: PLC0415
    from sluice_topics.cluster import Cluster  # noqa: PLC0415 - both import the Kafka client

    topic = Topic.parse(source.path)
    with convert_topic_errors():
        state = Cluster(topic.brokers, os.environ).describe(topic.name)
    return state.id, sum(end for _, end in state.offsets.values())
