"""The address at which clients reach the models."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True, kw_only=True)
class Router:
    """The server that routes requests to models."""

    url: str
    find_example: Callable[[str], list[dict[str, Any]] | None] = lambda _: None
    """Returns typical inputs for a revision, or None if its package is not available."""
    lasting_url: str = ""
    """If `url` is only forwarded during this command, the URL to use afterwards."""
    opened_by: str = ""
    """The command that provides `lasting_url`."""
    counts_metadata: bool = False
    """Whether metadata requests count in a model's error rate, so that clients must send few."""
    concurrency: int = 1
    """How many rows of a table to send at once. Only the latency of a network needs more than one.

    More would saturate stable. A client does not wait for the mirrored copies, so they would queue
    up, and an equally fast candidate would be rolled back as slow.
    """
