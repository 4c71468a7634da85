"""The outcome sentence and the plots of `sluice rollout explain` match the evidence."""

import pytest
from sluice.services.demo.plot import draw_timeline
from sluice.services.demo.time_series import AttemptTimeSeries, GateTimeSeries
from sluice.services.history.explain import format_counts
from sluice.services.history.outcome import describe_proven_harm, describe_proven_safety
from sluice.services.hypotheses import describe_harm, describe_safety
from sluice_core.api.v1alpha1 import Gate, Spec
from sluice_core.types import Arm, KpiSums, Window
from sluice_operator.judge.evidence import Evidence
from sluice_operator.judge.segment_evidence import ColumnEvidence
from sluice_operator.judge.update import update
from sluice_operator.rollout.gates import build_hypotheses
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


def draw(*results):
    """Return the panels of the gates, given each gate with its state and its window."""
    series = AttemptTimeSeries(began=0)
    for gate, state, window in results:
        series.gates.setdefault(gate.name, GateTimeSeries()).add(1.0, state, window)
    spec = Spec.model_construct(gates=tuple(gate for gate, _, _ in results))
    return draw_timeline(spec, series).axes[1:]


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
    first, *_ = draw(
        (errors, GateState(test=build_hypotheses(errors)), REQUESTS),
        (QUALITY, judge(GOOD, HARMED), paired_window()),
    )
    assert first.get_ylabel().startswith("quality")
    harm, _, needed, _, segment, segment_needed = (line.get_ydata()[-1] for line in first.lines)
    assert harm < needed < segment_needed < segment <= first.get_ylim()[1]


@pytest.mark.parametrize(
    ("metric", "window", "rates"),
    [
        ("ErrorRate", REQUESTS, ["failed"]),
        ("LatencyExceedance", REQUESTS, ["slow"]),
        ("RejectionRate", REQUESTS, ["rejected"]),
        ("Accuracy", REQUESTS, ["wrong"]),
        ("Accuracy", Window(gate="g"), []),
        ("MeanAbsoluteError", Window(gate="g"), []),
    ],
)
def test_a_rate_is_named_after_its_metric_and_plotted_only_with_counts(metric, window, rates):
    gate = Gate(name="g", metric=metric)
    panels = draw((gate, GateState(test=build_hypotheses(gate)), window))
    labels = [one.get_ylabel() for one in panels]
    assert [one for one in labels if "%" in one] == [f"g:\n{rate}, %" for rate in rates]


@pytest.mark.parametrize(("metric", "is_gain"), [("Accuracy", True), ("MeanAbsoluteError", False)])
def test_an_increase_in_error_is_not_plotted_as_a_gain(metric, is_gain):
    gate = Gate(name="g", metric=metric, comparison="Paired", margin=0.05)
    *_, effect = draw((gate, judge(GOOD), paired_window()))
    assert ("gain" in effect.get_ylabel()) is is_gain


def test_a_poll_without_labels_reports_no_mean_error():
    stable, empty = KpiSums(count=2, total=6, squares=20), KpiSums(count=0, total=0, squares=0)
    window = Window(gate="g", worth=(stable, empty))
    assert find_numbers(format_counts(window)) == [0, 3, 2]
