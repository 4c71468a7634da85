"""Emulates the API server's field handling: server-side apply, selectors, kinds and copies.

It supports one field manager and atomic lists, which is what Sluice's kinds use. "Fields" are what
apply can write: everything except the status and server-controlled metadata. `finalizers` is a set
and `ownerReferences` is a list keyed by UID. Both are stored as mappings, so that the same
functions handle them. The fields that the manager applied, and so owns, use the same form.
"""

import json
from typing import Any

from sluice_kube.interface import Plain
from sluice_kube.resources import Kind, Object, name_of, namespace_of

WRITABLE_METADATA = ("labels", "annotations", "finalizers", "ownerReferences")
SCALARS = {str, int, float, bool, type(None)}


def merge_fields(live: Plain, applied: Plain) -> Plain:
    """Return the live fields with the applied fields merged over them."""
    both = dict(live)
    for key, value in applied.items():
        before = both.get(key)
        if type(value) is dict and type(before) is dict:
            both[key] = merge_fields(before, value)
        else:
            both[key] = value
    return both


def remove_unapplied(live: Plain, owned: Plain, applied: Plain) -> Plain:
    """Return the live fields without those that are owned but no longer applied.

    An owned mapping that becomes empty is removed too.
    """
    kept = dict(live)
    for key, ours in owned.items():
        below, wanted = kept.get(key), applied.get(key)
        if type(below) is dict and type(ours) is dict:
            kept[key] = remove_unapplied(below, ours, wanted if type(wanted) is dict else {})
            if not kept[key] and key not in applied:
                del kept[key]
        elif key not in applied:
            kept.pop(key, None)
    return kept


def still_owned(owned: Plain, before: Plain, after: Plain) -> Plain:
    """Return the owned fields that another writer left unchanged."""
    ours: Plain = {}
    for key, value in owned.items():
        was, now = before.get(key), after.get(key)
        if was == now:
            ours[key] = value
        elif type(value) is dict and type(was) is dict and type(now) is dict:
            ours[key] = still_owned(value, was, now)
    return ours


def writable_fields(body: Plain) -> Plain:
    """Return the part of an object that apply can write."""
    fields = {key: value for key, value in body.items() if key not in {"metadata", "status"}}
    given = body["metadata"]
    metadata = {name: given[name] for name in WRITABLE_METADATA if given.get(name)}
    if "finalizers" in metadata:
        metadata["finalizers"] = dict.fromkeys(metadata["finalizers"], True)
    if "ownerReferences" in metadata:
        keyed = {reference["uid"]: reference for reference in metadata["ownerReferences"]}
        metadata["ownerReferences"] = keyed
    fields["metadata"] = metadata
    return fields


def build_object(fields: Plain, system: Plain) -> Plain:
    """Build an object from its writable fields and server-controlled metadata."""
    metadata = system | fields["metadata"]
    if "finalizers" in metadata:
        metadata["finalizers"] = list(metadata["finalizers"])
    if "ownerReferences" in metadata:
        metadata["ownerReferences"] = list(metadata["ownerReferences"].values())
    return fields | {"metadata": metadata}


def without_empty_metadata(fields: Plain) -> Plain:
    """Return the fields without empty sets and mappings in the metadata."""
    if all(fields["metadata"].values()):
        return fields
    filled = {name: value for name, value in fields["metadata"].items() if value}
    return fields | {"metadata": filled}


def is_same_spec(one: Plain, other: Plain) -> bool:
    """Return whether two objects differ at most in metadata, which keeps the generation."""
    return one.keys() == other.keys() and all(
        value == other[key] for key, value in one.items() if key != "metadata"
    )


def copy_as_json(value: Any) -> Any:
    """Return a deep copy that contains only JSON types.

    Raises:
        TypeError: The value cannot be serialized as JSON.
    """
    kind = type(value)  # check scalars before recursing: copying dominates a write's time
    if kind is dict:
        return {k: v if type(v) in SCALARS else copy_as_json(v) for k, v in value.items()}
    if kind is list or kind is tuple:
        return [v if type(v) in SCALARS else copy_as_json(v) for v in value]
    return value if kind in SCALARS else json.loads(json.dumps(value))


def set_type_meta(kind: Kind, body: Plain) -> Plain:
    """Set the object's `apiVersion` and `kind` in place, and return it."""
    body["apiVersion"] = kind.api_version
    body["kind"] = kind.kind
    return body


def matches_selector(labels: Plain, selector: str) -> bool:
    """Return whether labels match a selector of `name=value`, `name` and `!name` terms."""
    for part in filter(None, selector.split(",")):
        if part.startswith("!"):
            if part[1:] in labels:
                return False
            continue
        name, has_value, value = part.partition("=")
        if name not in labels or (has_value and labels[name] != value):
            return False
    return True


def object_key(body: Object) -> tuple[str, str]:
    """Return an object's namespace and name."""
    return namespace_of(body), name_of(body)


def format_name(kind: Kind, key: tuple[str, str]) -> str:
    """Return an object's kind and name for messages."""
    return f"{kind.kind} {'/'.join(filter(None, key))}"
