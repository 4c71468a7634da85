"""The steps that read the sources of a project with subjects, masks or pseudonyms."""

from typing import Any

from sluice_components.artifacts import Artifact, Dataset, Input, Output, component


@component
def fingerprint_privacy(base: str, privacy: dict[str, Any]) -> str:
    """Return a digest of the erasure list and the pseudonym key, for the cache key of `ingest`."""
    from sluice_components.personal_ingest.stage import fingerprint_privacy_plain

    return fingerprint_privacy_plain(base, privacy)


@component
def ingest(
    base: str,
    source: dict[str, Any],
    joins: list[Any],
    schema: list[Any],
    raw: Output[Dataset],
    subjects: Output[Artifact],
    content: str = "",
    privacy: dict[str, Any] = {},  # noqa: B006 - Kubeflow needs a literal, and it is only read
    erasures: str = "",
) -> int:
    """Read the sources without erased subjects, replace personal values, and return the count."""
    from sluice_components.personal_ingest.stage import ingest_private_plain

    arguments = {"source": source, "joins": joins, "schema": schema, "content": content}
    raw.metadata.update(
        ingest_private_plain(
            base, arguments, privacy, raw=raw.path, subjects=subjects.path, expected=erasures
        )
    )
    raw.metadata["content"] = content
    return int(raw.metadata["rows"])


@component
def index_subjects(
    index: Input[Artifact],
    project: str,
    tracking_uri: str,
    artifacts: str,
    subjects: Output[Artifact],
) -> None:
    """Record which subjects this run has read, so that `sluice erase` finds it and its model."""
    from sluice_components.personal_ingest.stage import index_subjects_plain

    registry = {"tracking_uri": tracking_uri, "artifacts": artifacts}
    index_subjects_plain(index.path, subjects.path, project, registry)
