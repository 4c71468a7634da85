"""A tile states only what the judge has tested."""

from dataclasses import replace

import pytest
from sluice.services.rollout_page.charts import draw_estimate, find_unit
from sluice.services.rollout_page.record import AttemptRecord
from sluice.services.rollout_page.series import GatePoint
from sluice.services.rollout_page.tiles import build_tiles
from sluice_console.rendering import load_templates
from sluice_core.api.status import GateStatus
from sluice_core.api.v1alpha1 import Gate, Spec
from sluice_core.types import Verdict
from sluice_judge.evidence import Evidence
from sluice_judge.gates import build_hypotheses
from sluice_operator.controller.status import gate_to_dict
from sluice_operator.rollout.status import GateState
from sluice_ui.formats import format_evidence
from support.console.rollouts import ERRORS, QUALITY


def draw(gate):
    return draw_estimate(find_unit(Gate.model_validate(gate)), [(0, GatePoint(estimate=1))], [])


@pytest.mark.parametrize(
    ("gate", "ending"),
    [
        (QUALITY, "is wrong more often than stable, overall or in a segment."),
        (QUALITY | {"by": []}, "is wrong more often than stable."),
        (ERRORS, "fails requests more often than stable."),
    ],
)
def test_harm_without_saved_evidence_is_not_claimed_for_all_segments(gate, ending):
    strategy = {"type": "Canary", "steps": [{"setWeight": 20}]}
    stated = {"model": {"uri": "models:/churn/1"}, "strategy": strategy}
    spec = Spec.model_validate(stated | {"gates": [gate]})
    record = AttemptRecord(name="churn", number=2, spec=spec)
    (tile,) = build_tiles(record, [GateStatus(name=gate["name"], verdict="Harm")])
    assert tile.sentence == f"The candidate {ending}"


def test_rejections_show_the_tolerance_against_which_harm_is_tested():
    chart = draw({"name": "a", "metric": "RejectionRate", "margin": "0.05", "tolerance": "0.01"})
    assert [one.label for one in chart.levels] == ["No change", "Tolerance +1%", "Margin +5%"]


@pytest.mark.parametrize(("lowest", "is_shifted"), [("0", False), ("-100", True)])
def test_a_shifted_business_metric_is_not_drawn_against_the_margin(lowest, is_shifted):
    kpi = {"name": "profit", "maturity": "1h", "lowest": lowest, "highest": "100"}
    chart = draw({"name": "a", "metric": "BusinessKPI", "kpi": kpi})
    assert ("lowest value" in chart.title) is is_shifted
    assert any(one.label.startswith("Margin") for one in chart.levels) is not is_shifted


def build_tile(gate, **shown):
    strategy = {"type": "Canary", "steps": [{"setWeight": 20}]}
    stated = {"model": {"uri": "models:/churn/1"}, "strategy": strategy, "gates": [gate]}
    record = AttemptRecord(name="churn", number=2, spec=Spec.model_validate(stated))
    return build_tiles(record, [GateStatus(**{"name": gate["name"], "samples": 900} | shown)])[0]


@pytest.mark.parametrize(("verdict", "is_explained"), [("Safe", True), ("Harm", False)])
def test_an_empty_bin_is_explained_unless_harm_is_proven(verdict, is_explained):
    tile = build_tile({"name": "a", "metric": "FeatureDrift"}, verdict=verdict, estimate=0.0)
    assert ("rare" in tile.note) is is_explained


@pytest.mark.parametrize(("lower", "text"), [(-7.46e-5, "-0.01%"), (-1.23e-5, "-0.001%")])
def test_a_bound_close_to_zero_has_few_digits_and_keeps_its_sign(lower, text):
    gate = {"name": "a", "metric": "RejectionRate"}
    tile = build_tile(gate, verdict="Safe", lower=lower, upper=0.03881)
    assert dict(tile.facts)["Bounds"] == f"{text} to +3.88%"


def test_extreme_e_values_are_shown_in_words():
    shown = [format_evidence(one) for one in (1e300, 8931.2, 1e-40)]
    assert shown == ["over 1 million", "8,931", "under 0.001"]


@pytest.mark.parametrize(("e_harm", "label"), [(1, "Safe"), (1, "Waiting"), (60, "Harm suspected")])
def test_a_safe_gate_that_holds_the_rollout_is_not_shown_as_safe(e_harm, label):
    gate = Gate.model_validate(ERRORS | {"holdOnSuspicion": True})
    evidence = Evidence(verdict=Verdict.SAFE, e_harm=e_harm, e_harm_max=e_harm)
    shown = gate_to_dict(gate, GateState(test=build_hypotheses(gate), evidence=evidence))
    tile = replace(build_tile(ERRORS, **shown), is_awaited=label == "Waiting")
    badges = load_templates().get_template("rollout/parts.html").module.gate_badges(tile)
    assert badges.striptags() == label
    assert ("safety proven" in shown["message"]) is (e_harm == 1)
