"""Counts the deliveries of one `id` once, by the rule of `sluice_features.definition`.

The delivery that counts is not always the one that arrives first. A maximum cannot be undone, so
the store keeps each counted event, and a key is computed again if one of them is replaced.
"""

from collections.abc import Callable, Sequence

from pydantic_core import from_json, to_json

from sluice_features.definition import ViewSpec
from sluice_features.online.key_state import CELLS, KNOWN, Event, KeyedEvent, KeyState, rank_cells
from sluice_features.online.stream_fields import EVENT, EVENT_ID


def add_first_deliveries(
    spec: ViewSpec,
    events: Sequence[KeyedEvent],
    states: dict[bytes, KeyState],
    read: Callable[[Sequence[bytes]], list[bytes | None]],
) -> dict[bytes, bytes]:
    """Add the events that count to the states of their keys, and return the fields to write."""
    named, unnamed = _choose_deliveries(spec, events)
    numbers = dict(zip(named, read(list(named)), strict=True))
    repeats = {name: named[name][0] + EVENT % int(one) for name, one in numbers.items() if one}
    written, corrected = dict[bytes, bytes](), set[bytes]()
    for name, stored in zip(repeats, read(list(repeats.values())), strict=True):
        key, event = named.pop(name)
        if stored and _precedes(spec, event, from_json(stored)):
            written[repeats[name]] = to_json(event)
            corrected.add(key)
    for name, (key, event) in (*named.items(), *((b"", one) for one in unnamed)):
        state = states[key]
        written[key + EVENT % state.logged] = to_json(event)
        if name:
            written[name] = b"%d" % state.logged
        state.logged += 1
        state.added.append(event)
    for key in corrected:
        fields = [key + EVENT % number for number in range(states[key].logged)]
        found = map(written.get, fields, read(fields))
        states[key] = KeyState(len(fields), added=[from_json(one) for one in found if one])
    return written


def _choose_deliveries(
    spec: ViewSpec, events: Sequence[KeyedEvent]
) -> tuple[dict[bytes, KeyedEvent], list[KeyedEvent]]:
    """Return the batch's first delivery for each `id` field, and the events without an `id`."""
    named, unnamed = dict[bytes, KeyedEvent](), []
    place = CELLS + sorted(spec.types).index(spec.id or "")
    for key, event in events:
        if event[place] is None:
            unnamed.append((key, event))
            continue
        name = key + EVENT_ID + to_json(event[place])
        if name not in named or _precedes(spec, event, named[name][1]):
            named[name] = key, event
    return named, unnamed


def _precedes(spec: ViewSpec, event: Event, other: Event) -> bool:
    cells = slice(CELLS, CELLS + len(spec.types))
    return (event[KNOWN], rank_cells(event[cells])) < (other[KNOWN], rank_cells(other[cells]))
