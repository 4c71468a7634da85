"""Finds repeated keys in a main table that is a topic, because a split can separate their rows."""

from collections.abc import Collection
from pathlib import Path

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
from sluice_topics.metadata import KEY

from sluice_components.ingest.open_source import open_files
from sluice_components.project.source import Source

LEAST_KEYS = 10
"""Fewer keys route records to partitions, and do not identify what they describe."""


def count_keys(base: Path | str, source: Source) -> pa.Array:
    """Return the number of rows with each key of a topic. Rows without a key are left out."""
    with open_files(base, source)[0].open() as stream:
        keys = pq.ParquetFile(stream).read([KEY])[KEY]
    return pc.value_counts(keys.drop_null()).field("counts")


def describe_repeats(source: Source, counts: pa.Array) -> str:
    """Return how often the keys repeat, or "" if they do not."""
    if len(counts) < LEAST_KEYS or (rows := pc.sum(counts).as_py()) == len(counts):
        return ""
    return f"{source.title}: {rows:,} records have only {len(counts):,} different keys"


def check_repeated_keys(base: Path | str, source: Source, columns: Collection[str]) -> list[str]:
    """Return a warning if keys repeat, unless the project sets `changes` or reads the key."""
    if not source.is_topic or source.changes or KEY in columns:
        return []
    return (
        [warn_of_repeats(found)]
        if (found := describe_repeats(source, count_keys(base, source)))
        else []
    )


def warn_of_repeats(repeats: str) -> str:
    """Add the risk and the remedies to the result of `describe_repeats`."""
    return (
        f"{repeats}; if they are versions of a row, a split can leak the target, so set `changes: "
        f"upsert` for this source, or add {KEY} to `schema` and group the split by it; if they are "
        "separate events, set `changes: append`"
    )
