"""Reads the paginated search results of MLflow's client."""

from collections.abc import Callable, Iterator
from typing import Any


def read_pages(search: Callable[..., Any], *given: Any, **options: Any) -> Iterator[Any]:
    """Call `search` with these arguments for each page, and yield the results."""
    yield from (page := search(*given, **options))
    while page.token:
        yield from (page := search(*given, **options, page_token=page.token))
