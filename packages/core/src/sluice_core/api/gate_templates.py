"""Merge the gates of templates into the deployments that reference them."""

from collections.abc import Iterable, Iterator, Mapping
from types import MappingProxyType

from sluice_core.api.defaults import apply_defaults
from sluice_core.api.gate import MAX_GATES, Gate
from sluice_core.api.v1alpha1 import (
    ClusterGateTemplate,
    GateTemplate,
    Spec,
    TemplateKind,
    TemplateRef,
)
from sluice_core.api.validation.validate import validate_spec
from sluice_core.errors import Problem, SpecError

Template = GateTemplate | ClusterGateTemplate
Templates = Mapping[tuple[TemplateKind, str], tuple[Gate, ...]]
"""The gates of each template that a deployment can reference, by kind and name."""
NO_TEMPLATES: Templates = MappingProxyType({})


class MissingTemplateError(SpecError):
    """A referenced template does not exist. No new rollout starts until it does."""


def index_templates(templates: Iterable[Template]) -> Templates:
    """Return the gates of each template by kind and name."""
    return {(TemplateKind(t.kind), t.metadata.name): t.spec.gates for t in templates}


def resolve_spec(spec: Spec, templates: Templates = NO_TEMPLATES) -> Spec:
    """Return the spec with template gates and defaults applied.

    Raises:
        SpecError: A template is missing, or the merged gates violate a rule.
    """
    return apply_defaults(merge_template_gates(spec, templates))


def merge_template_gates(spec: Spec, templates: Templates) -> Spec:
    """Return the spec with its template gates merged in. The first gate of each name wins.

    Raises:
        MissingTemplateError: A template is missing.
        SpecError: The merged gates violate an admission rule.
    """
    if not spec.gate_templates:
        return spec
    if missing := tuple(_find_missing(spec, templates)):
        raise MissingTemplateError.from_problems(missing)
    borrowed = (gate for ref in spec.gate_templates for gate in templates[_key(ref)])
    gates = {gate.name: gate for gate in spec.gates}
    for gate in borrowed:
        gates.setdefault(gate.name, gate)
    whole = spec.model_copy(update={"gates": tuple(gates.values()), "gate_templates": ()})
    if broken := tuple(_find_violations(whole)):
        raise SpecError.from_problems(
            one.with_prefix("after merging gateTemplates: ") for one in broken
        )
    return whole


def _key(ref: TemplateRef) -> tuple[TemplateKind, str]:
    return ref.kind, ref.name


def _find_missing(spec: Spec, templates: Templates) -> Iterator[Problem]:
    for i, ref in enumerate(spec.gate_templates):
        if _key(ref) not in templates:
            field = f"spec.gateTemplates[{i}]"
            yield Problem(
                code="MissingTemplate",
                field=field,
                message=f"{field}: {ref.kind} {ref.name!r} does not exist; create it, or remove the"
                " reference",
            )


def _find_violations(whole: Spec) -> Iterator[Problem]:
    yield from validate_spec(whole)
    if len(whole.gates) > MAX_GATES:
        yield Problem(
            code="TooManyGates",
            field="spec.gates",
            message=f"spec.gates: there are {len(whole.gates)} gates, but the maximum is"
            f" {MAX_GATES}; remove some",
        )
