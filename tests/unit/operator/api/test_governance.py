"""Risk classes, their overrides, and invalid governance objects."""

from dataclasses import replace
from datetime import timedelta

import pytest
from sluice_core.api.governance import DEFAULT_CLASSES
from sluice_core.api.load import parse_documents
from sluice_core.errors import SpecError
from support.admission.objects import PUBLIC_KEY, approval, policy
from support.rollout.specs import spec as build_spec

KEY = {"name": "ci", "use": "Package", "publicKey": PUBLIC_KEY}


def parse_policy(**spec):
    return parse_documents([policy(**spec)]).governance[0].spec


def parse_governance(risk_class):
    return build_spec(governance={"riskClass": risk_class}).governance


HIGH = parse_governance("High").risk_class


def test_a_namespace_matches_a_whole_name_or_pattern():
    spec = parse_policy(namespaces=["prod-*", "bank"])
    names = ("prod-a", "bank", "preprod-a", "bank2")
    assert list(filter(spec.matches, names)) == ["prod-a", "bank"]


@pytest.mark.parametrize(
    ("stated", "expected"), [(None, "Medium"), ("Low", "Medium"), ("High", "High")]
)
def test_a_deployment_can_only_raise_its_class(stated, expected):
    spec = parse_policy(minimumClass="Medium")
    assert spec.resolve_class(parse_governance(stated)) == expected


def test_overrides_change_only_the_fields_that_they_name():
    high = {"fairness": False, "approvals": {"validator": 2, "tester": 0}, "retention": "0s"}
    spec = parse_policy(classes={"high": high | {"stage": {"required": False}}})
    changes = {"approvals": {"Owner": 1, "Validator": 2}, "retention": None, "stage": None}
    expected = replace(DEFAULT_CLASSES[HIGH], fairness=False, **changes)
    assert spec.resolve_requirements(HIGH) == expected


def test_a_raised_class_keeps_every_requirement_of_the_minimum_class():
    medium = {"approvals": {"validator": 3}, "approvalLifetime": "1h", "stage": {"minSoak": "72h"}}
    classes = {"medium": medium, "high": {"signature": False}}
    needs = parse_policy(minimumClass="Medium", classes=classes).resolve_requirements(HIGH)
    assert needs.approvals == {"Owner": 1, "Validator": 3, "Tester": 1}
    assert (needs.signature, needs.approval_lifetime) == (True, timedelta(hours=1))
    assert needs.stage is not None
    assert needs.stage.min_soak == timedelta(hours=72)


@pytest.mark.parametrize(
    ("document", "code", "word"),
    [
        (policy(name="../other"), "InvalidValue", "metadata.name"),
        (policy(namespaces=[]), "InvalidValue", "spec.namespaces"),
        (policy(keys=[KEY, KEY]), "DuplicateName", "ci"),
        (policy(classes={"High": {}}), "UnknownField", "high"),
        (policy(freezes=[{"form": "x"}]), "MissingField", "did you mean from"),
        (approval(expires="2027-01-01T00:00:00"), "InvalidValue", "spec.expires"),
        (approval(digest="sha256:abc"), "InvalidValue", "spec.digest"),
    ],
    ids=["name", "namespaces", "keys", "class", "freeze", "time zone", "digest"],
)
def test_an_invalid_object_is_refused_with_the_field(document, code, word):
    with pytest.raises(SpecError) as error:
        parse_documents([document])
    assert code in {problem.code for problem in error.value.problems}
    assert word in str(error.value)


@pytest.mark.parametrize(
    ("spec", "remedy"),
    [
        ({"namespaces": ["Default"]}, "write it in lower case"),
        ({"classes": {"high": {"retention": "30 days"}}}, "7d"),
        ({"freezes": [{"from": "2027-01-01", "until": "2027-02-01T00:00:00Z"}]}, "with a zone"),
        ({"freezes": [{"from": "2027-01-01T00:00:00Z", "until": "2027-02-01T00:00"}]}, "a zone"),
    ],
    ids=["case", "days", "date", "no zone"],
)
def test_a_typo_in_a_policy_is_one_problem_with_its_remedy(spec, remedy):
    with pytest.raises(SpecError) as error:
        parse_documents([policy(**spec)])
    (problem,) = error.value.problems
    assert remedy in problem.message
