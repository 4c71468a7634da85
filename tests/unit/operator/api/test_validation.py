"""The admission rules, as evaluated in local mode."""

import pytest
from sluice_core.api.load import parse, parse_documents
from sluice_core.api.v1alpha1 import Spec
from sluice_core.api.validation.validate import RULES, find_violations
from sluice_core.errors import SpecError
from support.admission.corpus import CASES, Case
from support.messages import assert_message

KNOWN = {rule.name: rule for rule in RULES}
CHECKED = [case for case in CASES if KNOWN[case.rule].check or KNOWN[case.rule].check_gate]
GOVERNED = [case for case in CASES if KNOWN[case.rule].holds]
TYPED = [case for case in CASES if case not in (*CHECKED, *GOVERNED) and case.before is None]


def name_of(case: Case) -> str:
    return case.rule


def test_every_rule_has_a_unique_name_and_one_test_case() -> None:
    assert sorted(case.rule for case in CASES) == sorted(rule.name for rule in RULES)


def test_there_are_at_least_30_rules() -> None:
    assert len(RULES) >= 30


@pytest.mark.parametrize("rule", RULES, ids=lambda rule: rule.name)
def test_a_rule_message_is_one_line_with_a_remedy(rule) -> None:
    assert "\n" not in rule.message
    assert_message(rule.message)


@pytest.mark.parametrize("case", CHECKED, ids=name_of)
def test_only_the_violated_rule_is_reported(case: Case) -> None:
    spec = Spec.model_validate(case.refused["spec"])
    broken = [rule.name for rule in RULES if list(find_violations(rule, spec))]
    assert broken == [case.rule]
    with pytest.raises(SpecError) as error:
        parse(case.refused)
    assert {problem.rule for problem in error.value.problems} <= {case.rule, ""}


@pytest.mark.parametrize("case", GOVERNED, ids=name_of)
def test_a_governance_object_is_checked_against_its_rules(case: Case) -> None:
    assert len(parse_documents([case.accepted]).governance) == 1
    with pytest.raises(SpecError) as error:
        parse_documents([case.refused])
    assert [problem.rule for problem in error.value.problems] == [case.rule]


@pytest.mark.parametrize("case", TYPED, ids=name_of)
def test_a_type_constraint_is_enforced_during_parsing(case: Case) -> None:
    with pytest.raises(SpecError):
        parse(case.refused)


@pytest.mark.parametrize("case", [*CHECKED, *TYPED], ids=name_of)
def test_a_spec_that_satisfies_the_rule_is_accepted(case: Case) -> None:
    parse(case.accepted)
