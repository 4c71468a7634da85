"""The rollout algorithm: `RULES` run in order, and the first result that is permitted decides."""

from dataclasses import dataclass, field, replace
from datetime import timedelta

from sluice_core.api.defaults import apply_defaults
from sluice_core.api.v1alpha1 import Spec
from sluice_core.phase import IDLE_PHASES, Phase
from sluice_core.rules_version import SIXTH_RULES
from sluice_core.types import DesiredTraffic, Event, Observation

from sluice_operator.rollout.findings import keep_findings
from sluice_operator.rollout.guard import apply_guarded
from sluice_operator.rollout.hold_state import (
    adopt_attempt,
    bind_actions,
    carry_manual_pause,
    keep_manual_pause,
    publish_holds,
)
from sluice_operator.rollout.legacy.before_holds import apply_unguarded
from sluice_operator.rollout.progress import follow_edits, record_progress
from sluice_operator.rollout.revision import use_baseline
from sluice_operator.rollout.rules.actions import apply_user_action, hold_while_paused
from sluice_operator.rollout.rules.attempts import (
    deploy_first_model,
    prepare_candidate,
    start_attempt_if_changed,
    stay_idle,
    supersede_candidate,
)
from sluice_operator.rollout.rules.clearance import keep_rollback_targets
from sluice_operator.rollout.rules.compatibility import (
    hold_incompatible_candidate,
)
from sluice_operator.rollout.rules.failover import fail_over_to_candidate
from sluice_operator.rollout.rules.interruption import wait_out_shared_outage
from sluice_operator.rollout.rules.late_harm import reject_incompatible_undo, undo_on_late_harm
from sluice_operator.rollout.rules.log_only import clear_peak_weights, follow_declared_baseline
from sluice_operator.rollout.rules.preview import (
    end_stale_preview,
    roll_back_if_tester_rejects,
    run_preview,
)
from sluice_operator.rollout.rules.promotion import bake, finish_promotion
from sluice_operator.rollout.rules.rejections import adopt_rejection
from sluice_operator.rollout.rules.result import Rule, RuleResult
from sluice_operator.rollout.rules.rollback import (
    finish_rollback,
    remove_when_deleted,
    roll_back_on_harm,
)
from sluice_operator.rollout.rules.servers import reject_incomparable_server, reject_replaced_server
from sluice_operator.rollout.rules.steps import run_step, wait_for_metrics, wait_for_router
from sluice_operator.rollout.rules.trade_offs import hold_on_trade_off
from sluice_operator.rollout.servers import remember_identities
from sluice_operator.rollout.standby import set_standby
from sluice_operator.rollout.status import Status
from sluice_operator.rollout.status_update import update_status
from sluice_operator.rollout.undo_target import set_undo_target
from sluice_operator.rollout.withholding import withhold_traffic

RULES: tuple[Rule, ...] = (
    remove_when_deleted,
    finish_rollback,
    roll_back_on_harm,
    reject_incomparable_server,
    apply_user_action,
    reject_replaced_server,
    undo_on_late_harm,
    reject_incompatible_undo,
    follow_declared_baseline,
    supersede_candidate,
    roll_back_if_tester_rejects,
    deploy_first_model,
    stay_idle,
    start_attempt_if_changed,
    wait_out_shared_outage,
    hold_incompatible_candidate,
    fail_over_to_candidate,
    hold_on_trade_off,
    hold_while_paused,
    prepare_candidate,
    wait_for_router,
    wait_for_metrics,
    bake,
    finish_promotion,
    run_preview,
    run_step,
)

POLL = timedelta(seconds=1)
"""Delay until the next reconcile pass during a rollout."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Decision:
    """The next status, the desired traffic that follows from it, and events."""

    status: Status
    events: tuple[Event, ...] = ()
    requeue_after: timedelta | None = None
    """Delay until the next reconcile pass. None when the deployment is idle."""
    rule: tuple[str, str] = field(default=("", ""), compare=False)
    """The name of the rule that decided, and the sentence that describes it."""

    @property
    def routing(self) -> DesiredTraffic:
        """The desired traffic."""
        return self.status.routing


def decide(spec: Spec, status: Status, seen: Observation) -> Decision:
    """Return the next status and desired traffic. The result depends only on the arguments.

    Defaults are applied here too, so that no caller runs a strategy without steps.
    """
    return apply_rules(apply_defaults(spec), status, seen)


def apply_rules(spec: Spec, status: Status, seen: Observation) -> Decision:
    """Return the decision for a spec that `apply_defaults` has already completed."""
    spec = use_baseline(spec, status.stable)
    result = _run_rules(spec, status, seen)
    if spec.is_external:
        result = replace(result, status=clear_peak_weights(result.status))
    after = keep_rollback_targets(status, end_stale_preview(result.status), seen)
    after = set_standby(spec, status, after, seen)
    return Decision(
        status=_set_epoch(status, remember_identities(after, seen.serving, seen.rules)),
        events=result.events,
        requeue_after=_find_requeue_delay(status, result.status),
        rule=_describe_rule(result),
    )


def _describe_rule(result: RuleResult) -> tuple[str, str]:
    assert result.rule is not None
    return result.rule.__name__, (result.rule.__doc__ or "").partition("\n")[0]


def _run_rules(spec: Spec, status: Status, seen: Observation) -> RuleResult:
    if seen.rules < SIXTH_RULES:
        return apply_unguarded(RULES, spec, status, seen)
    adopted = adopt_rejection(spec, adopt_attempt(spec, status, seen), seen)
    status = adopted.status
    updated = update_status(spec, status, seen)
    moved, events = follow_edits(spec, keep_findings(spec, status, updated.status), seen.now)
    edited = keep_manual_pause(RuleResult(status=moved, events=events), seen)
    result = apply_guarded(RULES, spec, edited.status, bind_actions(status.holds, seen))
    result = keep_manual_pause(carry_manual_pause(status, result), seen)
    result = withhold_traffic(spec, result, seen)
    after = record_progress(spec, edited.status, end_stale_preview(result.status), seen.now)
    after = publish_holds(spec, set_undo_target(updated.status, after, seen.rules), seen)
    events = (*adopted.events, *updated.events, *edited.events, *result.events)
    return replace(result, status=after, events=events)


def _set_epoch(before: Status, after: Status) -> Status:
    """Increment the epoch if the desired traffic changed, so that stale writes are rejected.

    If the routes changed, the router's earlier reports no longer count as steady.
    """
    if before.routing == after.routing:
        return after
    kept = after.steady_since if before.routing.routes == after.routing.routes else None
    return replace(after, epoch=before.epoch + 1, steady_since=kept)


def _find_requeue_delay(before: Status, after: Status) -> timedelta | None:
    """Return zero after a change, since another rule may apply, None when idle, else `POLL`."""
    if _progress(before) != _progress(after):
        return timedelta(0)
    is_held = after.phase is Phase.PENDING and (after.waiting is not None or after.rejected)
    return None if after.phase in IDLE_PHASES or is_held else POLL


def _progress(status: Status) -> tuple[object, ...]:
    pause = status.pause and (status.pause.reason, status.pause.since)
    preview = status.preview and status.preview.stage
    return (status.phase, status.step, pause, preview, status.last_action, status.stable)
