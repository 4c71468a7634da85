"""Build the evidence queries of a spec's gates, and report their findings."""

from collections.abc import Iterable, Iterator, Mapping
from datetime import timedelta
from functools import lru_cache

from sluice_core.api.metric import COVERAGE_METRICS, LABEL_METRICS
from sluice_core.api.scalars import format_duration
from sluice_core.api.v1alpha1 import (
    AnswerPart,
    Comparison,
    Gate,
    GateRole,
    MarginUnit,
    Metric,
    Spec,
)
from sluice_core.phase import Phase
from sluice_core.text import format_count
from sluice_core.types import Counters, GateQuery, Kpi, Revision, Verdict, Window

from sluice_operator.judge.hypothesis import GateHypotheses
from sluice_operator.judge.label import describe_mismatch
from sluice_operator.judge.segment_findings import describe_gaps
from sluice_operator.judge.segments import list_columns
from sluice_operator.message import Message
from sluice_operator.rollout.sample_ratio import compute_shares
from sluice_operator.rollout.status import GateState, Status
from sluice_operator.rollout.users import (
    DOMINANT_USER,
    count_unique_users,
    counts_users_once,
    explain_gate,
    format_rollout_id,
    is_dominated,
)


@lru_cache(maxsize=4096)
def build_hypotheses(gate: Gate) -> GateHypotheses:
    """Return the hypotheses of the sequential test that judges a gate."""
    kpi, counters = gate.kpi, gate.counters
    highest_error = _highest_error(gate)
    return GateHypotheses(
        metric=" ".join((gate.metric, *_describe_question(gate))),
        comparison=gate.comparison,
        margin=gate.margin,
        tolerance=gate.tolerance or 0.0,
        max_burst=gate.max_burst or 0,
        detects_late_harm=bool(gate.detect_late_harm),
        alpha_harm=gate.alpha,
        alpha_safe=gate.alpha_safe,
        min_samples=gate.min_samples,
        min_coverage=_min_coverage(gate),
        lowest=kpi.lowest if kpi else None if highest_error is None else 0.0,
        highest=kpi.highest if kpi else highest_error,
        in_target_unit=bool(gate.error and gate.error.margin_unit is MarginUnit.TARGET),
        source=f"{counters.bad} of {counters.total} by {counters.label}" if counters else "",
    )


def _describe_question(gate: Gate) -> Iterator[str]:
    """Yield what else identifies the test: another threshold is another test.

    Checkpoints and digests contain these words as a key. Do not reword them.
    """
    if gate.threshold is not None:
        yield f"over {format_duration(gate.threshold)}"
    if gate.kpi is not None:
        yield f"{gate.kpi.name} after {format_duration(gate.kpi.maturity)}"
    if gate.labels is not None:
        yield f"after {format_duration(gate.labels.maturity)}"
    if gate.answer is not None and gate.answer is not AnswerPart.CLASS:
        yield f"by {gate.answer.lower()}"


def _min_coverage(gate: Gate) -> float:
    """Return the required label coverage. LabelCoverage itself requires none."""
    labels = None if gate.metric in COVERAGE_METRICS else gate.labels
    return 0.0 if labels is None else labels.min_coverage


def _highest_error(gate: Gate) -> float | None:
    return None if gate.error is None else gate.error.highest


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
    return state if state is not None and state.test == test else GateState(test=test)


def build_queries(spec: Spec, status: Status) -> tuple[GateQuery, ...]:
    """Return the current queries for the evidence sources. Empty if no revision is judged.

    Args:
        spec: Completed by `apply_defaults`.
        status: The current status.
    """
    judged, against = status.judged_revision, status.stable
    if judged is None or against is None:
        return ()
    baseline, renamed = status.baseline_revision or against, spec.compatibility
    classes = tuple((one.candidate, one.stable) for one in renamed.classes) if renamed else ()
    has_mirror = any(step.mirror for step in spec.strategy.plan)
    only_copies = _is_only_mirrored(spec, status, judged)
    columns = {name: list_columns(state.evidence) for name, state in status.gates.items()}
    tagged = tuple(sorted({one for gate in spec.gates for one in columns.get(gate.name, ())}))
    return tuple(
        GateQuery(
            gate=gate.name,
            metric=gate.metric,
            comparison=gate.comparison,
            stable=(baseline if adapts_maturity(gate) else against).name,
            candidate=judged.name,
            cursor=get_gate_state(gate, status).cursor,
            rollout=format_rollout_id(judged.name, status.attempt),
            is_split=len(status.routing.routes.weights) > 1,
            threshold=gate.threshold,
            maturity=get_maturity(gate),
            kpi=_kpi(gate),
            highest_error=_highest_error(gate),
            counters=_counters(gate),
            answer=gate.answer or AnswerPart.CLASS,
            only_copies=only_copies and (has_mirror or not adapts_maturity(gate)),
            adapts_maturity=adapts_maturity(gate),
            classes=classes,
            by=columns.get(gate.name, ()),
            tagged=tagged,
        )
        for gate in find_active_gates(spec, status)
    )


def adapts_maturity(gate: Gate) -> bool:
    """Return whether this is the built-in gate on split traffic, which has no `labels.maturity`."""
    is_split = gate.comparison is Comparison.RELATIVE
    return is_split and gate.metric in LABEL_METRICS and gate.labels is None


