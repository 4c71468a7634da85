"""Stores each error of a ModelDeployment's status once, because `kubectl describe` prints it all.

The first field that has an error keeps it, and the others get a pointer such as
`see status.message[38:81]`. The client resolves the pointers when it reads, so the rest of Sluice
sees the complete texts.
"""

import copy
import re
from collections.abc import Iterator
from typing import Any, Final

from sluice_kube.interface import Plain

_POINTER: Final = re.compile(r"see (status\.[\w.\[\]]+)\[(\d{1,6}):(\d{1,6})\]")
_FIELDS: Final = {
    "conditions": ("message",),
    "traffic": ("error",),
    "serving": ("message",),
    "pause": ("message",),
    "retreat": ("cause",),
    "history": ("cause",),
    "holds": ("message",),
    "gates": ("error", "message"),
}


def insert_pointers(status: Plain) -> Plain:
    """Return the status with a pointer instead of each repetition of an error."""
    if not (errors := sorted(filter(None, _list_errors(status)), key=len, reverse=True)):
        return status
    status = copy.deepcopy(status)
    places, targets = list(_list_places(status)), set[str]()
    for error in errors:
        found = [(path, owner, key) for path, owner, key in places if error in owner[key]]
        if not found[1:]:
            continue
        target, owner, key = found[0]
        start = owner[key].index(error)
        pointer = f"see {target}[{start}:{start + len(error)}]"
        if len(pointer) < len(error):  # a field has a maximum length
            targets.add(target)  # it must not change any more
            for _, owner, key in (one for one in found if one[0] not in targets):
                owner[key] = owner[key].replace(error, pointer)
    return status


def resolve_pointers(status: Plain) -> None:
    """Replace each pointer in a status with the text that it points to."""
    places = list(_list_places(status))
    texts = {path: owner[key] for path, owner, key in places}

    def resolve(found: re.Match[str]) -> str:
        return str(texts.get(found[1], "")[int(found[2]) : int(found[3])] or found[0])

    for _, owner, key in places:
        owner[key] = _POINTER.sub(resolve, owner[key])


def _list_errors(status: Plain) -> Iterator[Any]:
    for part in ("traffic", "serving", "pause", "retreat", "gates"):
        yield from (one.get(_FIELDS[part][0]) for _, one in _list_entries(status, part))
    for _, one in _list_entries(status, "conditions"):
        if (one.get("type"), one.get("status")) in {("Stalled", "True"), ("Ready", "False")}:
            yield one.get("message")
    for _, one in _list_entries(status, "history")[-1:]:
        yield one.get("outcome") != "Promoted" and one.get("cause")


def _list_entries(status: Plain, part: str) -> list[tuple[str, Plain]]:
    if isinstance(value := status.get(part), list):
        return [(f"status.{part}[{place}]", one) for place, one in enumerate(value)]
    return [(f"status.{part}", value)] if value else []


def _list_places(status: Plain) -> Iterator[tuple[str, Plain, str]]:
    """Yield the path, the mapping and the key of each field that can have an error."""
    yield from ((f"status.{key}", status, key) for key in ("message", "decided") if status.get(key))
    for part, keys in _FIELDS.items():
        for path, owner in _list_entries(status, part):
            yield from ((f"{path}.{key}", owner, key) for key in keys if owner.get(key))
