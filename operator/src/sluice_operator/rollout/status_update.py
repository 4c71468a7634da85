"""Add an observation to the status, before any rule runs."""

from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime, timedelta

from sluice_core.api.metric import BURST_METRICS, TALLY_METRICS
from sluice_core.api.v1alpha1 import Comparison, Gate, Metric, Spec
from sluice_core.message import Message
from sluice_core.phase import Phase
from sluice_core.rules_version import PROOF_RULES
from sluice_core.types import Cohort, Event, Observation, Verdict, Window
from sluice_judge.evidence import Evidence
from sluice_judge.pairs.table import count_missed_by_stable
from sluice_judge.update import problem_of, update

from sluice_operator.rollout.anchor import is_anchored
from sluice_operator.rollout.backtest import summarize_backtest, update_backtest
from sluice_operator.rollout.concerns import accept_limits, doubt_unweighted, drop_recent_losses
from sluice_operator.rollout.doubts import find_doubt, note_shared_failures
from sluice_operator.rollout.follow_up import has_news, update_follow_up
from sluice_operator.rollout.gates import (
    apply_weight,
    count_expected,
    find_needed_gates,
    find_steady_since,
    format_verdict,
    get_gate_state,
)
from sluice_operator.rollout.losses import get_earlier_loss
from sluice_operator.rollout.new_inputs import find_new_inputs
from sluice_operator.rollout.refits import update_refit
from sluice_operator.rollout.rules.result import RuleResult
from sluice_operator.rollout.scoring import names_next_model, update_scoring
from sluice_operator.rollout.segment_columns import assign_columns, release_default_columns
from sluice_operator.rollout.servers import find_retired_url
from sluice_operator.rollout.shared_outage import is_outage_shared
from sluice_operator.rollout.status import ALL_TRAFFIC, GateState, Status
from sluice_operator.rollout.timers import clamp_times
from sluice_operator.rollout.users import apply_user_traffic

MIN_MATURED = 20
"""Minimum number of mature predictions per revision for estimating label coverage. At a true
coverage of 90%, at least 16 of 20 have a label 96% of the time.
"""
MAX_WINDOW_AGE = timedelta(hours=3)
"""How long a window may grow. Prometheus is read for at most 6 hours from the cursor."""


_STABLE_UNAVAILABLE = Message(
    "StableUnavailable", "the stable revision is unavailable, so there is nothing to compare with"
)
_OUTAGE_EXCLUDED = Message("OutageExcluded", "requests around a shared outage are not counted")


def update_status(spec: Spec, status: Status, seen: Observation) -> RuleResult:
    """Add the new counts to the gates, and start or stop the failure timers."""
    before = status = clamp_times(status, seen.now)
    status = assign_columns(spec, status, seen.comparison, seen.now)
    status, unscored = update_scoring(spec, status, seen), status
    is_saved = status is not unscored  # or the shadow's gates would skip ever more later pairs
    for window in seen.windows:
        added = _add_window(spec, status, window, seen)
        old, new = status.gates.get(window.gate), added.gates.get(window.gate)
        is_idle = status.is_following and not status.judged_revision
        is_skipped = is_idle and not ((is_saved and window.tally) or has_news(old, new, window))
        status = status if is_skipped else added
    status = drop_recent_losses(status)
    status = replace(
        apply_user_traffic(before, note_shared_failures(spec, before, status, seen), seen),
        stable_away=_is_stable_down(status, seen),
        stable_silent_since=_silent_since(status, seen),
        unready_since=_unready_since(status, seen),
        drift_since=_drift_since(status, seen),
        steady_since=find_steady_since(status, seen),
        objective=status.get_objective(seen.comparison),
        new_inputs=find_new_inputs(spec, status, seen.comparison),
    )
    status = release_default_columns(spec, _track_missing_metrics(spec, status, seen), seen.now)
    status = update_refit(spec, update_backtest(spec, status, seen), seen)
    status, events = update_follow_up(spec, status, seen, is_saved=is_saved)
    if seen.backtest and (found := summarize_backtest(spec, status)):
        events = (*events, Event(at=seen.now, reason="Backtested", message=found.message))
    return RuleResult(
        status=status,
        events=(*_build_verdict_events(spec, before, status, seen.now), *events),
    )


