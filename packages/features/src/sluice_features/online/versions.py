"""Keeps the versions of each key's rows, for a view with `until`.

A maximum cannot be undone, so a key is computed again whenever one of its versions begins or ends.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence

from pydantic_core import from_json, to_json

from sluice_features.definition import ViewSpec
from sluice_features.online.backend import Change
from sluice_features.online.key_state import CELLS, HAPPENED, KNOWN, Event, KeyedEvent, KeyState
from sluice_features.online.stream_fields import VERSIONS


class Versions:
    """The versions in one batch. One that has ended arrives a second time, with its `until`."""

    def __init__(self, spec: ViewSpec, events: Sequence[KeyedEvent]) -> None:
        places = {name: place for place, name in enumerate(sorted(spec.types), CELLS)}
        self._until, self._events = places[spec.until or ""], events
        self._position = [places[name] for name in spec.position]

    def iter_moments(self) -> Iterator[KeyedEvent]:
        """Yield an event without cells for each time at which a key must be computed again."""
        for key, event in self._events:
            for at in {event[KNOWN], event[self._until]} - {None}:
                yield key, (at, min(at, event[HAPPENED]))

    def update(
        self,
        due: Iterable[bytes],
        limit: int,
        read: Callable[[Sequence[bytes]], list[bytes | None]],
        change: Change,
    ) -> dict[bytes, KeyState]:
        """Add the versions to `change`, and return what each due or changed key has at `limit`."""
        keys = list({*due, *(key for key, _ in self._events)})
        found = {
            key: {self._locate(one): one for one in from_json(stored or b"[]")}
            for key, stored in zip(keys, read([key + VERSIONS for key in keys]), strict=True)
        }
        for key, event in self._events:
            found[key][self._locate(event)] = event
        states, until = {}, self._until
        for key, versions in found.items():
            kept = [one for one in versions.values() if one[until] is None or one[until] >= limit]
            states[key] = KeyState(added=[one for one in kept if one[KNOWN] < limit])
            if kept:
                change.values[key + VERSIONS] = to_json(kept)
            else:
                change.deleted.append(key + VERSIONS)
        return states

    def _locate(self, event: Event) -> tuple[int, ...]:
        return tuple(event[place] for place in self._position)
