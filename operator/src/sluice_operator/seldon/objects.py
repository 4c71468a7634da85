"""One wanted object, and what it takes to make the present one like it. Pure.

Others write into our objects too: Seldon adds finalizers, defaults and canonical spellings. What we
do not own stays as it is; what we own is exactly as wanted, also where it should be absent.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from decimal import Decimal, InvalidOperation
from types import MappingProxyType
from typing import Any

from sluice_kube.interface import Plain
from sluice_kube.resources import DEPLOYMENT_LABEL, EPOCH_ANNOTATION, MANAGED_BY, Kind, Object

from sluice_operator.api.v1alpha1 import API_VERSION, KIND
from sluice_operator.seldon.target import DeploymentTarget

ANNOTATION_PREFIX = "sluice.dev/"
"""Every annotation that begins so is ours: absent from the wanted object, it goes."""
STORAGE_ANNOTATION = "sluice.dev/storage-uri"
"""Where the model of the object lay when it was first asked for; never looked up again."""
REVISION_ANNOTATION = "sluice.dev/revision"
"""The revision whose package an object carries."""
UNUSED_ANNOTATION = "sluice.dev/unused-since"
"""Since when nothing wants or routes to the object; it goes a little later."""

_SUFFIXES: Mapping[str, Decimal] = MappingProxyType(
    {f"{letter}": Decimal(1000) ** power for power, letter in enumerate(("", "k", "M", "G", "T"))}
    | {f"{letter}i": Decimal(1024) ** power for power, letter in enumerate("KMGT", start=1)}
    | {"m": Decimal("0.001")}
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Template:
    """An object of the same kind, and what a new one takes over from it."""

    name: str
    otherwise: Mapping[str, Any]
    """Fields to take over, and what they are where there is no such object."""

    def fields(self, present: Object | None) -> Plain:
        """What the new object begins with."""
        spec = (present or {}).get("spec") or {}
        taken = {key: spec.get(key, value) for key, value in self.otherwise.items()}
        return {key: value for key, value in taken.items() if value is not None}


@dataclass(frozen=True, slots=True, kw_only=True)
class DesiredObject:
    """One object as it should be; None in the spec stands for an absent field."""

    kind: Kind
    name: str
    spec: Plain
    annotations: Mapping[str, str] = field(default_factory=dict)
    epoch: int
    fenced: bool = False
    """Whether a newer routing rewrites the object even where nothing else in it changes."""
    template: Template | None = None
    """What a new object takes over; afterwards it is left alone."""


def new_object(
    desired: DesiredObject, target: DeploymentTarget, like: Object | None = None
) -> Plain:
    """The object to create, with what it takes over from `like`."""
    begun = desired.template.fields(like) if desired.template else {}
    return {
        "apiVersion": desired.kind.api_version,
        "kind": desired.kind.kind,
        "metadata": {
            "namespace": target.namespace,
            "name": desired.name,
            **_own_metadata(desired, target),
        },
        "spec": merge(begun, desired.spec),
    }


def patched_object(
    present: Object, desired: DesiredObject, target: DeploymentTarget
) -> Plain | None:
    """The present object made as wanted; None if it already is."""
    metadata, ours = present["metadata"], _own_metadata(desired, target)
    annotations = _merge_annotations(metadata.get("annotations") or {}, desired)
    after = {
        **metadata,
        **ours,
        "labels": {**(metadata.get("labels") or {}), **ours["labels"]},
        "annotations": annotations,
    }
    spec = merge(present.get("spec") or {}, desired.spec)
    stale = desired.fenced and epoch_of(present) != desired.epoch
    if not stale and spec == present.get("spec") and _has_metadata(metadata, after):
        return None
    annotations[EPOCH_ANNOTATION] = str(desired.epoch)
    return {**present, "metadata": after, "spec": spec}


def epoch_of(body: Object) -> int:
    """Number of the routing that the object was written for; -1 if none is known."""
    text = annotation(body, EPOCH_ANNOTATION)
    return int(text) if text.isdecimal() else -1


def read_owner_uid(body: Object) -> str:
    """Uid of the object that it was made for; empty if it has no owner."""
    owners = body["metadata"].get("ownerReferences") or ()
    return next((str(owner["uid"]) for owner in owners), "")


def annotation(body: Object, key: str) -> str:
    """The annotation, empty if there is none."""
    return str((body["metadata"].get("annotations") or {}).get(key, ""))


def is_ours(body: Object, deployment: str) -> bool:
    """Whether Sluice made the object for this deployment."""
    labels = body["metadata"].get("labels") or {}
    managed = all(labels.get(key) == value for key, value in MANAGED_BY.items())
    return managed and labels.get(DEPLOYMENT_LABEL) == deployment


def is_terminating(body: Object) -> bool:
    """Whether the object was deleted and waits for its finalizers."""
    return bool(body["metadata"].get("deletionTimestamp"))


def merge(present: Any, wanted: Any) -> Any:
    """The present value with the wanted one written over it."""
    if isinstance(wanted, Mapping):
        return _merge_fields(present if isinstance(present, Mapping) else {}, wanted)
    if _are_mappings(wanted):
        return _merge_items(present if _are_mappings(present) else [], wanted)
    return list(wanted) if isinstance(wanted, tuple) else wanted


def _merge_fields(present: Mapping[str, Any], wanted: Mapping[str, Any]) -> Plain:
    after = dict(present)
    for key, value in wanted.items():
        if value is None:  # what says nothing (0, false, "") is as good as absent
            if after.get(key):
                del after[key]
        elif not (key == "memory" and _same_quantity(after.get(key), value)):
            after[key] = merge(after.get(key), value)
    return after


def _same_quantity(present: Any, wanted: Any) -> bool:
    """Whether two spellings mean one amount: Seldon writes 0.5Gi back as 512Mi."""
    try:
        return present is not None and _parse_quantity(str(present)) == _parse_quantity(str(wanted))
    except (InvalidOperation, KeyError):
        return False


def _parse_quantity(text: str) -> Decimal:
    number = text.rstrip("kKMGTim")
    return Decimal(number) * _SUFFIXES[text[len(number) :]]


def _are_mappings(value: Any) -> bool:
    return isinstance(value, list | tuple) and all(isinstance(one, Mapping) for one in value)


def _merge_items(present: Sequence[Plain], wanted: Sequence[Plain]) -> list[Plain]:
    """Items are the same if they have the same name, or the same index where none has a name.

    One that is there as wanted stays so: several mounts of one volume share its name.
    """
    known = {one.get("name", index): one for index, one in enumerate(present)}
    return [
        merge(one if one in present else known.get(one.get("name", index), {}), one)
        for index, one in enumerate(wanted)
    ]


def _own_metadata(desired: DesiredObject, target: DeploymentTarget) -> Plain:
    owner = {
        "apiVersion": API_VERSION,
        "kind": KIND,
        "name": target.deployment,
        "uid": target.owner_uid,
        "controller": True,
        "blockOwnerDeletion": False,
    }
    annotations = {**desired.annotations, EPOCH_ANNOTATION: str(desired.epoch)}
    return {
        "labels": {**MANAGED_BY, DEPLOYMENT_LABEL: target.deployment},
        "annotations": annotations,
        **({"ownerReferences": [owner]} if target.owner_uid else {}),
    }


def _merge_annotations(present: Mapping[str, str], desired: DesiredObject) -> dict[str, str]:
    """Those of others, and ours as wanted; the epoch stays until something is written."""
    kept = {
        key: value
        for key, value in present.items()
        if key == EPOCH_ANNOTATION or not key.startswith(ANNOTATION_PREFIX)
    }
    return kept | dict(desired.annotations)


def _has_metadata(before: Mapping[str, Any], after: Mapping[str, Any]) -> bool:
    """Whether metadata already say what they should."""
    empty: Mapping[str, Any] = MappingProxyType({})
    return all(
        (before.get(key) or empty) == (after.get(key) or empty)
        for key in ("labels", "annotations", "ownerReferences")
    )
