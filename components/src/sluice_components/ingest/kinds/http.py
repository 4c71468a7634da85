"""A file or an API on an HTTP server, fetched once into a snapshot."""

from functools import partial

from sluice_components.ingest.http_client import HttpClient
from sluice_components.ingest.listing import Listing
from sluice_components.ingest.snapshot import open_snapshot
from sluice_components.ingest.web import save_answer
from sluice_components.project.source import Source


def list_table(address: str, source: Source) -> Listing:
    """Return the response, with all of its pages, as one file.

    Raises:
        SourceError: The server rejects the request, or the response is incomplete.
        StoreUnavailableError: The server is unavailable.
    """
    located = source.model_copy(update={"path": address})
    client = HttpClient(located)
    write = partial(save_answer, located, client)
    return Listing(files=[open_snapshot(client.name, located.location, write, source.max_unpacked)])
