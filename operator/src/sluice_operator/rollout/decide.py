"""The rollout algorithm: `RULES` run in order, and the first that returns a result decides."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import partial

from sluice_core.api.defaults import apply_defaults
from sluice_core.api.v1alpha1 import Spec
from sluice_core.phase import IDLE_PHASES, Phase
from sluice_core.types import DesiredTraffic, Event, Observation

from sluice_operator.rollout.revision import use_baseline
from sluice_operator.rollout.rules.actions import apply_user_action, hold_while_paused
from sluice_operator.rollout.rules.attempts import (
    deploy_first_model,
    prepare_candidate,
    start_attempt_if_changed,
    stay_idle,
    supersede_candidate,
)
from sluice_operator.rollout.rules.clearance import enforce_clearance, keep_rollback_targets
from sluice_operator.rollout.rules.compatibility import (
    hold_before_serving,
    hold_incompatible_candidate,
)
from sluice_operator.rollout.rules.failover import fail_over_to_candidate
from sluice_operator.rollout.rules.interruption import wait_out_shared_outage
from sluice_operator.rollout.rules.log_only import clear_peak_weights, follow_declared_baseline
from sluice_operator.rollout.rules.preview import (
    end_stale_preview,
    roll_back_if_tester_rejects,
    run_preview,
)
from sluice_operator.rollout.rules.promotion import bake, finish_promotion
from sluice_operator.rollout.rules.result import RuleResult
from sluice_operator.rollout.rules.rollback import (
    finish_rollback,
    remove_when_deleted,
    roll_back_on_harm,
)
from sluice_operator.rollout.rules.servers import reject_incomparable_server
from sluice_operator.rollout.rules.steps import run_step, wait_for_metrics, wait_for_router
from sluice_operator.rollout.rules.trade_offs import hold_on_trade_off
from sluice_operator.rollout.standby import set_standby
from sluice_operator.rollout.status import Status
from sluice_operator.rollout.status_update import update_status

Rule = Callable[[Spec, Status, Observation], RuleResult | None]


def require_clearance(spec: Spec, status: Status, seen: Observation) -> RuleResult | None:
    """No later rule starts a model or adds traffic to it unless its GovernancePolicy permits."""
    later = RULES[RULES.index(require_clearance) + 1 :]
    return enforce_clearance(spec, status, seen, partial(_apply_first, later))


RULES: tuple[Rule, ...] = (
    remove_when_deleted,
    finish_rollback,
    roll_back_on_harm,
    reject_incomparable_server,
    require_clearance,
    apply_user_action,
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
    updated = update_status(spec, status, seen)
    result = _apply_first(RULES, spec, updated.status, seen)
    result = hold_before_serving(updated.status, result, seen)
    result = replace(result, events=(*updated.events, *result.events))
    if spec.is_external:
        result = replace(result, status=clear_peak_weights(result.status))
    after = keep_rollback_targets(status, end_stale_preview(result.status), seen)
    return Decision(
        status=_set_epoch(status, set_standby(spec, status, after, seen.barred)),
        events=result.events,
        requeue_after=_find_requeue_delay(status, result.status),
    )


def _apply_first(
    rules: tuple[Rule, ...], spec: Spec, status: Status, seen: Observation
) -> RuleResult:
    answers = (rule(spec, status, seen) for rule in rules)
    return next(answer for answer in answers if answer is not None)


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
    is_held = after.phase is Phase.PENDING and after.waiting is not None
    return None if after.phase in IDLE_PHASES or is_held else POLL


def _progress(status: Status) -> tuple[object, ...]:
    pause = status.pause and (status.pause.reason, status.pause.since)
    preview = status.preview and status.preview.stage
    return (status.phase, status.step, pause, preview, status.last_action, status.stable)