def _add_window(spec: Spec, status: Status, window: Window, seen: Observation) -> Status:
    """Add a window to its gate, or drop it if the gate no longer exists."""
    gate = next((gate for gate in spec.gates if gate.name == window.gate), None)
    if gate is None or (window.tally and _is_for_next_model(spec, gate, status, seen)):
        return status
    state = get_gate_state(gate, status)
    window = apply_weight(status, state, window, seen)
    if problem := problem_of(state.test, window):
        state = _postpone_window(state, window, problem, seen)
    elif _compares_unlike_models(spec, gate, seen):
        error = Message(
            "ModelsNotComparable",
            "the models have different tasks or class names, so this gate cannot compare them;"
            " use an Absolute gate",
        )
        cursor = state.cursor if window.tally else window.cursor  # a tally must miss no change
        state = replace(
            state, cursor=cursor, error=error, blind_since=state.blind_since or seen.now
        )
    elif unmatched := _count_unmatched_labels(gate, state, window, seen):
        text = (
            f"no label matches a prediction of stable ({unmatched:,} checked); check that both"
            " models and the labels use the same class names"
        )
        error = Message("StableMatchesNoLabel", text, labels=unmatched)
        state = replace(state, error=error, blind_since=state.blind_since or seen.now)
    elif _overlaps_stable_outage(spec, gate, status, seen):
        error = _OUTAGE_EXCLUDED if status.interruption else _STABLE_UNAVAILABLE
        state = replace(
            state, cursor=window.cursor, error=error, blind_since=None, seen_at=seen.now
        )
    elif _may_grow(state, seen.now) and _lacks_one_revision(gate, status, window):
        state = replace(state, error="", blind_since=None)
    else:
        has_anchor = status.anchor and is_anchored(spec, gate.name)
        earlier = 0.0 if has_anchor else get_earlier_loss(status, gate.name, state)
        # After the split, no further days could prove or refute a loss, so the rows decide.
        is_split = status.on_trial and status.weight < ALL_TRAFFIC
        counts_days = is_split or status.has_accepted(gate.name)
        if window.tally:
            evidence = accept_limits(status, gate.name, state.evidence, seen.rules)
            state = replace(state, evidence=evidence)
        state = _count_window(state, window, seen, earlier, counts_days=counts_days)
        doubt = find_doubt(status, state, window)
        doubt = doubt or doubt_unweighted(spec, status, gate, state, seen.rules)
        state = replace(state, doubt=doubt)
    return replace(status, gates={**status.gates, gate.name: state})


def _is_for_next_model(spec: Spec, gate: Gate, status: Status, seen: Observation) -> bool:
    """Return whether a gate was added or edited together with the model, after a promotion."""
    is_next = seen.rules >= PROOF_RULES and names_next_model(spec, status)
    return is_next and get_gate_state(gate, status) is not status.gates.get(gate.name)


def _compares_unlike_models(spec: Spec, gate: Gate, seen: Observation) -> bool:
    """Return whether the gate compares models whose tasks or class names differ.

    With renamed classes, every label would count against one of the two models.
    """
    if seen.comparison is None or seen.comparison.is_comparable:
        return False
    if gate.metric is Metric.PREDICTION_SHIFT and gate.comparison is Comparison.RELATIVE:
        return not (spec.compatibility and spec.compatibility.classes)
    reads_predictions = gate.metric in {*TALLY_METRICS, Metric.PREDICTION_SHIFT}
    return reads_predictions and gate.comparison is not Comparison.ABSOLUTE


def _count_unmatched_labels(gate: Gate, state: GateState, window: Window, seen: Observation) -> int:
    """Return the number of labels to hold back because stable has matched none of them.

    This applies only if the classes of the models could not be compared.
    """
    if seen.comparison is None or not seen.comparison.unknown or state.evidence.samples:
        return 0
    if gate.metric is not Metric.ACCURACY or gate.comparison is Comparison.ABSOLUTE:
        return 0
    if window.tally is not None:
        return count_missed_by_stable(window.tally)
    if (pairs := window.pairs) is not None:
        return pairs.total if pairs.better + pairs.both_wrong == pairs.total else 0
    stable = window.stable
    return stable.total if stable and stable.bad == stable.total else 0


def _may_grow(state: GateState, now: datetime) -> bool:
    return bool(state.cursor and state.seen_at and now - state.seen_at < MAX_WINDOW_AGE)


def _lacks_one_revision(gate: Gate, status: Status, window: Window) -> bool:
    """Return whether a low-traffic rejection window must grow until both revisions have data."""
    if gate.metric is not Metric.REJECTION_RATE or not (status.live_weight or status.mirror):
        return False
    return not all(arm and arm.total for arm in (window.stable, window.candidate))


def _count_window(
    state: GateState, window: Window, seen: Observation, earlier_loss: float, *, counts_days: bool
) -> GateState:
    """Return the gate's state with the window added."""
    before, now = _apply_backtest(state), seen.now.timestamp() if counts_days else None
    evidence = update(state.test, before, window, earlier_loss, seen.rules, now=now)
    return GateState(
        test=state.test,
        evidence=evidence,
        cursor=window.cursor,
        seen_at=seen.now,
        coverage=_add_coverage(state.coverage, window.coverage),
        wanted=state.wanted + count_expected(window),
        backtest=state.backtest,
    )


