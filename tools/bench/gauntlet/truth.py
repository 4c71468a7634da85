"""Checks on the live rows that each candidate is what it claims to be."""

import pandas as pd
from candidates import Candidate, Truth
from sluice_core.api.load import load
from sluice_core.api.metric import LABEL_METRICS
from sluice_core.api.v1alpha1 import Gate
from workspace import Workspace


def find_quality_gate(workspace: Workspace, candidate: Candidate) -> Gate:
    """Return the gate on accuracy or error that `sluice rollout init` wrote."""
    gates = load(workspace.get_policy(candidate.dataset)).spec.gates
    return next(gate for gate in gates if gate.metric in LABEL_METRICS)


def compute_excess(losses: pd.DataFrame, *, is_regression: bool) -> float:
    """Return how much worse the candidate is, in the unit of the gate's margin."""
    stable, candidate = losses["stable"].mean(), losses["candidate"].mean()
    return float(candidate / stable - 1 if is_regression else candidate - stable)


def check_truth(workspace: Workspace, candidate: Candidate) -> tuple[dict[str, float], str]:
    """Return the mean losses on the rows that both models accept, and any contradiction."""
    losses = workspace.read_losses(candidate).dropna()
    if candidate.truth is Truth.INCOMPATIBLE:
        return {}, ""
    gate, is_regression = find_quality_gate(workspace, candidate), candidate.dataset.is_regression
    excess = compute_excess(losses, is_regression=is_regression)
    worst = max(
        compute_excess(rows, is_regression=is_regression) for _, rows in losses.groupby("segment")
    )
    match candidate.truth:
        case Truth.BETTER:
            holds = excess < 0
        case Truth.WORSE | Truth.WORSE_LATER:
            holds = excess > gate.margin
        case Truth.WORSE_IN_SEGMENT:
            holds = excess <= 0 and worst > 2 * gate.margin
        case _:
            holds = excess <= (gate.tolerance or 0)
    means = {role: float(losses[role].mean()) for role in ("stable", "candidate")}
    mismatch = f"its excess loss is {excess:+.2%}, and {worst:+.2%} in its worst segment"
    return means | {"excess": excess, "worst_segment": worst}, "" if holds else mismatch
