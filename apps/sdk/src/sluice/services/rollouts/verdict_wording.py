"""Describes a gate's hypotheses as they apply in a rollout."""

from sluice_core.api.gate import OnHarm
from sluice_core.api.metric import get_baseline
from sluice_core.api.v1alpha1 import Gate, Metric
from sluice_operator.rollout.status import GateState

from sluice.services.rollouts.hypotheses import describe_harm, describe_safety, describe_trade_off


def describe_verdicts(gate: Gate) -> str:
    """Return each possible finding of a gate with its condition."""
    harm = "Harm, which pauses the rollout," if gate.on_harm is OnHarm.PAUSE else "Harm"
    conditions = {
        harm: "" if gate.metric is Metric.PREDICTED_TOTAL else describe_harm(gate),
        "Safe": describe_safety(gate),
        "a trade-off": describe_trade_off(gate),
    }
    return "; ".join(f"{finding} if it {text}" for finding, text in conditions.items() if text)


def describe_goal(gate: Gate, state: GateState) -> str:
    """Return what Safe proves, which changes when a user accepts a detector's trade-off."""
    if not (state.evidence.paired and state.evidence.paired.tally.matches_flags):
        return describe_safety(gate)
    recall = f"{get_baseline(gate.name)}'s recall"
    return f"loses less than {100 * gate.margin:g}% of {recall} if both flag as many rows"
