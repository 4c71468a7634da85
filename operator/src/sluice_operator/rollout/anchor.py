"""Keeps the best proven model as a second baseline, so that small losses cannot add up."""

from sluice_core.api.gate import OnHarm
from sluice_core.api.v1alpha1 import Gate, Spec
from sluice_core.phase import Outcome
from sluice_core.types import Revision
from sluice_judge.backtest import proves_change

from sluice_operator.rollout.anchor_gates import name_anchor_gate
from sluice_operator.rollout.backtest import find_required_gates
from sluice_operator.rollout.gates import get_gate_state
from sluice_operator.rollout.quality import describe_inherited_proof
from sluice_operator.rollout.status import Status


def choose_anchor(spec: Spec, status: Status, outcome: Outcome) -> Revision | None:
    """Return the anchor after an attempt, or None if it is the stable model.

    A promoted model becomes the anchor only if it is proven better, or a user accepted its loss.
    """
    if outcome is not Outcome.PROMOTED:
        return status.anchor
    if status.going_back:
        earlier = (one for one in reversed(status.history) if one.revision == status.candidate)
        return next((one.anchor for one in earlier if one.outcome is Outcome.PROMOTED), None)
    if spec.strategy.backtest is None or status.candidate == status.anchor:
        return None
    if describe_inherited_proof(spec, status):  # each refit starts afresh, so no losses add up
        return status.anchor
    gates = find_required_gates(spec)
    main = next((gate for gate in gates if gate.on_harm is not OnHarm.PAUSE), None)
    names = (name for gate in gates for name in (gate.name, name_anchor_gate(gate.name)))
    if main is None or any(map(status.has_accepted, names)):
        return None
    return None if _is_best(main, status) else status.anchor or status.stable


def _is_best(gate: Gate, status: Status) -> bool:
    state = get_gate_state(gate, status)
    if state.backtest and state.backtest.is_best and state.confirms_backtest:
        return True
    live = status.gates.get(name_anchor_gate(gate.name)) if status.anchor else state
    return live is not None and proves_change(live.test, live.evidence, is_gain=True)
