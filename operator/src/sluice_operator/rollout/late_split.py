"""After a rollout without a shadow, late labels count for the requests that its canary split.

Each gate keeps the evidence that it had at the promotion. Every pass adds all labels of the
remaining requests to that again, and saves the result only if it proves harm.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from datetime import datetime

from sluice_core.api.metric import LABEL_METRICS
from sluice_core.api.v1alpha1 import Comparison, Spec
from sluice_core.phase import IDLE_PHASES, Phase
from sluice_core.types import SPLIT_PARTS, GateQuery, Observation, SplitPart, Verdict, Window
from sluice_judge.pair_evidence import Concern
from sluice_judge.update import problem_of, update

from sluice_operator.rollout.gates import find_enforced_gates, get_gate_state
from sluice_operator.rollout.queries import build_queries
from sluice_operator.rollout.status import ALL_TRAFFIC, FollowedGate, FollowUp, GateState, Status

_PREFIX = "split/"
_CYCLE_SECONDS, _READING_SECONDS = 300, 10
"""Rollouts have a pass every few seconds, so they read the split only at the start of a cycle."""


def copy_split_gates(spec: Spec, status: Status) -> dict[str, FollowedGate]:
    """Return the gates that compared the candidate with stable on the labels of split traffic.

    In log-only mode, Sluice does not control the weights, whose changes would bias late counts.
    """
    weights = (step.set_weight for step in spec.strategy.plan)
    if status.is_external or not any(one and one < ALL_TRAFFIC for one in weights):
        return {}
    queries = {one.gate: one for one in build_queries(spec, status, {})}
    gates = {}
    for gate in find_enforced_gates(spec):
        state = get_gate_state(gate, status)
        is_split = gate.comparison is Comparison.RELATIVE and gate.metric in LABEL_METRICS
        if is_split and state.cursor and state.evidence.verdict is not Verdict.HARM:
            query = replace(queries[gate.name], tagged=(), objective=None, is_split=False)
            gates[gate.name] = FollowedGate(
                query=query,
                state=GateState(test=state.test, evidence=state.evidence, cursor=state.cursor),
                ignored=tuple(one for one in Concern if status.has_accepted(gate.name, one)),
            )
    return gates


def build_split_queries(status: Status, now: datetime) -> Iterator[GateQuery]:
    """Yield a query for each gate and part of the split. A bake judges its own built-in gates."""
    follow_up = status.follow_up
    is_due = status.phase in IDLE_PHASES or now.timestamp() % _CYCLE_SECONDS < _READING_SECONDS
    if not (is_due and follow_up and follow_up.split_end) or follow_up.harm_proven:
        return
    for name, gate in follow_up.gates.items():
        if status.phase is Phase.BAKING and gate.query.adapts_maturity:
            continue
        for index in range(SPLIT_PARTS):
            part = SplitPart(index=index, ended=now - follow_up.split_end)
            yield replace(gate.query, gate=f"{_PREFIX}{name}/{index}", split_part=part)


def add_split_windows(follow_up: FollowUp, seen: Observation) -> FollowUp:
    """Return the follow-up with the new evidence of each gate that has proven harm."""
    windows = {one.gate: one for one in seen.windows}
    gates = {name: _judge(name, one, windows, seen) for name, one in follow_up.gates.items()}
    return replace(follow_up, gates=gates)


def _judge(
    name: str, gate: FollowedGate, windows: Mapping[str, Window], seen: Observation
) -> FollowedGate:
    """The rows alone do not decide if days are known to differ, or a bad one was accepted."""
    test, evidence = gate.state.test, gate.state.evidence
    now = seen.now.timestamp() if test.min_days or Concern.PERIOD_LOSS in gate.ignored else None
    for index in range(SPLIT_PARTS):
        window = windows.get(f"{_PREFIX}{name}/{index}")
        if window and not problem_of(test, window):
            evidence = update(test, evidence, window, rules=seen.rules, now=now)
    is_proven = evidence.verdict is Verdict.HARM and evidence.samples > gate.state.evidence.samples
    return replace(gate, state=replace(gate.state, evidence=evidence)) if is_proven else gate