def _apply_backtest(state: GateState) -> Evidence:
    """Return the live evidence, which counts days if the backtest has shown that they differ."""
    live, past = state.evidence, state.backtest.evidence.paired if state.backtest else None
    if live.paired and past and past.varies_by_day:
        return replace(live, paired=replace(live.paired, varies_by_day=True))
    return live


def _add_coverage(
    sums: tuple[Cohort, Cohort] | None, more: tuple[Cohort, Cohort] | None
) -> tuple[Cohort, Cohort] | None:
    if sums is None or more is None:
        return more or sums
    return _add_cohorts(sums[0], more[0]), _add_cohorts(sums[1], more[1])


def _add_cohorts(one: Cohort, other: Cohort) -> Cohort:
    return Cohort(
        matured=one.matured + other.matured,
        labelled=one.labelled + other.labelled,
        wrong=one.wrong + other.wrong,
        users=one.users + other.users,
    )


def _postpone_window(
    state: GateState, window: Window, problem: str, seen: Observation
) -> GateState:
    """Keep the cursor, so that the window is queried again together with newer data.

    No label is lost while coverage is temporarily low, and a few mature predictions are not yet
    treated as an outage.
    """
    few = window.coverage and min(cohort.matured for cohort in window.coverage) < MIN_MATURED
    if few and not window.error:
        return replace(state, error="", blind_since=None)
    return replace(state, error=problem, blind_since=state.blind_since or seen.now)


def _overlaps_stable_outage(spec: Spec, gate: Gate, status: Status, seen: Observation) -> bool:
    """Return whether stable was unavailable at the start or end of a Relative gate's window.

    The errors of a restarting process are not caused by its model. Counting them could prove a
    candidate safe that fails ten times as often, so the next window begins after them. Metrics on
    predictions and labels concern earlier requests and are kept. An outage of both revisions also
    excludes the windows of Absolute gates.
    """
    if gate.metric not in BURST_METRICS:
        return False
    is_away = status.stable_away or _is_stable_down(status, seen)
    return (is_away and gate.comparison is Comparison.RELATIVE) or is_outage_shared(
        spec, status, seen
    )


def _is_stable_down(status: Status, seen: Observation) -> bool:
    return status.stable is not None and status.stable.name not in seen.serving.ready


def _silent_since(status: Status, seen: Observation) -> datetime | None:
    """Return when stable became unavailable. The value is kept while readiness is unknown."""
    if not _is_stable_down(status, seen):
        return None
    if seen.serving.error:
        return status.stable_silent_since
    return status.stable_silent_since or seen.now


def _unready_since(status: Status, seen: Observation) -> datetime | None:
    """Return when the revision became unready. The value is kept while readiness is unknown.

    After an engine restart, all servers start again, and their startup time is no evidence against
    a promoted model. During a bake, the timer starts once the previous revision is ready.
    """
    judged, has_traffic = status.judged_revision, status.live_weight or status.mirror
    if judged is None or not (has_traffic or status.phase is Phase.BAKING):
        return None
    if judged.name in seen.serving.ready or find_retired_url(status, seen):
        return None
    if seen.serving.error:
        return status.unready_since
    previous = status.previous if judged.name in seen.serving.starting else None
    if previous is not None and previous.name not in seen.serving.ready:
        return None
    return status.unready_since or seen.now


def _drift_since(status: Status, seen: Observation) -> datetime | None:
    if seen.serving.routes == status.routing.routes:
        return None
    return status.drift_since or seen.now


def _track_missing_metrics(spec: Spec, status: Status, seen: Observation) -> Status:
    """Exclude time without counts from the step, so that an outage cannot end an analysis."""
    needed, now = find_needed_gates(spec, status, seen), seen.now
    if any(state.blind_since for name, state in status.gates.items() if name in needed):
        return replace(status, blind_since=status.blind_since or now)
    if status.blind_since is None:
        return status
    lost = now - status.blind_since
    counts_from = status.step_since + lost if status.step_since else None
    return replace(status, blind_since=None, step_since=counts_from)


def _build_verdict_events(
    spec: Spec, before: Status, after: Status, now: datetime
) -> Iterator[Event]:
    for gate in spec.gates:
        state = after.gates.get(gate.name)
        if state is None:
            continue
        old = before.gates.get(gate.name)
        verdict = state.deciding.evidence.verdict
        if verdict is Verdict.INCONCLUSIVE or (old and old.deciding.evidence.verdict is verdict):
            continue
        yield Event(
            at=now,
            reason=f"Gate{verdict.value}",
            message=format_verdict(gate.name, state),
            warning=verdict is Verdict.HARM,
        )
