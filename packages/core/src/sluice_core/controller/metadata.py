"""Metadata of a ModelDeployment: generation, deletion and finalizers."""

import hashlib

from sluice_kube.interface import Plain
from sluice_kube.resources import FINALIZER, MODEL_DEPLOYMENT, Object, annotations_of, labels_of

RESTORING_ANNOTATION = "sluice.dev/restoring"
"""Set by `sluice backup restore` until a deployment's status and records are restored."""
AUTHOR_ANNOTATION = "sluice.dev/applied-by"
VELERO_LABEL = "velero.io/restore-name"
"""Set by Velero on each object that it restores. By default, it does not restore the status."""


def describe_author(user: str, uri: str) -> Plain:
    """Return the annotation that names who has applied a model. It is not authenticated."""
    return {AUTHOR_ANNOTATION: f"{_hash(uri)} {user}"}


def find_author(body: Object, uri: str) -> str:
    """Return who has applied a model, or "" if the annotation is missing or names another model."""
    key, _, user = annotations_of(body).get(AUTHOR_ANNOTATION, "").partition(" ")
    return str(user) if key == _hash(uri) else ""


def _hash(uri: str) -> str:
    return hashlib.sha256(uri.encode()).hexdigest()[:12]


def generation(body: Object) -> int:
    """Return the object's generation, which increases with each change to the spec."""
    return int(body["metadata"].get("generation", 0))


def finalizer_patch(body: Object) -> Plain:
    """Return a patch that adds the operator's finalizer to exactly this object version."""
    metadata = body["metadata"]
    return {
        "apiVersion": MODEL_DEPLOYMENT.api_version,
        "kind": MODEL_DEPLOYMENT.kind,
        "metadata": {
            "name": metadata["name"],
            "namespace": metadata["namespace"],
            "uid": metadata["uid"],
            "resourceVersion": metadata["resourceVersion"],
            "finalizers": [FINALIZER],
        },
    }


def is_deleted(body: Object) -> bool:
    """Return whether the object is deleted and waiting for its finalizers."""
    return bool(body["metadata"].get("deletionTimestamp"))


def is_from_velero(body: Object) -> bool:
    """Return whether Velero has restored the object."""
    return VELERO_LABEL in labels_of(body)


def is_restoring(body: Object) -> bool:
    """Return whether a restore is in progress. Without its status, the object would look new."""
    return RESTORING_ANNOTATION in annotations_of(body) and not is_deleted(body)
