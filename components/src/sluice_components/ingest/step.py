"""The ingestion steps: fingerprint the sources, and read them."""

from typing import Any

from sluice_components.artifacts import Dataset, Output, component


@component
def fingerprint(base: str, sources: list[Any]) -> str:
    """Return a digest of the sources' current content, which `ingest` uses as its cache key."""
    from sluice_components.ingest.fingerprint import fingerprint_plain

    return fingerprint_plain(base, sources)


@component
def ingest(
    base: str,
    source: dict[str, Any],
    joins: list[Any],
    schema: list[Any],
    raw: Output[Dataset],
    content: str = "",
) -> int:
    """Read the sources under `base` into a table matching `schema`, and return the row count."""
    from sluice_components.ingest.stage import ingest_plain

    raw.metadata.update(ingest_plain(base, source, joins, schema, raw.path, content))
    raw.metadata["content"] = content
    return int(raw.metadata["rows"])
