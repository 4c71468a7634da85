"""The status that is stored with the values of a view."""

from functools import lru_cache

from pydantic import BaseModel, ConfigDict

from sluice_features.definition import ViewSpec


class ViewStatus(BaseModel):
    """The result of one complete fill. Times are in microseconds since 1970, in UTC."""

    model_config = ConfigDict(frozen=True)

    spec: ViewSpec
    source: str = ""
    """The resolved location of the source, without credentials."""
    base: str = ""
    """Where the source's path starts if it is relative."""
    snapshot: str = ""
    """The digest or version of the source's content."""
    owner: str | None = None
    max_lag: int | None = None
    as_of: int
    """The copy contains exactly the events that were visible at this time."""
    started_at: int = 0
    """When the fill began to read the source. It orders fills with the same `as_of`."""
    written_at: int = 0
    newest_event: int | None = None
    """The greatest event time among the counted `events`."""
    newest_known: int | None = None
    """The greatest time at which one of the counted `events` became known."""
    keys: int = 0
    events: int = 0
    """The source's rows that were known at `as_of`, before filters and deduplication."""
    checksum: int | None = None
    """The sum of the hashes of those rows, which changes if one of them is updated."""
    late_events: int = 0
    """Events from before the previous fill's `as_of` that the previous fill did not have."""
    erased_keys: int = 0
    """Keys that were left out because they were erased, although the source still has them."""
    largest_value: int = 0
    """The size in bytes of the largest value of one key."""

    def supersedes(self, other: "ViewStatus") -> bool:
        """Return whether this fill is at least as recent as another."""
        return (self.as_of, self.started_at) >= (other.as_of, other.started_at)

    def pack(self) -> bytes:
        """Return the stored form."""
        return self.model_dump_json(exclude_defaults=True).encode()


def shorten_digest(digest: str) -> str:
    """Return the first 12 digits, which identify a definition in messages and commands."""
    return digest.removeprefix("sha256:")[:12]


@lru_cache(maxsize=256)
def unpack_status(stored: bytes) -> ViewStatus:
    """Parse a stored status. Every read includes one, so the result is cached."""
    return ViewStatus.model_validate_json(stored)