def _is_only_mirrored(spec: Spec, status: Status, judged: Revision) -> bool:
    """Return whether the candidate serves no clients. Only the routes show this on all engines.

    Mirroring comes before the first weight. The candidate serves clients from the pass in which the
    router reports that weight, and later weights do not change this.
    """
    if status.phase is Phase.BAKING:
        return False
    if not status.routing.routes.weights.get(judged.name):
        return True
    had_users = any(step.set_weight for step in spec.strategy.plan[: status.step])
    return status.steady_since is None and not had_users


def _kpi(gate: Gate) -> Kpi | None:
    kpi = gate.kpi
    return None if kpi is None else Kpi(name=kpi.name, lowest=kpi.lowest, highest=kpi.highest)


def _counters(gate: Gate) -> Counters | None:
    pair = gate.counters
    return None if pair is None else Counters(bad=pair.bad, total=pair.total, label=pair.label)


def find_active_gates(spec: Spec, status: Status) -> tuple[Gate, ...]:
    """Return the gates to query now.

    Gates are queried before the candidate's first request, so that their cursors precede it. During
    a bake only the new stable serves, so comparisons and SampleRatio stop. The built-in quality
    guardrail continues, because labels for the canary's predictions may still arrive. No gate is
    queried during a preview.
    """
    if status.phase is Phase.BAKING:
        return tuple(
            gate
            for gate in spec.gates
            if (gate.comparison is Comparison.ABSOLUTE and gate.metric is not Metric.SAMPLE_RATIO)
            or adapts_maturity(gate)
        )
    return spec.gates if status.on_trial and not status.is_previewing else ()


def find_missing_sources(spec: Spec, windows: Iterable[Window]) -> dict[str, str]:
    """Return the error of each enforced gate whose source is unavailable."""
    away = {window.gate: window.error for window in windows if window.away}
    return {gate.name: away[gate.name] for gate in find_enforced_gates(spec) if gate.name in away}


def find_harmful_gate(spec: Spec, status: Status) -> Gate | None:
    """Return the first enforced gate that has proven harm."""
    return next(
        (g for g in find_enforced_gates(spec) if get_verdict(status, g.name) is Verdict.HARM), None
    )


def find_enforced_gates(spec: Spec) -> tuple[Gate, ...]:
    """Return the gates that can roll a candidate back, in spec order."""
    return tuple(gate for gate in spec.gates if gate.role is not GateRole.OBSERVE)


def find_unproven(status: Status, names: Iterable[str]) -> tuple[str, ...]:
    """Return the names of the given gates that are not proven safe."""
    return tuple(name for name in names if get_verdict(status, name) is not Verdict.SAFE)


def format_unproven(status: Status, names: Iterable[str]) -> str:
    """List the gates, each with anything that prevents it from reaching a verdict."""
    gates = tuple(names)
    states = [status.gates.get(name) for name in gates]
    reasons = tuple(describe_mismatch(one.test, one.evidence) if one else "" for one in states)
    hints = (reason or _hint_evidence(one) for reason, one in zip(reasons, states, strict=True))
    pairs = zip(gates, hints, strict=True)
    text = ", ".join(f"{name} ({reason})" if reason else name for name, reason in pairs)
    if any(map(is_dominated, states)):
        text += f" ({DOMINANT_USER})"
    return Message("UnprovenGates", text, gates=gates, detail=reasons)


def _hint_evidence(state: GateState | None) -> str:
    if state is None:
        return ""
    hint = "needs new users, because each user counts once" if counts_users_once(state) else ""
    return "; ".join(filter(None, (_hint_labels(state), hint)))


def _hint_labels(state: GateState) -> str:
    if state.test.kind not in LABEL_METRICS:
        return ""
    if state.evidence.samples:
        return describe_gaps(state.test, state.evidence, with_thin=False)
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


def find_objectives(spec: Spec) -> tuple[str, ...]:
    """Return the names of the gates that must be proven safe before a promotion."""
    return tuple(gate.name for gate in spec.gates if gate.role is GateRole.OBJECTIVE)


def format_findings(state: GateState) -> str:
    """Describe a gate's findings in one sentence."""
    said = explain_gate(state)
    if users := count_unique_users(state):
        text = f"{said}; {format_count(users, 'user')}, each counted once"
        return Message("FindingsOfUsers", text, users=users, detail=said)
    shares = compute_shares(state)
    if shares is None:
        return said
    observed, expected = shares
    text = f"{said}; the candidate got {observed:.2%} of the requests, expected {expected:.2%}"
    return Message("FindingsWithShares", text, observed=observed, expected=expected, detail=said)


def format_verdict(name: str, state: GateState) -> Message:
    """Describe a gate that has proven harm or safety."""
    findings = format_findings(state)
    text = f"Gate {name}: {findings}"
    if state.evidence.verdict is Verdict.HARM:
        return Message("GateHarm", text, gate=name, detail=findings)
    return Message("GateSafe", text, gate=name, detail=findings)


def get_verdict(status: Status, name: str) -> Verdict:
    """Return a gate's verdict. A gate that has not been queried is inconclusive."""
    state = status.gates.get(name)
    return state.evidence.verdict if state else Verdict.INCONCLUSIVE
