"""Every admission rule, checked on a real API server."""

from collections.abc import Iterator

import pytest
from sluice_core.api.crd import RESOURCES
from sluice_core.api.validation.validate import RULES
from support.admission.corpus import CASES, Case
from support.admission.objects import Document, deployment
from support.eventually import eventually
from support.kube.control_plane import ControlPlane
from support.kube.sluice_kinds import Admission, install_kinds, without_rules

KNOWN = {rule.name: rule for rule in RULES}
PLURALS = {resource.whole.__name__: resource.plural for resource in RESOURCES}
STILL = [case for case in CASES if case.before is None]
MOVING = [case for case in CASES if case.before is not None]


def name_of(case: Case) -> str:
    return case.rule


def plural_of(case: Case) -> str:
    return PLURALS[case.accepted["kind"]]


@pytest.fixture(scope="module")
def admission(control_plane: ControlPlane) -> Iterator[Admission]:
    install_kinds(control_plane)
    with control_plane.client() as client:
        yield Admission(client, "default")


def told_by(answer: str) -> list[str]:
    """Return the rules whose message appears in a response."""
    return [rule.name for rule in RULES if rule.message in answer]


def test_every_rule_has_a_valid_and_an_invalid_case() -> None:
    assert {case.rule for case in CASES} == {rule.name for rule in RULES}


@pytest.mark.parametrize("case", STILL, ids=name_of)
def test_an_object_that_satisfies_the_rule_is_admitted(case: Case, admission: Admission) -> None:
    assert admission.says(case.accepted, plural_of(case)) == ""


@pytest.mark.parametrize("case", STILL, ids=name_of)
def test_an_object_that_violates_the_rule_gets_only_its_message(
    case: Case, admission: Admission
) -> None:
    answer = admission.says(case.refused, plural_of(case))
    assert told_by(answer) == [case.rule], answer


@pytest.mark.parametrize("case", MOVING, ids=name_of)
def test_a_change_that_satisfies_the_rule_is_admitted(
    case: Case, admission: Admission, namespace: str
) -> None:
    assert (
        admission.within(namespace).says_to_change(case.before, case.accepted, plural_of(case))
        == ""
    )


@pytest.mark.parametrize("case", MOVING, ids=name_of)
def test_a_change_that_violates_the_rule_gets_its_message(
    case: Case, admission: Admission, namespace: str
) -> None:
    answer = admission.within(namespace).says_to_change(case.before, case.refused, plural_of(case))
    assert told_by(answer) == [case.rule], answer


def named(name: str, **backend: str) -> Document:
    return deployment(backend=backend) | {"metadata": {"name": name}}


@pytest.mark.parametrize("backend", [{"type": "SeldonV1"}, {"isolation": "Server"}], ids=str)
def test_a_new_name_that_is_invalid_for_a_service_is_rejected_with_the_reason(
    backend, admission
) -> None:
    said = admission.says(named("7-day-churn", **backend), "modeldeployments")
    assert told_by(said) == ["name-fits-a-service"], said
    assert admission.says(named("churn-7-day", **backend), "modeldeployments") == ""


@pytest.mark.parametrize(
    ("rule", "named"),
    [
        ("analysis-names-known-gates", "eror"),
        ("experiment-names-a-known-gate", "fastest"),
        ("pairs-need-a-mirror", "pairs"),
        ("shares-need-a-weight", "split"),
    ],
)
def test_the_gate_that_breaks_a_rule_is_named(rule: str, named: str, admission: Admission) -> None:
    case = next(case for case in STILL if case.rule == rule)
    assert f"{KNOWN[rule].message}: {named}" in admission.says(case.refused, plural_of(case))


def test_an_object_that_predates_the_rule_can_still_be_changed(
    control_plane: ControlPlane, admission: Admission, namespace: str
) -> None:
    place, old = admission.within(namespace), named("7-day-churn", type="SeldonV1")
    with without_rules(control_plane, [rule.message for rule in RULES if rule.allows_existing]):
        eventually(lambda: place.creates(old), within=30)
    eventually(lambda: place.says(named("8-day-churn", type="SeldonV1")), within=30)
    changed = named("7-day-churn", type="SeldonV1")
    changed["spec"]["model"]["uri"] = "s3://models/churn/2"
    assert place.says_to_edit(changed, "modeldeployments", "7-day-churn") == ""
