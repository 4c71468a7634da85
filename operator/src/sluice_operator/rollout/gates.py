"""Track the state of a spec's gates and the share that SampleRatio expects, and report findings."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from datetime import datetime, timedelta
from itertools import groupby
from operator import itemgetter

from sluice_core.api.gate import OnHarm
from sluice_core.api.metric import (
    LABEL_METRICS,
    TALLY_METRICS,
    VS_ANCHOR,
    get_baseline,
)
from sluice_core.api.v1alpha1 import (
    AnalysisStep,
    Comparison,
    Gate,
    GateRole,
    Metric,
    Spec,
)
from sluice_core.message import Message
from sluice_core.phase import Phase
from sluice_core.rules_version import PROOF_RULES
from sluice_core.tally import Tally
from sluice_core.text import format_count
from sluice_core.types import Observation, Verdict, Window
from sluice_judge.backtest import MIN_LIVE_PAIRS, count_pairs, describe_distances
from sluice_judge.burst_proof import is_safe_despite_bursts
from sluice_judge.evidence import Evidence
from sluice_judge.gates import (
    build_hypotheses,
    can_tally,
    has_constant_limit,
)
from sluice_judge.label import describe_mismatch
from sluice_judge.pair_evidence import Concern, PairEvidence
from sluice_judge.pairs.assessment import assess
from sluice_judge.pairs.findings import describe_label_problem
from sluice_judge.segment_findings import describe_gaps
from sluice_judge.verdict import summarize

from sluice_operator.rollout.refits import is_excused
from sluice_operator.rollout.status import ALL_TRAFFIC, GateState, Status
from sluice_operator.rollout.users import (
    DOMINANT_USER,
    count_unique_users,
    counts_users_once,
    explain_gate,
    is_dominated,
)

WAIVED = (Concern.HARM, Concern.TOTAL_MOVED, Concern.WITHDRAWN, Concern.SHARED_FAILURES)
"""Accepting one of these replaces the proof. After any other, the gate is judged on new terms."""

SETTLING_TIME = timedelta(seconds=30)
"""Time from the router's first report of a weight until counts reflect only that weight. It exceeds
route propagation (seconds). The age of a window's counts is added to it.
"""


def get_maturity(gate: Gate) -> timedelta | None:
    """Return the age at which the gate counts a prediction, or None if it does not wait."""
    waits = gate.labels or gate.kpi
    return None if waits is None else waits.maturity


def create_gate_states(spec: Spec) -> Mapping[str, GateState]:
    """Return a state without evidence for each gate."""
    return {gate.name: GateState(test=build_hypotheses(gate)) for gate in spec.gates}


def get_gate_state(gate: Gate, status: Status) -> GateState:
    """Return a gate's state. A gate whose definition was edited starts from scratch."""
    test = build_hypotheses(gate)
    state = status.gates.get(gate.name)
    if state is not None and state.test == test:
        return state
    if state is None or state.evidence.paired is None or not can_tally(gate):
        return GateState(test=test)
    start = PairEvidence(tally=Tally(since=state.evidence.paired.tally.since))
    return GateState(test=test, evidence=Evidence(paired=start))


def adapts_maturity(gate: Gate) -> bool:
    """Return whether this is the built-in gate on split traffic, which has no `labels.maturity`."""
    is_split = gate.comparison is Comparison.RELATIVE
    return is_split and gate.metric in LABEL_METRICS and gate.labels is None


def find_missing_sources(spec: Spec, windows: Iterable[Window]) -> dict[str, str]:
    """Return the error of each enforced gate whose source is unavailable."""
    away = {window.gate: window.error for window in windows if window.away}
    return {gate.name: away[gate.name] for gate in find_enforced_gates(spec) if gate.name in away}


def find_harmful_gate(spec: Spec, status: Status) -> Gate | None:
    """Return the first enforced gate that has proven harm, and does not only pause."""
    return next(iter_harmful_gates(spec, status), None)


def iter_harmful_gates(spec: Spec, status: Status) -> Iterator[Gate]:
    """Yield the gates whose verdict calls for a rollback."""
    gates = (gate for gate in find_enforced_gates(spec) if gate.on_harm is not OnHarm.PAUSE)
    return (gate for gate in gates if get_verdict(status, gate.name) is Verdict.HARM)


def find_enforced_gates(spec: Spec) -> tuple[Gate, ...]:
    """Return the gates that can roll a candidate back, in spec order."""
    return tuple(gate for gate in spec.gates if gate.role is not GateRole.OBSERVE)


def find_unproven(status: Status, names: Iterable[str]) -> tuple[str, ...]:
    """Return the names of the given gates that are not proven safe."""
    return tuple(name for name in names if get_verdict(status, name) is not Verdict.SAFE)


