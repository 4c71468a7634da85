"""The outcome sentence and the plots of `sluice rollout explain` match the evidence."""

import math

import pytest
from sluice.services.history.explain import format_counts
from sluice.services.history.outcome import describe_proven_harm, describe_proven_safety
from sluice.services.rollout_page.charts import draw_estimate, draw_rates, find_unit
from sluice.services.rollout_page.record import AttemptRecord
from sluice.services.rollout_page.series import GatePoint
from sluice.services.rollout_page.tiles import build_tiles, list_final_gates
from sluice.services.rollouts.hypotheses import describe_harm, describe_safety
from sluice_core.api.v1alpha1 import Gate, Spec, Strategy
from sluice_core.types import Arm, KpiSums, Window
from sluice_judge.evidence import Evidence
from sluice_judge.gates import build_hypotheses
from sluice_judge.segment_evidence import ColumnEvidence
from sluice_judge.update import update
from sluice_operator.rollout.status import GateState
from support.cli.printed import find_numbers
from support.operator.segments import paired_window, pairs

QUALITY = Gate(name="quality", metric="Accuracy", comparison="Paired", margin=0.02)
GOOD, HARMED = pairs("a", 3600, worse=40, better=400), pairs("b", 400, worse=100, better=10)
REQUESTS = Window(gate="g", stable=Arm(total=100, bad=1), candidate=Arm(total=100, bad=2))


def judge(*segments):
    test = build_hypotheses(QUALITY)
    start = Evidence(segments=(ColumnEvidence(column="group", is_required=True),))
    return GateState(test=test, evidence=update(test, start, paired_window(*segments)))


def count(gate, window):
    test = build_hypotheses(gate)
    return GateState(test=test, evidence=update(test, Evidence(), window) if window else Evidence())


def test_a_candidate_that_is_worse_overall_is_not_blamed_on_one_segment():
    text = describe_proven_harm(QUALITY, judge(pairs("a", 3600, worse=900, better=40), HARMED))
    assert text.startswith(f"{describe_harm(QUALITY)} overall")
    assert "group=a" in text


def test_harm_in_segments_only_is_not_called_overall_and_counts_the_others():
    one = describe_proven_harm(QUALITY, judge(GOOD, HARMED))
    two = describe_proven_harm(QUALITY, judge(GOOD, HARMED, pairs("c", 400, worse=90, better=10)))
    assert all("group=b" in text and "overall" not in text for text in (one, two))
    assert (find_numbers(one)[-1], find_numbers(two)[-1]) == (400, 1)


def test_a_promotion_reports_the_measurement_after_the_limit():
    text = describe_proven_safety(QUALITY, judge(GOOD))
    assert text.startswith(describe_safety(QUALITY))
    assert {40, 400} <= set(find_numbers(text))


def test_the_first_plot_shows_the_segment_that_crossed_its_threshold():
    errors = Gate(name="errors", metric="ErrorRate")
    record = AttemptRecord(
        name="churn",
        number=2,
        spec=Spec.model_construct(gates=(errors, QUALITY), strategy=Strategy(type="Shadow")),
        states={"errors": count(errors, REQUESTS), "quality": judge(GOOD, HARMED)},
    )
    record.series.add_point("quality", 1.0, GatePoint.from_state(record.states["quality"]))
    first, _ = build_tiles(record, list(list_final_gates(record)))
    assert first.status.name == "quality"
    chart = first.more_charts[-1]
    harm, _, segment = (line.points[-1][1] for line in chart.lines)
    needed, _, segment_needed = (level.at for level in chart.levels)
    assert harm < needed < segment_needed < min(segment, chart.y_range[1])
    worst, overall, _ = first.bars
    assert (worst.fraction, overall.fraction, overall.needed) == (1, 0, 2 / QUALITY.alpha)
    assert (first.segments[0].name, first.segments[0].bar.fraction) == ("group=b", 1)


@pytest.mark.parametrize(
    ("metric", "window", "rate"),
    [
        ("ErrorRate", REQUESTS, "Failed"),
        ("LatencyExceedance", REQUESTS, "Slow"),
        ("RejectionRate", REQUESTS, "Rejected"),
        ("Accuracy", REQUESTS, "Wrong"),
        ("Accuracy", None, None),
        ("MeanAbsoluteError", None, None),
    ],
)
def test_a_rate_is_named_after_its_metric_and_plotted_only_with_counts(metric, window, rate):
    state = count(Gate(name="g", metric="ErrorRate"), window)
    chart = draw_rates(Gate(name="g", metric=metric), [(1.0, GatePoint.from_state(state))], ())
    assert (chart and chart.title.partition(",")[0]) == rate


@pytest.mark.parametrize(
    ("metric", "comparison", "margin", "no_change", "margins"),
    [
        ("Accuracy", "Paired", 0.05, 0, (-0.05,)),
        ("MeanAbsoluteError", "Paired", 0.05, 0, (0.05,)),
        ("PredictionShift", "Paired", 0.05, 0, (0.05,)),
        ("RejectionRate", "Relative", 0.04, 0, (0.04,)),
        ("ErrorRate", "Absolute", 0.01, None, (0.01,)),
        ("ErrorRate", "Relative", 2, 1, (2,)),
        ("BusinessKPI", "Relative", 1.25, 1, (0.8,)),
        ("SampleRatio", "Absolute", 1.25, 1, (1.25, 0.8)),
    ],
)
def test_the_margin_lies_on_the_side_of_harm(metric, comparison, margin, no_change, margins):
    unit = find_unit(Gate(name="g", metric=metric, comparison=comparison, margin=margin))
    assert (unit.no_change, unit.margins) == (no_change, margins)
    assert ("gain" in unit.title) is (metric == "Accuracy")


def test_a_missing_bound_is_open_and_missing_data_is_a_gap():
    points = [(1.0, GatePoint(lower=3.0)), (2.0, GatePoint())]
    chart = draw_estimate(find_unit(Gate(name="g", metric="ErrorRate")), points, ())
    assert chart.bands[0].points == [(1.0, 3.0, math.inf), (2.0, None, None)]
    assert chart.y_range[1] > 3


def test_a_poll_without_labels_reports_no_mean_error():
    stable, empty = KpiSums(count=2, total=6, squares=20), KpiSums(count=0, total=0, squares=0)
    window = Window(gate="g", worth=(stable, empty))
    assert find_numbers(format_counts(window)) == [0, 3, 2]
