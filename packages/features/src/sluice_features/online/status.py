"""The status that is stored with the values of a view."""

import re
from collections.abc import Iterable, Mapping
from functools import lru_cache

from pydantic import BaseModel, ConfigDict

from sluice_features.definition import Key, ValueType, ViewSpec

OFFSETS_PREFIX = "offsets:"
CLOCK_TOLERANCE = 60 * 1_000_000
"""The microseconds by which the clock of a source may be ahead without a warning."""


class StreamStatus(BaseModel):
    """What a copy needs in addition so that a job can continue it from a topic."""

    model_config = ConfigDict(frozen=True)

    cutoff: int
    """The copy has the events that were read and are visible at this time, from `as_of` on."""
    topic_id: str = ""
    is_followed: bool = False
    """Whether a continuously running job made the last change."""
    waiting: int = 0
    """The events that were read but are not visible yet."""
    slots: int = 0
    """The number of fields that can hold such events."""
    skipped: int = 0
    """The records that could not be read."""
    last_skipped: str = ""
    """The position and the problem of the last of them."""
    held_back: tuple[str, ...] = ()
    """The hashes of keys whose erasure was undone. They return when the copy is built again."""


class ViewStatus(BaseModel):
    """The result of one complete fill. Times are in microseconds since 1970, in UTC."""

    model_config = ConfigDict(frozen=True)

    spec: ViewSpec
    key_aliases: tuple[Key, ...] = ()
    """The other names of the keys, in projects that share this copy. Erasures apply to them too."""
    source: str = ""
    """The resolved location of the source, without credentials."""
    base: str = ""
    """Where the source's path starts if it is relative."""
    origin: str = ""
    """The store's file during the fill, or else the host of the fill. It reveals a later move."""
    snapshot: str = ""
    """The digest or version of the source's content. With `stream`, the offsets to read next."""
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
    future_events: int = 0
    """Events that were left out because their time was ahead of the clock."""
    newest_future: int | None = None
    """The greatest time among them."""
    erased_keys: int = 0
    """Keys that were left out because they were erased, although the source still has them."""
    largest_value: int = 0
    """The size in bytes of the largest value of one key."""
    shrinkage: str = ""
    """How the source had shrunk, if a later fill was refused for that reason."""
    stream: StreamStatus | None = None
    """Set if the source is a topic. `events` and `late_events` then count from `started_at`."""

    @property
    def offsets(self) -> dict[int, int]:
        """The next offset of each partition, for a copy with `stream`."""
        return parse_offsets(self.snapshot)

    @property
    def lead(self) -> int:
        """How far the future events are ahead, or 0 if inexact clocks can explain them."""
        if not self.future_events or self.newest_future is None:
            return 0
        lead = self.newest_future - (self.stream.cutoff if self.stream else self.started_at)
        return lead if lead > CLOCK_TOLERANCE else 0

    def update_stream(self, **fields: object) -> "ViewStatus":
        """Return the status with other values in `stream`."""
        assert self.stream
        return self.model_copy(update={"stream": self.stream.model_copy(update=fields)})

    @property
    def named_keys(self) -> tuple[Key, ...]:
        """The keys under every name that a project has given them."""
        return (*self.spec.keys, *self.key_aliases)

    def add_aliases(self, keys: Iterable[Key]) -> "ViewStatus":
        """Return the status with further names for its keys."""
        aliases = dict.fromkeys(k for k in (*self.key_aliases, *keys) if k not in self.spec.keys)
        return self.model_copy(update={"key_aliases": tuple(aliases)})

    def find_key_type(self, name: str) -> ValueType | None:
        """Return the type of a key, given any of its names or its column in the source."""
        columns = (key.column for key in self.named_keys if name in {key.name, key.column})
        return next((self.spec.types[column] for column in columns), None)

    def supersedes(self, other: "ViewStatus") -> bool:
        """Return whether this fill is at least as recent as another."""
        return (self.as_of, self.started_at) >= (other.as_of, other.started_at)

    def pack(self) -> bytes:
        """Return the stored form."""
        return self.model_dump_json(exclude_defaults=True).encode()


def format_offsets(offsets: Mapping[int, int]) -> str:
    """Return the `snapshot` of a copy that has the records before these offsets."""
    return OFFSETS_PREFIX + ",".join(f"{one}={at}" for one, at in sorted(offsets.items()))


def parse_offsets(snapshot: str) -> dict[int, int]:
    """Return the offsets in a `snapshot`, or none if it is not that of a topic."""
    pairs = snapshot.removeprefix(OFFSETS_PREFIX) if snapshot.startswith(OFFSETS_PREFIX) else ""
    return {int(one): int(at) for one, at in re.findall(r"(\d+)=(\d+)", pairs)}


def shorten_digest(digest: str) -> str:
    """Return the first 12 digits, which identify a definition in messages and commands."""
    return digest.removeprefix("sha256:")[:12]


@lru_cache(maxsize=256)
def unpack_status(stored: bytes) -> ViewStatus:
    """Parse a stored status. Every read includes one, so the result is cached."""
    return ViewStatus.model_validate_json(stored)
