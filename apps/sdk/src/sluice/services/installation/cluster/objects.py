"""Reads and writes the ModelDeployments and gate templates of a namespace."""

import json
from contextlib import suppress
from typing import Any, Final

from sluice_core.api.gate_templates import Templates, index_templates, resolve_spec
from sluice_core.api.load import parse_template
from sluice_core.api.v1alpha1 import Spec, TemplateKind
from sluice_core.errors import SpecError
from sluice_kube.errors import AlreadyExistsError, ConflictError
from sluice_kube.resources import MODEL_DEPLOYMENT, Kind, Object, name_of
from sluice_operator.controller.desired_spec import document_of
from sluice_operator.local_mode.home import TEMPLATES

from sluice.services.installation.cluster_services import log_in
from sluice.services.installation.target import Target

LAST_APPLIED: Final = "kubectl.kubernetes.io/last-applied-configuration"
"""With this annotation, a later `kubectl apply` can remove the fields that `sluice apply` set."""
_ATTEMPTS: Final = 10


class ClusterObjects:
    """The objects of one namespace. Each method may raise `ClusterError`."""

    def __init__(self, target: Target) -> None:
        self.api, self.namespace, _ = log_in(target)

    def deployments(self) -> tuple[str, ...]:
        """Return the names of all deployments."""
        return tuple(map(name_of, self.api.list(MODEL_DEPLOYMENT, self.namespace)))

    def scope(self, kind: Kind) -> str:
        """Return the namespace for objects of a kind, which is empty if they have none."""
        return self.namespace if kind.namespaced else ""

    def find_template(self, kind: TemplateKind, name: str) -> Object | None:
        """Return a gate template, or None if it does not exist."""
        return self.api.get(TEMPLATES[kind], self.scope(TEMPLATES[kind]), name)

    def in_force(self, spec: Spec, fresh: Templates) -> Spec:
        """Return the effective spec. The `fresh` templates take precedence over applied ones.

        Raises:
            SpecError: A template is missing, or the combined gates are invalid.
        """
        named = {(ref.kind, ref.name) for ref in spec.gate_templates} - fresh.keys()
        found = filter(None, (self.find_template(*one) for one in sorted(named)))
        applied = index_templates(parse_template(document_of(body)) for body in found)
        return resolve_spec(spec, {**applied, **fresh})

    def put(self, kind: Kind, document: Object) -> None:
        """Create an object, or replace its whole spec. Other tools' metadata is preserved.

        Server-side apply would keep any omitted field that kubectl or a pipeline had set.
        """
        for _ in range(_ATTEMPTS - 1):
            with suppress(ConflictError, AlreadyExistsError):  # the operator also writes to it
                self._write(kind, document)
                return
        self._write(kind, document)

    def _write(self, kind: Kind, document: Object) -> None:
        stated, scope = document["metadata"], self.scope(kind)
        own = {key: stated[key] for key in ("name", "labels", "annotations") if stated.get(key)}
        own |= {"namespace": scope} if scope else {}
        found = self.api.get(kind, scope, name_of(document))
        if found and "deletionTimestamp" in found["metadata"]:
            raise SpecError(
                f"{name_of(document)} is still being deleted",
                hint="apply it again once it is gone",
                code="ObjectBeingDeleted",
            )
        metadata = _merge_metadata(found["metadata"] if found else {}, own)
        metadata["annotations"][LAST_APPLIED] = json.dumps({**document, "metadata": own})
        body = {"metadata": metadata, "spec": document["spec"]}
        if found:
            self.api.replace(kind, body)
        else:
            self.api.post(kind, body)


def _merge_metadata(current: Object, stated: Object) -> dict[str, Any]:
    """Add the stated labels and annotations, and remove those that only the last apply had."""
    last: Object = {}
    with suppress(KeyError, TypeError, ValueError):
        last = json.loads(current["annotations"][LAST_APPLIED])["metadata"]
    merged = {**current, **stated}
    for field in ("labels", "annotations"):
        dropped = last.get(field) or {}
        kept = {key: text for key, text in current.get(field, {}).items() if key not in dropped}
        merged[field] = kept | stated.get(field, {})
    return merged
