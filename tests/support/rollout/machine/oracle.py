"""Checks each pass against the invariants on advancing, without asking the rules what they permit.

1. A candidate gains traffic only if nothing forbids it. Failover is exempt, and never promotes.
2. A step ends by its own condition or an explicit skip, never through an edit.
3. The proof on which a finished step rested still stands, or is waived.
4. Adding an approval or tightening a gate never releases a candidate.
5. An action releases only what its user saw.
6. Only a user ends a manual pause.
7. Nothing blocks an abort, a rollback or an undo.
8. The undo target changes only when another model becomes stable.
9. The status lists every hold, and every record replays.
10. A candidate with an open finding serves no clients, and its traffic does not flap.
11. Late harm is undone once, or the status has the reason. See `follow_ups`.
12. A promotion is recorded as that of a refit only if its check allows that.
"""

from dataclasses import replace

from sluice_core.clearance import Effect
from sluice_core.message import get_code
from sluice_core.phase import IDLE_PHASES, Outcome, Phase
from sluice_core.types import Action, ActionVerb, Revision, Verdict
from sluice_operator.rollout.reconcile import Reconciliation
from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.status import Status
from sluice_operator.rollout.status_update import update_status

from support.rollout.machine.attempt import PROMOTION, Attempt, View
from support.rollout.machine.report import Report

FIRST_RULES = 1
PROOF_RULES = 7


def get_traffic(status: Status) -> tuple[int, int]:
    """Return the weight and mirror that a candidate was granted, even during an outage."""
    granted = status.interruption or status
    return (PROMOTION, 0) if status.phase is Phase.PROMOTING else (granted.weight, granted.mirror)


