"""Defaults for the gate fields on bursts, late harm and suspicion, and for Paired gates.

Like the built-in guardrails, they are filled in before a pass is recorded. Earlier records lack
these fields, and replay with the tests that decided them.
"""

from collections.abc import Callable, Collection

from sluice_core.api.v1alpha1 import Gate, Metric, Spec
from sluice_judge.gates import build_hypotheses, can_count_days, can_tally, fill_gate

from sluice_operator.rollout.status import Status


def fill_gate_defaults(spec: Spec, metrics: Collection[str], status: Status | None = None) -> Spec:
    """Return the spec with the defaults in every gate whose metric has a source.

    A gate that began to count without them keeps its test and its evidence until the next attempt.
    """
    gates = tuple(
        fill_gate(gate) if gate.metric in metrics and not _has_begun(gate, status) else gate
        for gate in _share(_share(spec.gates, "labels", can_tally), "min_days", can_count_days)
    )
    if Metric.ERROR_RATE in metrics and not _ends_with_proof_on_errors(spec):
        gates = tuple(map(_hold_on_errors, gates))
    return spec if gates == spec.gates else spec.model_copy(update={"gates": gates})


def _ends_with_proof_on_errors(spec: Spec) -> bool:
    """Return whether the last step that waits needs a Safe verdict on errors.

    Only other steps wait for a suspicion, because two stray errors at a low weight can raise one.
    """
    last = next((one for one in reversed(spec.strategy.plan) if one.analysis or one.pause), None)
    awaited = last.analysis.gates if last and last.analysis else ()
    return any(one.metric is Metric.ERROR_RATE and one.name in awaited for one in spec.gates)


def _hold_on_errors(gate: Gate) -> Gate:
    is_open = gate.metric is Metric.ERROR_RATE and gate.hold_on_suspicion is None
    return gate.model_copy(update={"hold_on_suspicion": True}) if is_open else gate


def _share(
    gates: tuple[Gate, ...], field: str, supports: Callable[[Gate], bool]
) -> tuple[Gate, ...]:
    """Apply a field of the first Paired gate that has it to the gates that support but lack it."""
    values = (getattr(gate, field) for gate in gates if can_tally(gate))
    value = next((one for one in values if one is not None), None)
    return tuple(
        gate.model_copy(update={field: value})
        if value is not None and supports(gate) and getattr(gate, field) is None
        else gate
        for gate in gates
    )


def _has_begun(gate: Gate, status: Status | None) -> bool:
    state = status.gates.get(gate.name) if status else None
    if state is None or not (state.cursor or state.evidence.windows):
        return False
    return state.test == build_hypotheses(gate) != build_hypotheses(fill_gate(gate))
