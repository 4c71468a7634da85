"""Compares files with a database that may have been restored from an earlier backup."""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator
from contextlib import AbstractContextManager
from typing import Final

import pyarrow as pa

from sluice_ledger.archive.catalog import Catalog
from sluice_ledger.archive.outcomes import spell_requests
from sluice_ledger.archive.parquet import Tombstone, get_first
from sluice_ledger.erasure import KEYED_BYTES
from sluice_ledger.namespaces import SEPARATOR
from sluice_ledger.scopes import strip_namespace
from sluice_ledger.subject_index import SubjectIndex
from sluice_ledger.subject_keys import SubjectKeys

_CHECKED_AT_ONCE: Final = 2000
_UNLINKED: Final = ("held_outcome", "input_request", "served_row", "unsampled")
"""The tables with requests outside the sample, whose subjects only the archive may have."""
_PAGE: Final = """
SELECT DISTINCT request_id FROM {} WHERE request_id > :last ORDER BY request_id LIMIT 20000
"""


def find_erased_rows(
    catalog: Catalog, tombstones: Collection[Tombstone], keys: SubjectKeys
) -> dict[str, set[tuple[str, int]]]:
    """Return by namespace the erased requests and rows that may still be in the database."""
    wanted = {digest for _, digest, _ in tombstones}
    marks = ((mark, one) for one in _list_requests(catalog) for mark in keys.list_marks(one))
    digests = ((mark[:KEYED_BYTES].hex(), one) for mark, one in marks)
    requests = {digest: one for digest, one in digests if digest in wanted}
    found = defaultdict(set)
    for namespace, digest, row in tombstones:
        if digest in requests:
            found[namespace].add((requests[digest], row))
    return found


def count_lost(
    begin_subjects: Callable[[], AbstractContextManager[SubjectIndex]], table: pa.Table
) -> int:
    """Return the number of a file's sampled rows whose request the database lacks."""
    namespace, deployment = get_first(table, "namespace"), get_first(table, "deployment")
    lost = Counter(table["request_id"].filter(table["sampled"]).to_pylist())
    requests = list(lost)
    for start in range(0, len(requests), _CHECKED_AT_ONCE):
        keys = spell_requests(namespace, requests[start : start + _CHECKED_AT_ONCE])
        with begin_subjects() as index:
            stored = index.list_scopes(keys)
        for key, owner in stored:
            if strip_namespace(owner) == deployment:
                del lost[keys[key]]
    return lost.total()


def _list_requests(catalog: Catalog) -> Iterator[str]:
    for table in _UNLINKED:
        last = ""
        while page := catalog.select(_PAGE.format(table), last=last):
            yield from (key.partition(SEPARATOR)[2] or key for (key,) in page)
            (last,) = page[-1]
