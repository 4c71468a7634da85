"""Desired objects, and the changes that make an existing object match them. No I/O.

Others also write to these objects: they add finalizers and defaults and normalize values. Fields
that Sluice does not own are preserved. Fields that it owns are set or removed to match the desired
object.

An unused object is marked first and deleted shortly afterwards. This lets in-flight requests
finish, and an operator that lost the lease in between finds that the object has changed.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from decimal import Decimal, InvalidOperation
from types import MappingProxyType
from typing import Any

from sluice_base.times import parse_timestamp
from sluice_core.api.v1alpha1 import API_VERSION, KIND
from sluice_kube.interface import Plain
from sluice_kube.resources import (
    DEPLOYMENT_LABEL,
    EPOCH_ANNOTATION,
    MANAGED_BY,
    Kind,
    Object,
    annotations_of,
    labels_of,
)

from sluice_operator.backend.target import DeploymentTarget
from sluice_operator.kube.rbac import SERVER_TEMPLATE

ANNOTATION_PREFIX = "sluice.dev/"
"""The prefix of Sluice's annotations. Any that the desired object lacks are removed."""
STORAGE_ANNOTATION = "sluice.dev/storage-uri"
"""The model's URI when it was first resolved. It is never resolved again."""
REVISION_ANNOTATION = "sluice.dev/revision"
"""The revision whose package an object serves."""
UNUSED_ANNOTATION = "sluice.dev/unused-since"
"""When the object became unused and unrouted. It is deleted shortly afterwards."""

TRIED_ANNOTATION = "sluice.dev/tried"
"""When a model that failed to load was retried."""
SERVER_LABEL = {"app.kubernetes.io/name": SERVER_TEMPLATE}
"""Marks the objects of the Kubernetes backend."""

_SUFFIXES: Mapping[str, Decimal] = MappingProxyType(
    {f"{letter}": Decimal(1000) ** power for power, letter in enumerate(("", "k", "M", "G", "T"))}
    | {f"{letter}i": Decimal(1024) ** power for power, letter in enumerate("KMGT", start=1)}
    | {"m": Decimal("0.001")}
)

DRAIN_TIME = timedelta(seconds=5)
"""The delay between the removal of a revision's last route and its deletion."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Template:
    """An object of the same kind from which a new object inherits fields."""

    name: str
    otherwise: Mapping[str, Any]
    """The fields to inherit, with the defaults to use if the template lacks them."""

    def fields(self, present: Object | None) -> Plain:
        """Return the initial spec fields of the new object."""
        spec = (present or {}).get("spec") or {}
        taken = {key: spec.get(key, value) for key, value in self.otherwise.items()}
        return {key: value for key, value in taken.items() if value is not None}


@dataclass(frozen=True, slots=True, kw_only=True)
class DesiredObject:
    """The desired state of one object. None in the spec means that the field is absent."""

    kind: Kind
    name: str
    spec: Plain
    section: str = "spec"
    """The field that holds `spec`, which is `data` in a ConfigMap."""
    replaced: tuple[str, ...] = ()
    """The fields of `spec` that overwrite the present ones instead of being merged with them."""
    labels: Mapping[str, str] = field(default_factory=dict)
    annotations: Mapping[str, str] = field(default_factory=dict)
    epoch: int
    fenced: bool = False
    """Whether a new epoch rewrites the object even if nothing else changes."""
    template: Template | None = None
    """The source of inherited fields. It applies only when the object is created."""


def new_object(
    desired: DesiredObject, target: DeploymentTarget, like: Object | None = None
) -> Plain:
    """Return the object to create, with the fields that it inherits from `like`."""
    begun = desired.template.fields(like) if desired.template else {}
    return {
        "apiVersion": desired.kind.api_version,
        "kind": desired.kind.kind,
        "metadata": {
            "namespace": target.namespace,
            "name": desired.name,
            **_own_metadata(desired, target),
        },
        desired.section: merge(begun, desired.spec),
    }


def patched_object(
    present: Object, desired: DesiredObject, target: DeploymentTarget
) -> Plain | None:
    """Return the object updated to its desired state, or None if it already matches."""
    metadata, ours = present["metadata"], _own_metadata(desired, target)
    annotations = _merge_annotations(metadata.get("annotations") or {}, desired)
    after = {
        **metadata,
        **ours,
        "labels": {**(metadata.get("labels") or {}), **ours["labels"]},
        "annotations": annotations,
    }
    spec = merge(present.get(desired.section) or {}, desired.spec)
    spec |= {key: desired.spec[key] for key in desired.replaced}
    stale = desired.fenced and epoch_of(present) != desired.epoch
    if not stale and spec == present.get(desired.section) and _has_metadata(metadata, after):
        return None
    annotations[EPOCH_ANNOTATION] = str(desired.epoch)
    return {**present, "metadata": after, desired.section: spec}


def epoch_of(body: Object) -> int:
    """Return the epoch of the routing that the object was written for, or -1 if unknown."""
    text = annotation(body, EPOCH_ANNOTATION)
    return int(text) if text.isdecimal() else -1


def read_owner_uid(body: Object) -> str:
    """Return the UID of the object's owner, or "" if it has none."""
    owners = body["metadata"].get("ownerReferences") or ()
    return next((str(owner["uid"]) for owner in owners), "")