class Oracle:
    def __init__(self, report: Report) -> None:
        self.attempt = Attempt()
        self.views: dict[str, View] = {}
        """What the user of each action saw."""
        self._stables: list[Revision] = []
        self._promoted: set[Revision] = set()
        self._paused: set[str] = set()
        """The revisions whose rollout ended during a manual pause, without being rejected."""
        self._returns, self._is_attended = 0, False
        """How often withheld traffic has returned without a user, and whether one has acted."""
        self._counts, self._expect, self._expect_none = (
            report.counts,
            report.expect,
            report.expect_none,
        )

    def check(self, done: Reconciliation) -> None:
        before, after, seen = done.before, done.decision.status, done.seen
        if seen.deleted:
            self._expect("7 deletion", after.phase is Phase.TERMINATING)
            return
        if after.attempt != self.attempt.number:
            self._start_attempt(after)
        action = next((one for one in seen.actions if one.id == after.last_action), None)
        if before.on_trial:
            self._follow_attempt(done, action)
            self._check_rollback(done)
        if after.on_trial and (not before.on_trial or not self.attempt.is_undo):
            self._check_traffic(done)
        if before.stable:
            self._check_undo(done, action)
        if after.stable != before.stable:
            self._follow_stable(done)
        if seen.rules > FIRST_RULES:
            self._check_status(done)
        self._check_withholding(done, action)

    def _start_attempt(self, after: Status) -> None:
        self._returns = 0
        self.attempt = Attempt(after.attempt, is_return=after.candidate in self._promoted)
        self.attempt.is_undo = after.is_undoing_harm
        if after.candidate and after.candidate.name in self._paused:
            self._paused.remove(after.candidate.name)
            self.attempt.is_paused = after.on_trial and not after.going_back

    def _follow_attempt(self, done: Reconciliation, action: Action | None) -> None:
        attempt, spec, after = self.attempt, done.spec, done.decision.status
        reasons = {one.reason: one.message for one in done.decision.events}
        gates, shown = after.gates, attempt.show(done.before)
        is_analysis = any(one.analysis for one in spec.strategy.plan[after.step :][:1])
        if is_analysis and reasons.keys() & {"StepStarted", "StepsChanged"}:
            # The new analysis has reset the verdicts on which this decision rested.
            gates = update_status(spec, done.before, done.seen).status.gates
        attempt.note_verdicts(spec, gates, done.seen)
        attempt.note_plan(spec.strategy.plan)
        attempt.note_condition(after, done.seen)
        if moved := reasons.get("StepsChanged"):
            attempt.enter(moved.params["step"] - 1, get_traffic(done.before)[0], done.seen.now)
            attempt.note_condition(after, done.seen)
        if action and action.revision == done.before.candidate.name:
            self._follow_action(action, shown, set(reasons), done.seen.rules)
        if reasons.keys() & {"StepStarted", "Promoting"}:
            index = after.step if "StepStarted" in reasons else len(attempt.plan)
            attempt.enter(index, after.weight, done.seen.now)
        if attempt.is_paused and after.phase is not Phase.ROLLING_BACK:
            is_still = after.on_trial and get_traffic(after) <= get_traffic(done.before)
            self._expect("6 manual pause", is_still, "advanced")
            self._expect("6 manual pause", after.pause, "not shown")
        elif attempt.is_paused and after.retreat.outcome is not Outcome.ROLLED_BACK:
            self._paused.add(after.candidate.name)

    def _follow_action(self, action: Action, shown: View, reasons: set[str], rules: int) -> None:
        attempt = self.attempt
        view = self.views[action.id]
        if action.holds is None and not (shown.visit and shown.visit.step.approval):
            # Released clients can queue actions for steps and pauses, but not for approvals.
            view = replace(view, attempt=shown.attempt, visit=shown.visit, pause=shown.pause)
        elif action.holds is None:
            view = replace(view, pause=shown.pause)
        if action.holds is None and rules >= PROOF_RULES:
            view = replace(view, findings=frozenset())
        if action.verb is ActionVerb.PAUSE:
            if view.attempt == attempt.number and not attempt.is_paused:
                self._expect("6 manual pause", "ActionIgnored" not in reasons, "refused")
            attempt.is_paused |= view.attempt == attempt.number or "Paused" in reasons
        elif "ActionIgnored" not in reasons:
            attempt.note_action(action.verb, view)
        if view.attempt != attempt.number or view.visit is not attempt.visit:
            self._counts["5 outdated action"] += 1

    def _check_traffic(self, done: Reconciliation) -> None:
        attempt, spec, after = self.attempt, done.spec, done.decision.status
        if after.routing.weight > after.weight:
            is_down = after.stable.name not in done.seen.serving.ready
            self._expect("1 failover", after.weight and (is_down or done.before.has_failed_over))
        weight, mirror = get_traffic(after)
        if (weight, mirror) <= get_traffic(done.before):
            return
        self._expect("1 wanted model", after.candidate == build_revision(after.deployment, spec))
        self._expect("1 suspension", not spec.suspend)
        self._check_policy(done, weight)
        if _is_same_model(after.stable, after.candidate):
            return
        differences = done.seen.comparison.differences if done.seen.comparison else ()
        if done.before.phase is Phase.PREPARING and done.seen.rules >= PROOF_RULES:
            is_unread = done.seen.comparison and done.seen.comparison.unknown
            self._expect("1 unread interface", not is_unread or after.stable_away)
        if differences and weight and not attempt.skips_all:
            self._expect("1 compatibility", spec.compatibility)
        self._expect_none("5 findings", attempt.list_open_findings())
        if attempt.skips_all:
            return
        self._counts["2 edited steps"] += attempt.is_edited
        self._expect_none("2 steps", attempt.list_open_steps(weight, mirror))
        self._expect_none("3 proofs", attempt.list_lost_proofs(weight, mirror))
        if min(weight, 100) > spec.strategy.max_weight_before_objectives and attempt.plan:
            self._expect_none("1 objectives", attempt.list_open_objectives(spec))

    def _check_withholding(self, done: Reconciliation, action: Action | None) -> None:
        before, after, attempt = done.before, done.decision.status, self.attempt
        if done.seen.rules < PROOF_RULES or not after.on_trial or done.spec.is_external:
            return
        was, now = before.routing.weight, after.routing.weight
        is_failover = before.has_failed_over or after.has_failed_over
        if after.weight and attempt.list_open_findings() and not is_failover:
            self._expect("10 withheld", not now)
        if after.weight and not now and done.decision.requeue_after:
            self._expect("10 withheld", any(one.blocking for one in after.holds), "without a hold")
        if action or (was and not now):
            self._is_attended = action is not None
        if before.weight and now and not was and not self._is_attended:
            self._returns += 1
            self._expect("10 flapping", self._returns == 1)
        self._counts["10 returned"] += bool(before.weight and now and not was)

    def _check_policy(self, done: Reconciliation, weight: int) -> None:
        clearance = done.seen.clearance
        if clearance and not (clearance.override or self.attempt.is_return):
            unmet = [one.effect for one in clearance.requirements if not one.met]
            self._expect_none("1 policy", [one for one in unmet if weight or one != Effect.FREEZE])

    def _check_rollback(self, done: Reconciliation) -> None:
        before, after = done.before, done.decision.status
        is_leaving = after.phase is Phase.ROLLING_BACK
        if any(
            (one.verb, one.revision, self.views[one.id].attempt)
            == (ActionVerb.ABORT, before.candidate.name, before.attempt)
            for one in done.seen.actions
        ):
            self._expect("7 abort", is_leaving)
        fatal = (g.name for g in done.spec.gates if g.role != "Observe" and g.on_harm != "Pause")
        states = (after.gates[name].deciding for name in fatal if name in after.gates)
        has_nowhere_to_go = before.has_failed_over and _is_retired(before.stable, done)
        if all(one.evidence.verdict is not Verdict.HARM for one in states):
            return
        if not has_nowhere_to_go:
            self._expect("7 harm", is_leaving)
        elif not is_leaving and done.seen.rules > FIRST_RULES:
            is_shown = any(one.kind == "Finding" for one in (*after.holds, *after.waivers))
            self._expect("9 holds", is_shown, "harm during the failover of a server")

    def _find_undo_target(self) -> Revision | None:
        others = (one for one in self._stables[::-1] if not _is_same_model(one, self._stables[-1]))
        # A first server has no earlier model, but its earlier description can be restored.
        return next(others, None) or next(iter(self._stables[-2:-1]), None)

    def _check_undo(self, done: Reconciliation, action: Action | None) -> None:
        before, after, serving = done.before, done.decision.status, done.seen.serving
        is_asked = action and (action.verb, action.revision) == (
            ActionVerb.UNDO,
            before.stable.name,
        )
        if is_asked and not done.spec.is_external:
            if before.phase is Phase.BAKING and not _is_retired(before.previous, done):
                self._expect("7 undo", after.stable == before.previous, "in the bake")
            elif before.phase in IDLE_PHASES:
                self._expect("8 undo", after.candidate == self._find_undo_target())
                self.attempt.is_undo = after.on_trial
        elif self.attempt.is_undo and before.on_trial and not (self.attempt.is_paused or action):
            is_ready = before.candidate.name in serving.ready
            if is_ready and serving.routes == before.routing.routes:
                has_moved = after.phase is not before.phase or (before.pause and not after.pause)
                self._expect("7 undo", has_moved, "suspended" if done.spec.suspend else "held")

    def _follow_stable(self, done: Reconciliation) -> None:
        before, after = done.before, done.decision.status
        if after.phase is Phase.ROLLING_BACK:
            self._stables.pop()
        elif after.stable:
            self._stables.append(after.stable)
            self._promoted.add(after.stable)
        if before.stable and before.candidate and after.stable == before.candidate:
            self._expect("1 promotion", before.phase is Phase.PROMOTING)
            if not self.attempt.is_undo:
                if get_code(after.history[-1].cause) == "PromotedAsRefit":
                    self._expect("12 refit", self.attempt.excused and after.follow_up.is_refit)
                self._counts["promotions"] += 1
                self._counts["promotions without an override"] += not (
                    self.attempt.skips_all or self.attempt.waived or self.attempt.timed_out
                )
                self._check_policy(done, PROMOTION)
                self._expect("1 suspension", not done.spec.suspend)
                self._expect_none("5 findings", self.attempt.list_open_findings())

    def _check_status(self, done: Reconciliation) -> None:
        """Compare what the status publishes with the oracle's own record."""
        attempt, after = self.attempt, done.decision.status
        if not done.spec.is_external:
            self._expect("8 undo target", after.undo_target == self._find_undo_target())
        listed = {one.kind for one in after.holds}
        self._counts.update(f"hold {kind}" for kind in listed)
        if after.phase not in {Phase.SHADOWING, Phase.PROGRESSING}:
            return
        visit, clearance = attempt.visit, done.seen.clearance
        causes = {
            "ManualPause": attempt.is_paused,
            "Suspended": done.spec.suspend,
            "Finding": attempt.list_open_findings(),
            "Clearance": clearance and not (clearance.may_promote or attempt.is_return),
            "SharedOutage": after.interruption,
            "StableAway": after.has_failed_over,
            "Approval": visit.step.approval and not (visit.is_done or attempt.is_edited),
        }
        self._expect_none(
            "9 holds", [k for k, is_due in causes.items() if is_due and k not in listed]
        )


def _is_same_model(one: Revision, other: Revision) -> bool:
    """The revisions of one server differ only in its description."""
    return one.uri == other.uri


def _is_retired(revision: Revision, done: Reconciliation) -> bool:
    """Sluice cannot start a user's server, so it does not return to one that is down."""
    return bool(revision.server) and revision.name not in done.seen.serving.ready
