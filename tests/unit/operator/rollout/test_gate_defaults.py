"""Which gates get the defaults for bursts and late harm."""

from dataclasses import replace

from sluice_core.api.v1alpha1 import Metric, Spec
from sluice_core.types import Arm
from sluice_operator.controller.status import gate_to_dict
from sluice_operator.rollout.gate_defaults import fill_gate_defaults
from sluice_operator.rollout.gates import create_gate_states
from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.status_update import update_status
from support.rollout.specs import sight, spec, status, window

ALL = frozenset(Metric)
GATES = [
    {"name": "errors", "metric": "ErrorRate"},
    {"name": "own", "metric": "ErrorRate", "maxBurst": 1, "detectLateHarm": False},
    {"name": "quality", "metric": "Accuracy", "comparison": "Paired"},
    {"name": "split", "metric": "SampleRatio"},
]
STEPS = [{"mirror": {"percent": 100}}, {"setWeight": 10}]
OWN = spec(strategy={"type": "Canary", "steps": STEPS}, gates=GATES)
FILLED = fill_gate_defaults(OWN, ALL)


def test_defaults_fill_only_what_is_unset_and_supported():
    found = [(gate.max_burst, gate.detect_late_harm) for gate in FILLED.gates]
    assert found == [(10, True), (1, False), (None, True), (None, None)]
    assert Spec.model_validate(FILLED.to_dict()) == FILLED
    assert build_revision("churn", FILLED) == build_revision("churn", OWN)


def test_a_gate_that_counted_before_an_upgrade_keeps_its_evidence():
    fresh = status(gates=create_gate_states(OWN))
    assert fill_gate_defaults(OWN, ALL, fresh) == FILLED
    seen = sight(window("errors", candidate=100))
    old, new = (update_status(one, fresh, seen).status for one in (OWN, FILLED))
    held = OWN.gate("errors").model_copy(update={"hold_on_suspicion": True})  # the same test
    assert fill_gate_defaults(OWN, ALL, old).gate("errors") == held
    assert fill_gate_defaults(OWN, ALL, new) == FILLED


def test_the_status_reports_bursts_above_the_limit():
    current = status(gates=create_gate_states(FILLED))
    for stable, candidate in [(50, 0), (0, 0), (0, 50), (0, 0)] * 10:
        arms = {"stable": Arm(total=500, bad=stable), "candidate": Arm(total=500, bad=candidate)}
        seen = sight(replace(window("errors", candidate=500), **arms))
        current = update_status(FILLED, current, seen).status
    shown = gate_to_dict(FILLED.gate("errors"), current.gates["errors"])
    assert (shown["verdict"], shown["warningCode"]) == ("Inconclusive", "BurstsAboveLimit")
    assert round(shown["burstSize"]) == 50
