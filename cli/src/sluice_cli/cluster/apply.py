"""`sluice apply` and `sluice delete` in a cluster."""

from dataclasses import replace
from pathlib import Path

from rich.markup import escape
from sluice.services.cluster.objects import ClusterObjects
from sluice.services.cluster.presence import warn_if_not_installed
from sluice.services.object_names import DEPLOYMENT, parse_object_name
from sluice.services.target import Target, format_hint
from sluice_core.api.gate_templates import Template
from sluice_core.api.load import load_documents
from sluice_core.api.v1alpha1 import ModelDeployment, TemplateKind
from sluice_core.errors import SpecError
from sluice_kube.resources import CLUSTER_GATE_TEMPLATE, MODEL_DEPLOYMENT, name_of, namespace_of
from sluice_operator.controller.rollouts import Rollouts
from sluice_operator.laptop.home import TEMPLATES

from sluice_cli.output import print_line


def apply_in_cluster(file: Path, target: Target) -> None:
    """Apply the objects in a file, templates first, and print their names.

    Raises:
        SpecError: The file is invalid, is for another namespace, or references a missing template.
            Nothing is applied in that case.
    """
    wanted = load_documents(file)
    documents: list[ModelDeployment | Template] = [*wanted.templates, *wanted.deployments]
    target = replace(target, namespace=_choose_namespace(file, documents, target.namespace))
    objects = ClusterObjects(target)
    for one in wanted.deployments:
        try:
            objects.in_force(one.spec, wanted.gates)
        except SpecError as error:
            raise SpecError(f"{one.metadata.name}: {error}", code=error.code) from error
    warn_if_not_installed(target)
    for document in documents:
        is_deployment = isinstance(document, ModelDeployment)
        kind = MODEL_DEPLOYMENT if is_deployment else TEMPLATES[TemplateKind(document.kind)]
        # Send only what the file specifies, as kubectl does.
        body = document.model_dump(
            mode="json", by_alias=True, exclude_none=True, exclude_unset=True
        )
        objects.put(kind, body)
        print_line(f"{kind.kind.lower()}/{document.metadata.name} applied")
    for one in wanted.deployments:
        watch = format_hint(target, "rollout", "watch", one.metadata.name)
        print_line(escape(f"to follow the rollout, run {watch}"))


def _choose_namespace(file: Path, documents: list[ModelDeployment | Template], given: str) -> str:
    """Return the namespace that -n and the file agree on, or an empty string if there is none."""
    for one in documents:
        stated = str((one.metadata.model_extra or {}).get("namespace") or "")
        if one.kind == CLUSTER_GATE_TEMPLATE.kind or not stated:
            continue
        if given not in {"", stated}:
            raise SpecError(
                f"{file}: {one.metadata.name} has metadata.namespace {stated}, but the file is"
                f" being applied to {given}; change or remove that field, or use `-n {stated}`",
                code="NamespaceMismatch",
            )
        given = stated
    return given


def delete_in_cluster(name: str, target: Target) -> None:
    """Delete a deployment or a template.

    Raises:
        SpecError: There is no such object, or a deployment still references the template.
    """
    template, plain = parse_object_name(name)
    objects = ClusterObjects(target)
    if template is not None:
        _delete_template(objects, template, plain)
        print_line(f"{template.lower()}/{plain} deleted")
        return
    rollouts = Rollouts(cluster=objects.api, namespace=objects.namespace)
    if plain not in rollouts.names():
        warn_if_not_installed(target)
        raise SpecError(
            f"{plain}: deployment not found in namespace {objects.namespace}; existing deployments:"
            f" {', '.join(rollouts.names()) or 'none'}",
            code="DeploymentNotFound",
        )
    objects.api.delete(MODEL_DEPLOYMENT, objects.namespace, plain)
    print_line(f"{DEPLOYMENT}/{plain} is being deleted")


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
            f"{kind} {name} is still used by {', '.join(users)}; remove it from their"
            " spec.gateTemplates, or delete those deployments first",
            code="TemplateInUse",
        )
    objects.api.delete(TEMPLATES[kind], scope, name)
