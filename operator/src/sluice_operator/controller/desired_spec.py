"""Resolves the desired spec of a deployment from its object and the templates it references."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from sluice_core.api.gate_templates import Template, Templates, index_templates, resolve_spec
from sluice_core.api.load import parse, parse_template
from sluice_core.api.v1alpha1 import Spec, TemplateKind
from sluice_core.errors import SpecError
from sluice_kube.resources import (
    CLUSTER_GATE_TEMPLATE,
    GATE_TEMPLATE,
    Kind,
    Object,
    name_of,
    namespace_of,
)

from sluice_operator.kube.cache import ObjectCache
from sluice_operator.rollout.revision import use_revision
from sluice_operator.rollout.status import Status

_KINDS: Mapping[str, Kind] = {
    TemplateKind.GATE_TEMPLATE: GATE_TEMPLATE,
    TemplateKind.CLUSTER_GATE_TEMPLATE: CLUSTER_GATE_TEMPLATE,
}
Basis = tuple[int, tuple[str, ...]]
"""The generation of the deployment and the version of each template it references."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DesiredSpec:
    """The spec used in one reconcile pass."""

    spec: Spec
    """The spec with templates merged and defaults applied."""
    basis: Basis
    """The generation and template versions that the spec was built from."""
    template_error: str = ""
    """Why the spec differs from the object's: a template is missing or invalid."""
    is_frozen: bool = False
    """Whether the spec is suspended because no earlier resolved spec was available."""


def resolve_desired_spec(
    body: Object, store: ObjectCache, status: Status, before: DesiredSpec | None, kept: Spec | None
) -> DesiredSpec:
    """Return the spec to use. A missing template does not disable the gates of a rollout.

    Args:
        body: The ModelDeployment.
        store: The cache that holds its templates.
        status: Its current status.
        before: The spec used in the previous pass.
        kept: The spec used by the previous process, if it had gates from templates.

    Raises:
        SpecError: The object is invalid and there is no earlier spec.
    """
    basis = _basis(body, store)
    if before is not None and before.basis == basis and not before.is_frozen:
        return before
    last = before.spec if before is not None and not before.is_frozen else kept
    try:
        own = parse(document_of(body)).spec
    except SpecError:
        if last is None:
            raise
        return DesiredSpec(spec=last, basis=basis)
    try:
        return DesiredSpec(spec=resolve_spec(own, _templates(body, store)), basis=basis)
    except SpecError as error:
        if last is not None:
            return DesiredSpec(spec=last, basis=basis, template_error=str(error))
        still = freeze_spec(own, status)
        return DesiredSpec(spec=still, basis=basis, template_error=str(error), is_frozen=True)


def freeze_spec(spec: Spec, status: Status) -> Spec:
    """Return a suspended spec with the current model and only the deployment's own gates.

    Harm still causes a rollback. A first model is still adopted, because it has no baseline.
    """
    held = status.candidate or status.stable
    kept = use_revision(spec, held) if held else spec
    return kept.model_copy(update={"suspend": True, "gate_templates": ()})


def uses_templates(body: Object) -> bool:
    """Return whether the deployment references any templates."""
    return any(_named(body))


def uses_template(body: Object, kind: Kind, template: Object) -> bool:
    """Return whether the deployment references this template."""
    here = not kind.namespaced or namespace_of(body) == namespace_of(template)
    return here and (kind.kind, name_of(template)) in set(_named(body))


def document_of(body: Object) -> Mapping[str, Any]:
    """Return the user-written part of the object: API version, kind, name and spec."""
    metadata = {"name": name_of(body)}
    return {key: body[key] for key in ("apiVersion", "kind", "spec")} | {"metadata": metadata}


def _named(body: Object) -> Iterator[tuple[str, str]]:
    """Yield the kind and name of each template that a deployment references."""
    for ref in (body.get("spec") or {}).get("gateTemplates") or ():
        yield ref.get("kind", TemplateKind.GATE_TEMPLATE.value), ref.get("name", "")


def _referenced_templates(body: Object, store: ObjectCache) -> Iterator[Object | None]:
    for named, name in _named(body):
        kind = _KINDS.get(named)
        if kind is None:
            yield None
            continue
        yield store.get(kind, namespace_of(body) if kind.namespaced else "", name)


def _basis(body: Object, store: ObjectCache) -> Basis:
    versions = (
        found["metadata"]["resourceVersion"] if found else ""
        for found in _referenced_templates(body, store)
    )
    return int(body["metadata"].get("generation", 0)), tuple(versions)


def _templates(body: Object, store: ObjectCache) -> Templates:
    """Return the referenced templates that exist.

    Raises:
        SpecError: A template is invalid.
    """
    found = (one for one in _referenced_templates(body, store) if one is not None)
    return index_templates(tuple(_template(one) for one in found))


def _template(body: Object) -> Template:
    try:
        return parse_template(document_of(body))
    except SpecError as error:
        raise SpecError(f"{body['kind']} {name_of(body)!r}: {error}", code=error.code) from error
