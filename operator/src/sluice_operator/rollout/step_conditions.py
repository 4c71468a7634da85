"""When the current step may end, and which step and weight follow it."""

from datetime import datetime

from sluice_core.api.v1alpha1 import AnalysisStep, BacktestStep, OnInconclusive, Spec, Step
from sluice_core.phase import Phase
from sluice_core.types import Observation, Verdict

from sluice_operator.rollout.backtest import BacktestFinding, summarize_backtest
from sluice_operator.rollout.concerns import find_holding_gates, find_open_gates
from sluice_operator.rollout.gates import find_time_limit, find_unproven
from sluice_operator.rollout.hold_keys import build_step_key, is_waived
from sluice_operator.rollout.status import ALL_TRAFFIC, Preview, Status

RUNNING_PHASES = frozenset({Phase.SHADOWING, Phase.PROGRESSING})
"""Phases in which steps run."""


def get_step(spec: Spec, status: Status) -> Step | None:
    """Return the step that is running, if the spec has it."""
    plan, is_edited = spec.strategy.plan, status.progress and status.progress.edited
    is_running = status.phase in RUNNING_PHASES and status.step < len(plan) and not is_edited
    return plan[status.step] if is_running else None


def find_next_step(spec: Spec, status: Status) -> int:
    """Return the step to enter next. After an edit, the current one may still have to start."""
    if status.phase is Phase.PREPARING or (status.preview and not spec.strategy.preview):
        return 0
    step = get_step(spec, status)
    if step and status.progress and (step.set_weight or step.mirror):
        wanted = (step.set_weight or 0, step.mirror.percent if step.mirror else 0)
        return status.step + (status.earned_traffic == wanted)
    return status.step + 1


def find_next_weight(spec: Spec, status: Status) -> int:
    """Return the weight of the next step, or of the promotion if no step is left."""
    plan, index = spec.strategy.plan, find_next_step(spec, status)
    return ALL_TRAFFIC if index >= len(plan) else plan[index].set_weight or status.earned_traffic[0]


def is_step_done(spec: Spec, status: Status, step: Step, now: datetime) -> bool:
    """Return whether the step's own condition holds, or a user has ended it."""
    if is_waived(status, build_step_key(status)):
        return True
    spent = status.time_in_step(status.pause.since if status.pause else now)
    if step.pause:
        is_over = step.pause.duration is not None and spent >= step.pause.duration
        return is_over and not find_holding_gates(spec, status)
    if analysis := step.analysis:
        if spent < analysis.min_duration:
            return False
        missing = find_open_gates(spec, status)
        return not missing or (
            spent >= find_time_limit(spec, analysis)
            and choose_timeout_action(spec, status, analysis, missing) is OnInconclusive.PROCEED
        )
    if step.backtest:
        is_late = spent >= step.backtest.max_duration
        return _is_backtest_done(spec, status, step.backtest, is_late=is_late)
    return step.approval is None


def _is_backtest_done(spec: Spec, status: Status, step: BacktestStep, *, is_late: bool) -> bool:
    if has_usable_backtest(spec, status):
        return True
    is_over = is_late or not spec.starts_backtests or find_final_backtest(spec, status) is not None
    return is_over and step.on_inconclusive is OnInconclusive.PROCEED


def has_usable_backtest(spec: Spec, status: Status) -> bool:
    """Return whether the attempt's backtest is Safe as a whole, or has found a routine refit."""
    found = summarize_backtest(spec, status)
    is_refit = any(one.is_refit for one in status.gates.values())
    return is_refit or (found is not None and found.verdict == Verdict.SAFE)


def find_final_backtest(spec: Spec, status: Status) -> BacktestFinding | None:
    """Return the backtest, unless the step's own source may decide what an earlier one did not."""
    found = summarize_backtest(spec, status)
    is_earlier = found and spec.starts_backtests and status.since and found.facts.at < status.since
    return None if is_earlier else found


def choose_timeout_action(
    spec: Spec, status: Status, analysis: AnalysisStep, missing: tuple[str, ...]
) -> OnInconclusive:
    """`onInconclusive` applies to the step's own undecided gates, and never skips a suspicion."""
    holding = find_holding_gates(spec, status)
    if holding and analysis.on_inconclusive is OnInconclusive.PROCEED:
        return OnInconclusive.PAUSE
    undecided = {*missing} - {*holding} | {*find_unproven(status, holding)}
    return (
        OnInconclusive.PAUSE if undecided.isdisjoint(analysis.gates) else analysis.on_inconclusive
    )


def is_at_preview(spec: Spec, status: Status) -> bool:
    """Return whether a preview is due or has not ended yet."""
    is_due = spec.strategy.preview is not None and not status.was_candidate_stable
    return not status.step and (is_due or status.preview is not None)


def may_end_preview(preview: Preview | None, seen: Observation) -> bool:
    """Return whether testers have signed off, or a user has ended the preview."""
    if seen.clearance is not None and not seen.clearance.signed_off:
        return False
    return bool((preview and preview.action) or (seen.sign_off and seen.sign_off.approved_by))