def find_blocking(spec: Spec, status: Status, names: Iterable[str], to: int) -> tuple[str, ...]:
    """Return those of the given gates that keep the rollout from entering step `to`.

    A gate blocks unless it is Safe, its finding is accepted or a refit is excused from it. The last
    step that waits for it also needs the proof that allows for bursts.
    """
    plan = spec.strategy.plan
    awaited = set(find_awaited_gates(spec, status))
    later = {name for step in plan[to:] if step.analysis for name in step.analysis.gates}

    def is_blocking(name: str) -> bool:
        if is_excused(spec, status, name):
            return False
        if get_verdict(status, name) is not Verdict.SAFE:
            return not status.has_accepted(name, *WAIVED)
        if all(gate.name != name for gate in spec.gates):  # its template is missing
            return True
        gate, state = spec.gate(name), status.gates[name]
        has_waited = any(name in step.analysis.gates for step in plan if step.analysis)
        is_last = name in awaited - later if has_waited else to >= len(plan)
        is_due = is_last and bool(gate.confirm_bursts) and has_constant_limit(gate)
        return is_due and not is_safe_despite_bursts(state.test, state.evidence)

    return tuple(filter(is_blocking, names))


def find_time_limit(spec: Spec, analysis: AnalysisStep) -> timedelta:
    """Return `maxDuration`, plus the time before a Paired gate can count its first label.

    That is the maturity, and up to a third more, because pairs mature in whole cohorts.
    """
    gates = (gate for gate in spec.gates if gate.name in analysis.gates and can_tally(gate))
    waits = (gate.labels.maturity for gate in gates if gate.labels)
    return analysis.max_duration + max(waits, default=timedelta(0)) * 4 // 3


def format_unproven(status: Status, names: Iterable[str]) -> str:
    """List the gates, each with anything that prevents it from reaching a verdict."""
    gates = tuple(names)
    states = [(one := status.gates.get(name)) and with_baseline(name, one) for name in gates]
    reasons = tuple(describe_mismatch(one.test, one.evidence) if one else "" for one in states)
    hints = (reason or _hint_evidence(one) for reason, one in zip(reasons, states, strict=True))
    groups = groupby(zip(gates, hints, strict=True), key=itemgetter(1))
    text = ", ".join(
        ", ".join(name for name, _ in alike) + (f" ({hint})" if hint else "")
        for hint, alike in groups
    )
    if any(map(is_dominated, states)):
        text += f" ({DOMINANT_USER})"
    return Message("UnprovenGates", text, gates=gates, detail=reasons)


def _hint_evidence(state: GateState | None) -> str:
    if state is None:
        return ""
    if state.evidence.verdict is Verdict.SAFE and state.suspects_harm:
        return _hint_suspicion(state)
    if state.evidence.verdict is Verdict.SAFE and state.evidence.review.basis:
        return "Safe, but the models differ too much to leave the other gates without labels"
    if state.evidence.verdict is Verdict.SAFE:
        return f"needs more requests to rule out bursts of {state.test.max_burst} failures"
    hint = "needs new users, because each user counts once" if counts_users_once(state) else ""
    past = state.backtest
    if past and past.is_safe and past.matches_live is None:
        return describe_live_check(state)
    hints = (describe_live_check(state), _hint_labels(state), hint, _hint_suspicion(state))
    return "; ".join(filter(None, hints))


def _hint_suspicion(state: GateState) -> str:
    paired = state.evidence.paired
    if paired and paired.concern is Concern.SUSPECTED:
        return f"suspects harm or a trade-off; {summarize(state.test, state.evidence)}"
    return f"suspects harm; {summarize(state.test, state.evidence)}" if state.suspects_harm else ""


def describe_live_check(state: GateState) -> str:
    """Return why a Safe backtest does not make the gate Safe, or "" if it does or there is none."""
    past = state.backtest
    if (
        past is None
        or not past.is_safe
        or state.deciding.evidence.verdict is not Verdict.INCONCLUSIVE
    ):
        return ""
    if past.matches_live is None:
        pairs = count_pairs(state.evidence)
        need = (
            f"{pairs} of at least {MIN_LIVE_PAIRS}"
            if pairs < MIN_LIVE_PAIRS
            else f"{pairs:,} so far"
        )
        return f"Safe in the backtest; needs more live predictions ({need}), but no labels"
    why = describe_distances(past.test, past.evidence, state.evidence)
    why = "the live results contradict it" if past.matches_live else why
    return f"the Safe backtest does not count, because {why}"


def _hint_labels(state: GateState) -> str:
    if state.test.kind not in TALLY_METRICS:
        return ""
    if problem := describe_label_problem(state.test, state.evidence):
        return problem
    if _hint_suspicion(state):
        return assess(state.test, state.evidence).need
    if state.evidence.samples or state.evidence.review.labels:
        gaps = describe_gaps(state.test, state.evidence, with_thin=False)
        return "; ".join(filter(None, (assess(state.test, state.evidence).need, gaps)))
    if waiting := state.evidence.pairs.unlabelled:
        return (
            f"no labels yet for {format_count(waiting, 'prediction')}; submit labels with `sluice"
            " ledger label`"
        )
    return "no labels yet, or a model records no predictions; see `sluice ledger label`"


