"""What is wanted of a deployment in a cluster: its object, and the templates that it names."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from sluice_kube.resources import (
    CLUSTER_GATE_TEMPLATE,
    GATE_TEMPLATE,
    Kind,
    Object,
    name_of,
    namespace_of,
)

from sluice_operator.api.gate_templates import Template, Templates, index_templates, resolve_spec
from sluice_operator.api.load import parse, parse_template
from sluice_operator.api.v1alpha1 import Spec, TemplateKind
from sluice_operator.errors import SpecError
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.rollout.status import Status

_KINDS: Mapping[str, Kind] = {
    TemplateKind.GATE_TEMPLATE: GATE_TEMPLATE,
    TemplateKind.CLUSTER_GATE_TEMPLATE: CLUSTER_GATE_TEMPLATE,
}
Basis = tuple[int, tuple[str, ...]]
"""Generation of the deployment, and the version of each template that it names."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DesiredSpec:
    """What one pass goes by."""

    spec: Spec
    """Templates brought in, and what was left out filled in."""
    basis: Basis
    """What it was made from."""
    template_error: str = ""
    """Why it is not what the object asks for now: a template is missing, or breaks a rule."""
    is_frozen: bool = False
    """Whether it was not known before, either, what was wanted."""


def resolve_desired_spec(
    body: Object, store: ObjectCache, status: Status, before: DesiredSpec | None, kept: Spec | None
) -> DesiredSpec:
    """What to go by now; what cannot be had does not disarm the gates of a rollout under way.

    Args:
        body: The ModelDeployment.
        store: Where its templates are.
        status: Where it stands.
        before: Whin the last pass went by.
        kept: What the last process went by, if it borrowed gates.

    Raises:
        SpecError: The object is unreadable, and nothing was wanted before.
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
    except SpecError as unmet:
        if last is not None:
            return DesiredSpec(spec=last, basis=basis, template_error=str(unmet))
        still = freeze_spec(own, status)
        return DesiredSpec(spec=still, basis=basis, template_error=str(unmet), is_frozen=True)


def freeze_spec(spec: Spec, status: Status) -> Spec:
    """The model that is there, suspended, under those gates that are known.

    Harm is still acted upon, and a first model still adopted: nothing could be compared with it.
    """
    held = status.candidate or status.stable
    model = spec.model
    if held is not None:
        model = model.model_copy(
            update={"uri": held.uri, "digest": held.digest, "requirements": held.requirements}
        )
    return spec.model_copy(update={"suspend": True, "gate_templates": (), "model": model})


def uses_templates(body: Object) -> bool:
    """Whether the deployment names templates."""
    return any(_named(body))


def uses_template(body: Object, kind: Kind, template: Object) -> bool:
    """Whether the deployment names this template."""
    here = not kind.namespaced or namespace_of(body) == namespace_of(template)
    return here and (kind.kind, name_of(template)) in set(_named(body))


def document_of(body: Object) -> Mapping[str, Any]:
    """The object as a person has written it."""
    metadata = {"name": name_of(body)}
    return {key: body[key] for key in ("apiVersion", "kind", "spec")} | {"metadata": metadata}


def _named(body: Object) -> Iterator[tuple[str, str]]:
    """Kind and name of each template that a deployment names."""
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
    """Those that are there.

    Raises:
        SpecError: One of them is unreadable.
    """
    found = (one for one in _referenced_templates(body, store) if one is not None)
    return index_templates(tuple(_template(one) for one in found))


def _template(body: Object) -> Template:
    try:
        return parse_template(document_of(body))
    except SpecError as wrong:
        raise SpecError(f"{body['kind']} {name_of(body)!r}: {wrong}", code=wrong.code) from wrong
