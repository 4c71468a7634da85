"""Gate templates: which gates apply when a deployment has its own and also references templates."""

from pathlib import Path

import yaml
from sluice_core.api.gate_templates import (
    index_templates,
    merge_template_gates,
    resolve_spec,
)
from sluice_core.api.load import load, load_documents, parse, parse_template
from sluice_core.api.v1alpha1 import Spec, TemplateKind
from sluice_core.errors import SpecError
from support.admission.objects import ERRORS, PAIRS, SLO, deployment, template
from support.messages import raises

HOUSE = template(ERRORS | {"margin": "3"}, SLO)
ALL = template(SLO | {"margin": "0.5"}, {"name": "late", "metric": "LatencyExceedance"})
ALL |= {"kind": "ClusterGateTemplate", "metadata": {"name": "all"}}
TEMPLATES = index_templates(map(parse_template, (HOUSE, ALL)))
REFS = [{"name": "house"}, {"name": "all", "kind": "ClusterGateTemplate"}]


def borrowing(*gates: dict, refs: list[dict] = REFS, **spec) -> Spec:
    return parse(deployment(gates=list(gates), gateTemplates=refs, **spec)).spec


def margins(spec: Spec) -> dict[str, float]:
    return {gate.name: gate.margin for gate in spec.gates}


def test_without_templates_nothing_changes() -> None:
    spec = parse(deployment()).spec
    assert merge_template_gates(spec, TEMPLATES) is spec


def test_own_gates_take_precedence_then_the_first_template() -> None:
    spec = merge_template_gates(borrowing(ERRORS), TEMPLATES)
    assert margins(spec) == {"errors": 2.0, "slo": 0.02, "late": 1.5}


def test_a_merged_spec_has_no_template_references() -> None:
    assert merge_template_gates(borrowing(), TEMPLATES).gate_templates == ()


def test_a_missing_template_is_reported_with_its_field() -> None:
    with raises(SpecError, "MissingTemplate", "GateTemplate", "'nowhere'") as error:
        merge_template_gates(borrowing(refs=[*REFS, {"name": "nowhere"}]), TEMPLATES)
    assert [problem.field for problem in error.value.problems] == ["spec.gateTemplates[2]"]


def test_a_namespaced_template_does_not_match_a_cluster_reference() -> None:
    with raises(SpecError, "MissingTemplate", "ClusterGateTemplate", "'house'"):
        merge_template_gates(
            borrowing(refs=[{"name": "house", "kind": "ClusterGateTemplate"}]), TEMPLATES
        )


def test_merged_gates_that_violate_a_rule_are_rejected() -> None:
    greedy = index_templates([parse_template(template(SLO | {"alpha": "0.045"}))])
    with raises(SpecError, "RuleViolation", "gateTemplates", 0.055, 0.05):
        merge_template_gates(borrowing(ERRORS, refs=[{"name": "house"}]), greedy)


def test_an_analysis_must_name_one_of_the_merged_gates() -> None:
    steps = [{"setWeight": 10}, {"analysis": {"gates": ["slow"]}}]
    asked = borrowing(strategy={"type": "Canary", "steps": steps})
    with raises(SpecError, "RuleViolation", "'slow'", "spec.gates", "errors, late"):
        merge_template_gates(asked, TEMPLATES)


def test_too_many_merged_gates_are_rejected() -> None:
    many = [PAIRS | {"name": f"g{i}", "role": "Observe"} for i in range(32)]
    mirrored = {"type": "Canary", "steps": [{"mirror": {"percent": 9}}, {"setWeight": 9}]}
    house = index_templates([parse_template(template(*many))])
    with raises(SpecError, "TooManyGates", 33, 32):
        merge_template_gates(borrowing(ERRORS, refs=[{"name": "house"}], strategy=mirrored), house)


def test_defaults_are_applied_after_templates_are_merged() -> None:
    spec = resolve_spec(borrowing(strategy={"type": "Canary"}), TEMPLATES)
    assert margins(spec) == {"errors": 3.0, "slo": 0.02, "late": 1.5}
    assert spec.strategy.steps


def test_a_template_is_parsed_as_strictly_as_a_deployment() -> None:
    with raises(SpecError, "UnknownField", "spec.gates[0].marign", "margin"):
        parse_template(template(ERRORS | {"marign": "2"}))
    with raises(SpecError, "DuplicateName", 2, "'errors'"):
        parse_template(template(ERRORS, ERRORS))


def test_a_file_may_hold_templates_and_deployments(tmp_path: Path) -> None:
    path = tmp_path / "all.yaml"
    path.write_text(yaml.safe_dump_all([HOUSE, deployment(), ALL]))
    found = load_documents(path)
    assert [one.metadata.name for one in found.deployments] == ["churn"]
    assert set(found.gates) == {
        (TemplateKind.GATE_TEMPLATE, "house"),
        (TemplateKind.CLUSTER_GATE_TEMPLATE, "all"),
    }
    assert load(path) == found.deployments[0]


def test_loading_one_deployment_from_a_file_with_two_fails(tmp_path: Path) -> None:
    path = tmp_path / "two.yaml"
    path.write_text(yaml.safe_dump_all([deployment(), deployment()]))
    assert len(load_documents(path).deployments) == 2
    with raises(SpecError, "UnexpectedDeploymentCount", 2, "ModelDeployment"):
        load(path)