def find_awaited_gates(spec: Spec, status: Status) -> tuple[str, ...]:
    """Return the names of the gates that the current step waits for."""
    steps = spec.strategy.plan
    if not status.on_trial or status.step >= len(steps):
        return ()
    analysis = steps[status.step].analysis
    return analysis.gates if analysis else ()


def find_needed_gates(spec: Spec, status: Status, seen: Observation) -> tuple[str, ...]:
    """Return the awaited gates, and the guardrails that cannot run because their source is down."""
    is_running = status.phase in {Phase.SHADOWING, Phase.PROGRESSING} and seen.rules >= PROOF_RULES
    down = find_missing_sources(spec, seen.windows) if is_running else {}
    return (*find_awaited_gates(spec, status), *down)


def find_objectives(spec: Spec) -> tuple[str, ...]:
    """Return the names of the gates that must be proven safe before a promotion."""
    return tuple(gate.name for gate in spec.gates if gate.role is GateRole.OBJECTIVE)


def format_findings(state: GateState) -> str:
    """Describe a gate's findings in one sentence."""
    said = explain_gate(state.deciding)
    if state.rests_on_backtest:
        return Message("BacktestFindings", f"in the backtest, {said}", detail=said)
    if users := count_unique_users(state):
        text = f"{said}; {format_count(users, 'user')}, each counted once"
        return Message("FindingsOfUsers", text, users=users, detail=said)
    shares = compute_shares(state)
    if shares is None:
        return said
    observed, expected = shares
    text = f"{said}; the candidate got {observed:.2%} of the requests, expected {expected:.2%}"
    return Message("FindingsWithShares", text, observed=observed, expected=expected, detail=said)


def with_baseline(gate: str, state: GateState) -> GateState:
    """Return a gate's state with messages that name its baseline. Use it only for display."""
    if not gate.endswith(VS_ANCHOR):
        return state
    return replace(state, test=replace(state.test, baseline=get_baseline(gate)))


def format_verdict(name: str, state: GateState) -> Message:
    """Describe a gate that has proven harm or safety."""
    findings = format_findings(with_baseline(name, state))
    text = f"Gate {name}: {findings}"
    if state.deciding.evidence.verdict is Verdict.HARM:
        return Message("GateHarm", text, gate=name, detail=findings)
    return Message("GateSafe", text, gate=name, detail=findings)


def get_verdict(status: Status, name: str) -> Verdict:
    """Return a gate's verdict. A gate that has not been queried is inconclusive."""
    state = status.gates.get(name)
    return state.deciding.evidence.verdict if state else Verdict.INCONCLUSIVE


def find_steady_since(status: Status, seen: Observation) -> datetime | None:
    """Return when the router began to report the desired traffic, or None if it does not."""
    if seen.serving.routes != status.routing.routes:
        return None
    return status.steady_since or seen.now


def find_expected_share(status: Status, state: GateState, seen: Observation) -> int | None:
    """Return the candidate's desired percentage throughout the current window, if known."""
    weight = status.routing.weight
    return weight if 0 < weight < ALL_TRAFFIC and _is_settled(status, state.seen_at, seen) else None


def _is_settled(status: Status, since: datetime | None, seen: Observation) -> bool:
    if status.steady_since is None or since is None:
        return False
    is_routed = seen.serving.routes == status.routing.routes
    return is_routed and status.steady_since + SETTLING_TIME <= since


def apply_weight(status: Status, state: GateState, window: Window, seen: Observation) -> Window:
    """Add the expected share for SampleRatio, or remove the doubt about a change of the weight."""
    if window.age and state.seen_at:
        state = replace(state, seen_at=min(state.seen_at, seen.now - timedelta(seconds=window.age)))
    if state.test.metric == Metric.SAMPLE_RATIO:
        return replace(window, share=find_expected_share(status, state, seen))
    if window.offset and _is_settled(status, state.seen_at, seen):
        return replace(window, offset=replace(window.offset, step_bad=()))
    return window


def count_expected(window: Window) -> float:
    """Return how many of the window's requests should have gone to the candidate."""
    if window.share is None or window.stable is None or window.candidate is None:
        return 0.0
    return window.share / ALL_TRAFFIC * (window.stable.total + window.candidate.total)


def compute_shares(state: GateState) -> tuple[float, float] | None:
    """Return the candidate's actual and expected share, or None for other gates."""
    total = state.evidence.candidate.total + state.evidence.stable.total
    if state.test.metric != Metric.SAMPLE_RATIO or not total:
        return None
    return state.evidence.candidate.total / total, state.wanted / total
