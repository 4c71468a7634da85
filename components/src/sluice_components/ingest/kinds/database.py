"""A table or a query of a database, read once into a snapshot."""

from functools import partial

from sluice_components.credentials import strip_login
from sluice_components.errors import SourceError
from sluice_components.ingest.database import save_query
from sluice_components.ingest.folder_tree import require_utf8_path
from sluice_components.ingest.listing import Listing
from sluice_components.ingest.snapshot import open_snapshot
from sluice_components.ingest.source_file import find_files
from sluice_components.ingest.stores import is_in_store
from sluice_components.project.source import Source


def list_table(address: str, source: Source) -> Listing:
    """Return the result of the query as one file.

    Raises:
        SourceError: The database rejects the login or the query, or there are no rows.
        StoreUnavailableError: The database is unavailable.
    """
    is_file = is_in_store(address)
    if is_file:
        require_utf8_path(address)
    if is_file and len(files := find_files(address)) > 1:
        raise SourceError(
            f"{address}: `query` reads one SQLite file, but the path selects {len(files):,} files",
            hint="specify one file, or remove `query`",
            code="NotADatabase",
        )
    asked = {"path": address, "query": source.query}
    write = partial(save_query, source, address)
    return Listing(files=[open_snapshot(strip_login(address), asked, write, source.max_unpacked)])
