"""Reads, applies and deletes Sluice's objects in a namespace of a cluster."""

import json
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

from sluice_base.text import Text
from sluice_core.api.approval import ModelApproval
from sluice_core.api.attestation import ModelAttestation
from sluice_core.api.gate_templates import Template, Templates, index_templates, resolve_spec
from sluice_core.api.load import Documents, parse_template
from sluice_core.api.v1alpha1 import ModelDeployment, Spec, TemplateKind
from sluice_core.api.validation.governance import GovernanceObject
from sluice_core.errors import SpecError
from sluice_core.types import REGISTRY_PREFIX
from sluice_kube.errors import AlreadyExistsError, ConflictError
from sluice_kube.resources import MODEL_DEPLOYMENT, Kind, Object, name_of, namespace_of
from sluice_operator.controller.desired_spec import document_of
from sluice_operator.controller.rollouts import Rollouts
from sluice_operator.local_mode.home import TEMPLATES

from sluice.services.installation.cluster.presence import warn_if_not_installed
from sluice.services.installation.cluster_services import log_in
from sluice.services.installation.governance_objects import (
    KINDS,
    check_records,
    create_record,
    delete_governance_object,
)
from sluice.services.installation.object_names import DEPLOYMENT, parse_object_name
from sluice.services.installation.replicas import describe_single_replica, read_needed_replicas
from sluice.services.installation.target import Target, name_namespace
from sluice.services.messages.notices import warn

LAST_APPLIED: Final = "kubectl.kubernetes.io/last-applied-configuration"
"""With this annotation, a later `kubectl apply` can remove the fields that `sluice apply` set."""
_ATTEMPTS: Final = 10

_Document = ModelDeployment | Template | GovernanceObject
_KINDS = {kind.kind: kind for kind in (MODEL_DEPLOYMENT, *TEMPLATES.values(), *KINDS.values())}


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


def apply_documents(
    wanted: Documents, source: str, target: Target, on_applied: Callable[[str], None]
) -> Target:
    """Apply objects, deployments last, and return the target with the namespace that they specify.

    Args:
        wanted: The objects.
        source: Where they come from, for messages.
        target: The cluster.
        on_applied: Receives `KIND/NAME` of each object as soon as it is applied.

    Raises:
        SpecError: An object is for another namespace, or references a missing template. Nothing
            is applied in that case.
    """
    documents: list[_Document] = [*wanted.governance, *wanted.templates, *wanted.deployments]
    target = replace(target, namespace=_choose_namespace(source, documents, target.namespace))
    objects = ClusterObjects(target)
    for one in wanted.deployments:
        try:
            objects.in_force(one.spec, wanted.gates)
        except SpecError as error:
            raise SpecError.wrap(error, f"{one.metadata.name}: ") from error
    warn_if_not_installed(target)
    check_records(objects.api, objects.namespace, wanted.governance)
    for document in documents:
        _store(objects, document)
        on_applied(f"{document.kind.lower()}/{document.metadata.name}")
    for one in wanted.deployments:
        problem = describe_single_replica(one.spec.model_dump(mode="json", by_alias=True))
        if problem and read_needed_replicas(objects.api, objects.namespace) > 1:
            warn(f"{one.metadata.name}: {problem}")
        _warn_if_replaceable(one)
    return target


def _warn_if_replaceable(deployment: ModelDeployment) -> None:
    model = deployment.spec.model
    if not (model.digest or model.server or model.uri.startswith(REGISTRY_PREFIX)):
        warn(
            f"{deployment.metadata.name}: if the files at spec.model.uri are overwritten, a"
            " restarted server loads them without a rollout; to prevent that, set spec.model.digest"
            " to the digest in the package's manifest.json"
        )


def _store(objects: ClusterObjects, document: _Document) -> None:
    if isinstance(document, ModelApproval | ModelAttestation):
        create_record(objects.api, objects.namespace, document)
        return
    # Send only what the file specifies, as kubectl does.
    body = document.model_dump(mode="json", by_alias=True, exclude_none=True, exclude_unset=True)
    objects.put(_KINDS[document.kind], body)


def _choose_namespace(source: str, documents: list[_Document], given: str) -> str:
    """Return the namespace that -n and the file agree on, or an empty string if there is none."""
    for one in documents:
        stated = str((one.metadata.model_extra or {}).get("namespace") or "")
        if not _KINDS[one.kind].namespaced or not stated:
            continue
        if given not in {"", stated}:
            raise SpecError(
                f"{source}: {one.metadata.name} has metadata.namespace {stated}, but the file is"
                f" being applied to {given}",
                hint=Text("change or remove that field, or use {}", name_namespace(stated)),
                code="NamespaceMismatch",
            )
        given = stated
    return given


def delete_object(name: str, target: Target) -> str:
    """Delete an object, and describe the result.

    Raises:
        SpecError: There is no such object, or a deployment still references the template.
    """
    kind, plain = parse_object_name(name)
    objects = ClusterObjects(target)
    if isinstance(kind, Kind):
        return delete_governance_object(objects.api, objects.namespace, kind, plain)
    if kind is not None:
        _delete_template(objects, kind, plain)
        return f"{kind.lower()}/{plain} deleted"
    rollouts = Rollouts(cluster=objects.api, namespace=objects.namespace)
    if plain not in rollouts.names():
        warn_if_not_installed(target)
        raise SpecError(
            f"{plain}: deployment not found in namespace {objects.namespace}; existing deployments:"
            f" {', '.join(rollouts.names()) or 'none'}",
            code="DeploymentNotFound",
            params={"deployment": plain},
        )
    objects.api.delete(MODEL_DEPLOYMENT, objects.namespace, plain)
    return f"{DEPLOYMENT}/{plain} is being deleted"


def _delete_template(objects: ClusterObjects, kind: TemplateKind, name: str) -> None:
    scope = objects.scope(TEMPLATES[kind])
    known = [name_of(body) for body in objects.api.list(TEMPLATES[kind], scope)]
    if name not in known:
        raise SpecError(
            f"{name}: {kind} not found in {f'namespace {scope}' if scope else 'the cluster'};"
            f" existing templates: {', '.join(known) or 'none'}",
            code="ObjectNotFound",
        )
    users = [
        f"{namespace_of(body)}/{name_of(body)}"
        for body in objects.api.list(MODEL_DEPLOYMENT, scope)
        for ref in body["spec"].get("gateTemplates") or ()
        if (ref.get("kind", TemplateKind.GATE_TEMPLATE), ref["name"]) == (kind, name)
        and "deletionTimestamp" not in body["metadata"]
    ]
    if users:
        raise SpecError(
            f"{kind} {name} is still used by {', '.join(users)}",
            hint="remove it from their spec.gateTemplates, or delete those deployments first",
            code="TemplateInUse",
        )
    objects.api.delete(TEMPLATES[kind], scope, name)
