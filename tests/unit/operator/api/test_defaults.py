"""The defaults for strategies without steps, and their safety."""

import pytest
from sluice_core.api.defaults import DEFAULTS, SLO, apply_defaults
from sluice_core.api.load import parse
from sluice_core.api.v1alpha1 import Comparison, GateRole, Spec
from sluice_core.api.validation.validate import validate_spec
from sluice_core.types import Arm, Verdict, Window
from sluice_judge.evidence import Evidence
from sluice_judge.gates import build_hypotheses as sequential_test_of
from sluice_judge.update import update
from support.admission.objects import deployment

STEPPED = ("Canary", "Shadow", "BlueGreen")
OWN_SLO = {"name": "mine", "metric": "ErrorRate", "comparison": "Absolute", "margin": "0.1"}
QUALITY = {
    "name": "quality",
    "metric": "Accuracy",
    "role": "Objective",
    "labels": {"maturity": "24h"},
}
PAIRED = {"name": "pairs", "metric": "Accuracy", "comparison": "Paired"}


def short(kind: str, *gates: dict, **strategy) -> Spec:
    """Return a spec whose strategy has no steps."""
    return parse(deployment(strategy={"type": kind} | strategy, gates=list(gates))).spec


def analyses(spec: Spec) -> list[tuple[str, ...]]:
    return [step.analysis.gates for step in spec.strategy.steps if step.analysis]


def weights(spec: Spec) -> list[int]:
    return [step.set_weight for step in spec.strategy.steps if step.set_weight]


@pytest.mark.parametrize("kind", STEPPED)
@pytest.mark.parametrize("gates", [(), (OWN_SLO,), (QUALITY,)], ids=["none", "slo", "objective"])
def test_the_defaults_pass_validation(kind: str, gates) -> None:
    spec = apply_defaults(short(kind, *gates))
    assert validate_spec(spec) == ()
    assert spec.strategy.steps


@pytest.mark.parametrize("kind", STEPPED)
def test_applying_defaults_is_idempotent(kind: str) -> None:
    spec = apply_defaults(short(kind))
    assert apply_defaults(spec) is spec


def test_a_default_canary_requires_proof_before_it_gets_high_weights() -> None:
    spec = apply_defaults(short("Canary"))
    assert weights(spec) == [1, 5, 25, 50]
    assert analyses(spec) == [("slo",)] * 3
    assert spec.gate("slo").role is GateRole.OBJECTIVE
    undecided = {step.analysis.on_inconclusive for step in spec.strategy.steps if step.analysis}
    assert undecided == {"Pause"}


def test_a_shadow_sets_no_weight_and_blue_green_switches_last() -> None:
    assert weights(apply_defaults(short("Shadow"))) == []
    assert weights(apply_defaults(short("BlueGreen"))) == [100]
    assert apply_defaults(short("BlueGreen")).strategy.steps[-1].set_weight == 100


@pytest.mark.parametrize("kind", ["Immediate", "ABTest"])
def test_other_strategies_are_unchanged(kind: str) -> None:
    gates = [OWN_SLO | {"role": "Objective"}]
    experiment = {"weight": 50, "primaryGate": "mine", "duration": "1h"}
    more = {"experiment": experiment} if kind == "ABTest" else {}
    spec = short(kind, *gates, **more)
    assert apply_defaults(spec) is spec


def test_a_spec_with_explicit_steps_is_unchanged() -> None:
    spec = parse(deployment()).spec
    assert apply_defaults(spec) is spec


def test_a_user_gate_replaces_the_equivalent_default() -> None:
    spec = apply_defaults(short("Canary", OWN_SLO))
    assert {gate.name for gate in spec.gates} == {"mine", "errors", "latency"}
    assert analyses(spec) == [("mine",)] * 3


def test_a_gate_with_the_name_of_a_default_replaces_it() -> None:
    mine = {"name": "errors", "metric": "Counters", "counters": {"bad": "a", "total": "b"}}
    spec = apply_defaults(short("Canary", mine))
    assert [gate.name for gate in spec.gates] == ["errors", "slo", "latency"]
    assert spec.gate("errors").metric == "Counters"


def test_a_label_objective_is_awaited_in_the_last_analysis_for_7_days() -> None:
    spec = apply_defaults(short("Canary", QUALITY))
    assert analyses(spec) == [("slo",), ("slo",), ("slo", "quality")]
    last = spec.strategy.steps[-1].analysis
    assert last is not None
    assert last.max_duration.days == 7


def test_a_shadow_waits_for_paired_gates() -> None:
    assert analyses(apply_defaults(short("Shadow", PAIRED))) == [("slo", "pairs")]


def test_guardrails_are_added_only_within_the_alpha_budget() -> None:
    own = {"metric": "Counters", "counters": {"bad": "a", "total": "b"}}
    spec = apply_defaults(short("Canary", own | {"name": "x", "alpha": "0.045"}))
    assert [gate.name for gate in spec.gates] == ["x", "slo"]
    assert validate_spec(spec) == ()


def test_an_ungated_canary_has_weights_but_no_gates_or_analyses() -> None:
    spec = apply_defaults(short("Canary", ungated=True))
    assert spec.gates == ()
    assert analyses(spec) == []
    assert weights(spec) == [1, 5, 25, 50]


def test_the_default_objective_needs_about_the_documented_number_of_requests() -> None:
    """The docstring of the objective specifies 250 requests without an error."""
    test, evidence = sequential_test_of(SLO), Evidence()
    asked = 0
    while evidence.verdict is Verdict.INCONCLUSIVE:
        window = Window(gate="slo", stable=Arm(total=1, bad=0), candidate=Arm(total=1, bad=0))
        evidence = update(test, evidence, window)
        asked += 1
    assert evidence.verdict is Verdict.SAFE
    assert 200 <= asked <= 300


def test_no_default_gate_uses_the_sample_ratio_that_sticky_clients_skew() -> None:
    assert {gate.metric for gate in DEFAULTS} == {"ErrorRate", "LatencyExceedance"}
    assert {gate.comparison for gate in DEFAULTS} == {Comparison.ABSOLUTE, Comparison.RELATIVE}
