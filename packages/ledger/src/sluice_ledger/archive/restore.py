"""Compares files with a database that may have been restored from an earlier backup."""

from collections import defaultdict
from collections.abc import Collection, Iterator
from typing import Final

from sluice_ledger.archive.catalog import Catalog
from sluice_ledger.archive.parquet import Tombstone, digest_request
from sluice_ledger.namespaces import SEPARATOR

_UNLINKED: Final = ("held_outcome", "input_request", "served_row", "unsampled")
"""The tables with requests outside the sample, whose subjects only the archive may have."""
_PAGE: Final = """
SELECT DISTINCT request_id FROM {} WHERE request_id > :last ORDER BY request_id LIMIT 20000
"""


def find_erased_rows(
    catalog: Catalog, tombstones: Collection[Tombstone]
) -> dict[str, set[tuple[str, int]]]:
    """Return by namespace the erased requests and rows that may still be in the database."""
    if not (wanted := {digest for _, digest, _ in tombstones}):
        return {}
    digests = ((digest_request(one), one) for one in _list_requests(catalog))
    requests = {digest: one for digest, one in digests if digest in wanted}
    found = defaultdict(set)
    for namespace, digest, row in tombstones:
        if digest in requests:
            found[namespace].add((requests[digest], row))
    return found


def _list_requests(catalog: Catalog) -> Iterator[str]:
    for table in _UNLINKED:
        last = ""
        while page := catalog.select(_PAGE.format(table), last=last):
            yield from (key.partition(SEPARATOR)[2] or key for (key,) in page)
            (last,) = page[-1]
