"""Metrics: their supported comparisons and their defaults."""

import pytest
from sluice.services.rollouts.hypotheses import describe_harm, describe_safety
from sluice_core.api.load import parse
from sluice_core.api.metric import COMPARISONS, COVERAGE_METRICS, LABEL_METRICS, METRICS, Family
from sluice_core.api.v1alpha1 import Comparison, Gate, GateRole, Metric
from sluice_core.errors import SpecError
from sluice_core.types import GateQuery
from sluice_judge.gates import build_hypotheses as sequential_test_of
from sluice_operator.simulation.traffic import REQUESTS
from sluice_operator.simulation.windows import find_kind
from support.admission.objects import COUNTERS, FIGURE, LABELS, gates
from support.messages import raises

NEEDS = {
    Metric.BUSINESS_KPI: {"kpi": FIGURE},
    Metric.CUSTOM_LOSS: {"loss": "abs(prediction - label)"},
    Metric.COUNTERS: {"counters": COUNTERS},
    Metric.COST: {"costs": {"falsePositive": "1", "falseNegative": "20"}},
}
PAIRS = [(metric, how) for metric, known in COMPARISONS.items() for how in known]


def gate_of(metric: Metric, comparison: Comparison) -> dict:
    """Return the minimal valid gate for a metric and a comparison."""
    gate = {"name": "g", "metric": metric.value, "comparison": comparison.value}
    gate |= NEEDS.get(metric, {})
    is_split = metric in LABEL_METRICS and comparison is not Comparison.PAIRED
    if is_split or metric in COVERAGE_METRICS:
        gate["labels"] = LABELS
    if not METRICS[metric].margins.get(comparison):
        gate["margin"] = "0.01"
    if (metric, comparison) == (Metric.LATENCY_EXCEEDANCE, Comparison.ABSOLUTE):
        gate["threshold"] = "250ms"
    return gate


def admitted(*some: dict) -> tuple[Gate, ...]:
    return parse(gates(*some, {"name": "errors", "metric": "ErrorRate"})).spec.gates


def test_every_metric_has_a_comparison() -> None:
    assert COMPARISONS.keys() == set(Metric)


@pytest.mark.parametrize(("metric", "comparison"), PAIRS)
def test_every_admitted_comparison_has_a_sequential_test(
    metric: Metric, comparison: Comparison
) -> None:
    gate, _ = admitted(gate_of(metric, comparison))
    assert sequential_test_of(gate).margin == gate.margin


@pytest.mark.parametrize(("metric", "comparison"), PAIRS)
def test_every_gate_is_described_and_simulated_with_its_own_counts(metric, comparison) -> None:
    gate, _ = admitted(gate_of(metric, comparison))
    assert not any(text.startswith(" ") for text in (describe_harm(gate), describe_safety(gate)))
    query = GateQuery(
        gate="g", metric=metric, comparison=comparison, stable="a", candidate="b", cursor=""
    )
    if find_kind(query) == REQUESTS:
        is_per_request = metric in {Metric.SAMPLE_RATIO, Metric.FEATURE_SKEW}
        assert METRICS[metric].family is Family.FAILURES or is_per_request


@pytest.mark.parametrize(
    ("metric", "comparison"),
    [(m, c) for m in Metric for c in Comparison if c not in COMPARISONS[m]],
)
def test_an_unsupported_comparison_is_rejected(metric: Metric, comparison: Comparison) -> None:
    with raises(SpecError, "RuleViolation", "comparison", metric):
        admitted(gate_of(metric, comparison) | {"margin": "0.5"})


@pytest.mark.parametrize(
    ("metric", "comparison", "role", "margin", "alpha"),
    [
        ("ErrorRate", Comparison.RELATIVE, GateRole.GUARDRAIL, 1.5, 0.01),
        ("SampleRatio", Comparison.ABSOLUTE, GateRole.GUARDRAIL, 1.25, 0.001),
        ("FeatureDrift", Comparison.ABSOLUTE, GateRole.OBSERVE, 2.0, 0.01),
        ("PredictionShift", Comparison.RELATIVE, GateRole.GUARDRAIL, 2.0, 0.01),
    ],
)
def test_the_metric_determines_the_gate_defaults(metric, comparison, role, margin, alpha) -> None:
    gate = Gate(name="g", metric=metric)
    assert (gate.comparison, gate.role, gate.margin, gate.alpha) == (
        comparison,
        role,
        margin,
        alpha,
    )


def test_explicit_values_override_the_defaults() -> None:
    gate = Gate(name="g", metric="SampleRatio", margin="1.5", alpha="0.01", role="Observe")
    assert (gate.margin, gate.alpha, gate.role) == (1.5, 0.01, GateRole.OBSERVE)


def test_an_absolute_error_rate_requires_a_margin() -> None:
    with raises(SpecError, "RuleViolation", "margin"):
        admitted({"name": "slo", "metric": "ErrorRate", "comparison": "Absolute"})


def test_an_unknown_metric_is_the_only_reported_error() -> None:
    """Fields whose defaults depend on the metric are not also reported as missing."""
    with pytest.raises(SpecError) as error:
        admitted({"name": "x", "metric": "Errors"})
    assert len(str(error.value).splitlines()) == 1


def test_kpi_bounds_may_be_negative_and_large() -> None:
    bounds = {"lowest": "-250000.5", "highest": "999999999"}
    gate, _ = admitted({"name": "g", "metric": "BusinessKPI", "kpi": FIGURE | bounds})
    assert gate.kpi is not None
    assert (gate.kpi.lowest, gate.kpi.highest) == (-250000.5, 999999999.0)
    assert gate.to_dict()["kpi"] == FIGURE | bounds
