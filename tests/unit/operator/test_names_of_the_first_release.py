"""The docs promise these names of the first release."""

from pathlib import Path

import pytest
from sluice_operator.api.load import load
from sluice_operator.rollout.decide import RULES
from sluice_operator.rollout.rules import NAMES_IN_JSON
from sluice_operator.rollout.status import Status

RULES_OF_THE_FIRST_RELEASE = [
    "leave_when_deleted",
    "finish_retreat",
    "take_back_when_harmful",
    "obey_people",
    "give_way_to_another_wish",
    "adopt_first_model",
    "rest_when_nothing_new",
    "start_when_new",
    "hold_while_paused",
    "prepare_candidate",
    "await_traffic",
    "hold_while_blind",
    "bake",
    "finish_promotion",
    "run_step",
]


def test_a_document_is_loaded():
    assert load(
        Path(__file__).parents[3] / "manifests" / "samples" / "immediate.yaml"
    ).metadata.name


def test_a_status_needs_only_the_name_of_its_deployment():
    assert Status(deployment="churn").attempt == 0


@pytest.mark.parametrize("name", RULES_OF_THE_FIRST_RELEASE)
def test_each_rule_keeps_its_name_in_json_output(name):
    """`sluice rollout explain -o json` shows it in `rule.name`."""
    assert name in [NAMES_IN_JSON.get(rule.__name__, rule.__name__) for rule in RULES]