def annotation(body: Object, key: str) -> str:
    """Return an annotation's value, or "" if it is missing."""
    return str(annotations_of(body).get(key, ""))


def is_ours(body: Object, deployment: str) -> bool:
    """Return whether Sluice created the object for this deployment."""
    labels = labels_of(body)
    managed = all(labels.get(key) == value for key, value in MANAGED_BY.items())
    return managed and labels.get(DEPLOYMENT_LABEL) == deployment


def is_model_server(body: Object) -> bool:
    """Return whether the object belongs to the Kubernetes backend."""
    return bool(SERVER_LABEL.items() <= labels_of(body).items())


def is_terminating(body: Object) -> bool:
    """Return whether the object is deleted and waiting for its finalizers."""
    return bool(body["metadata"].get("deletionTimestamp"))


def merge(present: Any, wanted: Any) -> Any:
    """Return the present value with the wanted value merged over it."""
    if isinstance(wanted, Mapping):
        return _merge_fields(present if isinstance(present, Mapping) else {}, wanted)
    if _are_mappings(wanted):
        return _merge_items(present if _are_mappings(present) else [], wanted)
    return list(wanted) if isinstance(wanted, tuple) else wanted


def _merge_fields(present: Mapping[str, Any], wanted: Mapping[str, Any]) -> Plain:
    after = dict(present)
    for key, value in wanted.items():
        if value is None:  # a zero value (0, false, "") counts as absent
            if after.get(key):
                del after[key]
        elif not (key == "memory" and _same_quantity(after.get(key), value)):
            after[key] = merge(after.get(key), value)
    return after


def _same_quantity(present: Any, wanted: Any) -> bool:
    """Return whether two quantities are equal. Seldon rewrites 0.5Gi as 512Mi."""
    try:
        return present is not None and parse_quantity(str(present)) == parse_quantity(str(wanted))
    except (InvalidOperation, KeyError):
        return False


def parse_quantity(text: str) -> Decimal:
    """Parse a Kubernetes quantity, such as `512Mi`."""
    number = text.rstrip("kKMGTim")
    return Decimal(number) * _SUFFIXES[text[len(number) :]]


def _are_mappings(value: Any) -> bool:
    return isinstance(value, list | tuple) and all(isinstance(one, Mapping) for one in value)


def _merge_items(present: Sequence[Plain], wanted: Sequence[Plain]) -> list[Plain]:
    """Merge list items by name, or by index if they have no name.

    An item that already matches is kept as it is, because mounts of one volume share a name.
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
        "labels": {**desired.labels, **MANAGED_BY, DEPLOYMENT_LABEL: target.deployment},
        "annotations": annotations,
        **({"ownerReferences": [owner]} if target.owner_uid else {}),
    }


def _merge_annotations(present: Mapping[str, str], desired: DesiredObject) -> dict[str, str]:
    """Return foreign annotations plus the desired ones. The epoch changes only on a write."""
    kept = {
        key: value
        for key, value in present.items()
        if key == EPOCH_ANNOTATION or not key.startswith(ANNOTATION_PREFIX)
    }
    return kept | dict(desired.annotations)


def _has_metadata(before: Mapping[str, Any], after: Mapping[str, Any]) -> bool:
    """Return whether the labels, annotations and owner references already match."""
    empty: Mapping[str, Any] = MappingProxyType({})
    return all(
        (before.get(key) or empty) == (after.get(key) or empty)
        for key in ("labels", "annotations", "ownerReferences")
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class Removal:
    """An unused object: deleted now if `marked` is set, and marked otherwise."""

    kind: Kind
    body: Object
    marked: bool
    finalizer: str = ""
    """The finalizer to remove if the object is already being deleted."""


def plan_removal(kind: Kind, body: Object, now: datetime) -> Removal | None:
    """Return the next step for an unused object, or None while it drains."""
    since = parse_timestamp(annotation(body, UNUSED_ANNOTATION))
    if since is None or since > now:  # or the clock was set back
        return Removal(kind=kind, body=body, marked=False)
    return Removal(kind=kind, body=body, marked=True) if now - since >= DRAIN_TIME else None
