"""How the rules of versions 1 and 2 differ from the current ones. Only replays use this module.

Those versions have no guard and store neither progress nor waivers. Their actions name no holds.
"""

from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from types import MappingProxyType

from sluice_core.api.v1alpha1 import Spec
from sluice_core.phase import Phase
from sluice_core.types import Action, ActionVerb, Observation

from sluice_operator.rollout.gates import find_blocking, find_objectives
from sluice_operator.rollout.rules import actions
from sluice_operator.rollout.rules.clearance import require_clearance
from sluice_operator.rollout.rules.compatibility import pause_for_new_inputs
from sluice_operator.rollout.rules.result import Rule, RuleResult, pause_rollout, stay
from sluice_operator.rollout.rules.steps import format_unproven_objectives
from sluice_operator.rollout.rules.trade_offs import hold_on_trade_off
from sluice_operator.rollout.status import PauseReason, Status
from sluice_operator.rollout.status_update import update_status


def apply_unguarded(
    rules: tuple[Rule, ...], spec: Spec, status: Status, seen: Observation
) -> RuleResult:
    """Return the result of the first rule that has one."""
    updated = update_status(spec, status, seen)
    split = rules.index(actions.apply_user_action)
    rollbacks, others = rules[:split], rules[split:]
    if any(rule(spec, updated.status, seen) for rule in rollbacks):
        result = _apply_first(rollbacks, spec, updated.status, seen)
    else:
        result = require_clearance(spec, updated.status, seen, partial(_apply_first, others))
    checked = _check_new_inputs(updated.status, result, seen)
    return replace(checked, events=(*updated.events, *checked.events), rule=result.rule)


def _apply_first(
    rules: tuple[Rule, ...], spec: Spec, status: Status, seen: Observation
) -> RuleResult:
    results = ((rule, _REPLACED.get(rule, rule)(spec, status, seen)) for rule in rules)
    return next(replace(_check_objectives(spec, one, seen), rule=by) for by, one in results if one)


def _check_objectives(spec: Spec, result: RuleResult, seen: Observation) -> RuleResult:
    """Objectives limit the weight, unless Promote or SkipStep has ended the step."""
    origin, after = result.origin, result.status
    if origin is None or (origin.preview and origin.preview.action):
        return result
    to = len(spec.strategy.plan) if after.phase is Phase.PROMOTING else after.step
    missing = find_blocking(spec, origin, find_objectives(spec), to)
    if not missing or after.weight <= spec.strategy.max_weight_before_objectives:
        return result
    message = format_unproven_objectives(spec, after.weight, missing)
    return pause_rollout(origin, seen.now, PauseReason.UNPROVEN, message)


def _check_new_inputs(status: Status, result: RuleResult, seen: Observation) -> RuleResult:
    after = result.status
    if not (status.new_inputs and after.on_trial and after.routing.weight):
        return result
    refused = [one for one in seen.actions if status.last_action < one.id <= after.last_action]
    held = pause_for_new_inputs(replace(status, last_action=after.last_action), seen)
    why = f"is not possible: {held.status.message}"
    ignored = (actions.build_ignored_event(one, seen, why) for one in refused)
    return replace(held, events=(*ignored, *held.events))


def _pause(spec: Spec, status: Status, action: Action, seen: Observation) -> RuleResult | None:
    """A paused rollout cannot be paused, except during a shared outage."""
    if status.pause and not (status.interruption and status.interruption.pause is None):
        return None
    result = actions.HANDLERS[ActionVerb.PAUSE](spec, status, action, seen)
    return result and replace(result, status=replace(result.status, manual_pause=None))


def _hold_while_paused(spec: Spec, status: Status, seen: Observation) -> RuleResult | None:
    """`suspend` also stops an undo, and only Safe Objectives end an Unproven pause."""
    if status.on_trial and status.pause is None and spec.suspend:
        return stay(status, actions.SUSPENDED)
    if not (status.on_trial and status.pause and status.pause.reason is PauseReason.UNPROVEN):
        return actions.hold_while_paused(spec, status, seen)
    if find_blocking(spec, status, find_objectives(spec), status.step + 1):
        return stay(status, status.pause.message)
    return actions.end_pause(spec, status, seen)


def _hold_on_trade_off(spec: Spec, status: Status, seen: Observation) -> RuleResult | None:
    """A finding does not stop a promotion that has begun."""
    return None if status.phase is Phase.PROMOTING else hold_on_trade_off(spec, status, seen)


_HANDLERS = MappingProxyType({**actions.HANDLERS, ActionVerb.PAUSE: _pause})
_REPLACED: Mapping[Rule, Rule] = MappingProxyType(
    {
        actions.apply_user_action: partial(actions.execute_action, _HANDLERS),
        actions.hold_while_paused: _hold_while_paused,
        hold_on_trade_off: _hold_on_trade_off,
    }
)
