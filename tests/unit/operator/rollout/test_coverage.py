"""Gates that wait for labels and events: their queries, and when their windows count."""

from dataclasses import replace
from datetime import timedelta

import pytest
from sluice_core.types import Arm, Cohort, Counters, Kpi, KpiSums, Observation, Window
from sluice_operator.rollout.gates import create_gate_states, get_gate_state
from sluice_operator.rollout.queries import build_queries
from sluice_operator.rollout.status_update import MIN_MATURED, update_status
from support.rollout.specs import NOW, serving, spec, status
from support.rollout.texts import assert_coded

LABELS = {"maturity": "24h", "minCoverage": "0.8"}
KPI = {"name": "purchase", "maturity": "1h", "lowest": "0", "highest": "50"}
PAIR = {"bad": "failures_total", "total": "attempts_total", "label": "model"}
GATES = [
    {"name": "right", "metric": "Accuracy", "labels": LABELS},
    {"name": "covered", "metric": "LabelCoverage", "labels": LABELS},
    {"name": "sales", "metric": "BusinessKPI", "kpi": KPI},
    {"name": "own", "metric": "Counters", "counters": PAIR, "role": "Observe"},
]
STEPS = [{"setWeight": 10}, {"analysis": {"gates": ["right"]}}]
SPEC = spec(gates=GATES, strategy={"type": "Canary", "steps": STEPS})


def begun():
    return status(step=1, gates=create_gate_states(SPEC))


def cohort(matured: int, labelled: int) -> Cohort:
    return Cohort(matured=matured, labelled=labelled, wrong=labelled // 10)


def window(gate: str, stable: Cohort, candidate: Cohort, error: str = "") -> Window:
    return Window(
        gate=gate,
        cursor="after",
        stable=Arm(total=stable.labelled, bad=stable.wrong),
        candidate=Arm(total=candidate.labelled, bad=candidate.wrong),
        coverage=(stable, candidate),
        error=error,
    )


def attended(*windows: Window, **changes):
    seen = Observation(now=NOW, serving=serving(**changes), windows=windows)
    return update_status(SPEC, begun(), seen).status


FULL = cohort(100, 90)


def test_a_query_contains_the_settings_that_its_source_needs():
    asked = {question.gate: question for question in build_queries(SPEC, begun())}
    assert (asked["right"].maturity, asked["covered"].maturity) == (timedelta(hours=24),) * 2
    assert asked["sales"].maturity == timedelta(hours=1)
    assert asked["sales"].kpi == Kpi(name="purchase", lowest=0.0, highest=50.0)
    assert asked["own"].counters == Counters(**PAIR)
    assert asked["own"].maturity is None


def test_a_window_with_enough_labels_counts_and_its_coverage_is_kept():
    state = attended(window("right", FULL, FULL)).gates["right"]
    assert state.evidence.candidate == Arm(total=90, bad=9)
    assert state.coverage == (FULL, FULL)
    twice = replace(begun(), gates={"right": state})
    seen = Observation(now=NOW, serving=serving(), windows=(window("right", FULL, FULL),))
    assert (
        update_status(SPEC, twice, seen).status.gates["right"].coverage
        == (Cohort(matured=200, labelled=180, wrong=18),) * 2
    )


@pytest.mark.parametrize("low", [0, 1], ids=["stable", "candidate"])
def test_too_few_labels_on_one_side_are_missing_data(low):
    sides = [FULL, FULL]
    sides[low] = cohort(100, 79)
    after = attended(window("right", *sides))
    state = after.gates["right"]
    assert state.evidence.windows == 0
    assert (state.cursor, state.blind_since) == ("", NOW)
    assert_coded(state.error, "LowLabelCoverage", "80%")
    assert after.blind_since == NOW


def test_too_few_mature_predictions_are_deferred_and_are_not_an_outage():
    """The cursor does not move, so the next query includes them with newly matured ones."""
    few = cohort(MIN_MATURED - 1, 1)
    state = attended(window("right", FULL, few)).gates["right"]
    assert (state.evidence.windows, state.cursor) == (0, "")
    assert (state.error, state.blind_since) == ("", None)


def test_a_few_fully_labelled_predictions_count_immediately():
    few = cohort(10, 10)
    assert attended(window("right", few, few)).gates["right"].evidence.windows == 1


def test_a_source_error_is_an_outage_even_with_few_predictions():
    few = cohort(1, 0)
    state = attended(window("right", few, few, error="away")).gates["right"]
    assert (state.error, state.blind_since) == ("away", NOW)


def test_a_coverage_gate_counts_a_window_with_low_coverage():
    state = attended(window("covered", FULL, cohort(100, 10))).gates["covered"]
    assert state.evidence.windows == 1


def test_mature_predictions_count_while_stable_is_unavailable():
    away = attended(window("right", FULL, FULL), ready=frozenset())
    assert away.gates["right"].evidence.windows == 1


def test_live_counts_are_skipped_while_stable_is_unavailable():
    arm = Arm(total=100, bad=1)
    away = attended(
        Window(gate="own", cursor="after", stable=arm, candidate=arm), ready=frozenset()
    )
    assert (away.gates["own"].evidence.windows, away.gates["own"].cursor) == (0, "after")


def test_kpi_sums_alone_are_evidence():
    sums = KpiSums(count=100, total=120.0, squares=400.0)
    state = attended(Window(gate="sales", cursor="after", worth=(sums, sums))).gates["sales"]
    assert state.evidence.windows == 1


@pytest.mark.parametrize(
    ("name", "edit"),
    [
        ("right", {"labels": LABELS | {"maturity": "23h"}}),
        ("right", {"labels": LABELS | {"minCoverage": "0.7"}}),
        ("sales", {"kpi": KPI | {"name": "revenue"}}),
        ("sales", {"kpi": KPI | {"highest": "60"}}),
        ("own", {"counters": PAIR | {"bad": "others_total"}}),
        ("own", {"counters": PAIR | {"label": "version"}}),
    ],
    ids=str,
)
def test_a_gate_with_a_changed_query_starts_from_scratch(name, edit):
    seen = {gate: replace(state, cursor="far") for gate, state in create_gate_states(SPEC).items()}
    before = status(gates=seen)
    gates = [gate | edit if gate["name"] == name else gate for gate in GATES]
    edited = spec(gates=gates, strategy={"type": "Canary", "steps": STEPS})
    cursors = {gate.name: get_gate_state(gate, before).cursor for gate in edited.gates}
    assert cursors == {gate["name"]: "" if gate["name"] == name else "far" for gate in GATES}
