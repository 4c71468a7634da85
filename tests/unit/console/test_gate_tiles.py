"""A tile states only what the judge has tested."""

import pytest
from sluice.services.rollout_page.charts import draw_estimate, find_unit
from sluice.services.rollout_page.record import AttemptRecord
from sluice.services.rollout_page.series import GatePoint
from sluice.services.rollout_page.tiles import build_tiles
from sluice_core.api.v1alpha1 import Gate, Spec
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
    (tile,) = build_tiles(record, [{"name": gate["name"], "verdict": "Harm"}])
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
