"""Finds the archived predictions of a request or of subjects."""

from collections import Counter, defaultdict
from collections.abc import Iterator

from sluice_ledger.archive import parquet
from sluice_ledger.archive.catalog import Catalog
from sluice_ledger.prediction_log import RequestPart
from sluice_ledger.segments import format_tags, list_replacements
from sluice_ledger.snapshot import Values


def find_request(catalog: Catalog, scope: Values, request: str) -> Iterator[RequestPart]:
    """Yield the revisions of a deployment that handled a request."""
    parts = defaultdict[tuple[str, bool], dict[int, tuple[float, str | None]]](dict)
    for table in catalog.search([request], scope):
        own = parquet.select_rows(table, "request_id", [request])
        rows = parquet.list_rows(own, "revision", "mirrored", "row_index", "segments")
        times = own["predicted_at"].cast("int64").to_pylist()
        for (revision, mirrored, row, tags), time in zip(rows, times, strict=True):
            parts[revision, mirrored].setdefault(row, (time / 1e6, format_tags(tags)))
    for (revision, mirrored), found in parts.items():
        replaced = Counter(one for _, tags in found.values() for one in list_replacements(tags))
        yield RequestPart(
            revision=revision,
            mirrored=mirrored,
            rows=len(found),
            at=min(time for time, _ in found.values()),
            replaced=dict(replaced),
        )


def count_subjects(catalog: Catalog, subjects: set[str]) -> tuple[int, set[str]]:
    """Return the number of rows that name any of the keyed digests, and the digests in them."""
    count, found = 0, set()
    for table in catalog.search(subjects):
        rows = set[tuple[object, ...]]()
        for column in parquet.SUBJECTS:
            own = parquet.select_subjects(table, column, subjects)
            rows.update(parquet.list_rows(own, *parquet.IDENTITY))
            found.update(" ".join(own[column].to_pylist()).split())
        count += len(rows)
    return count, found
