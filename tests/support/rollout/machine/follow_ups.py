"""Checks each pass against the invariants on the time after a promotion."""

from datetime import timedelta

from sluice_core.phase import IDLE_PHASES, Phase
from sluice_core.types import ActionVerb, Verdict
from sluice_operator.rollout.reconcile import Reconciliation
from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.status import Status
from sluice_operator.rollout.status_update import update_status

from support.rollout.machine.report import Report

PROOF_RULES = 7


class FollowUps:
    def __init__(self, report: Report) -> None:
        self._expect = report.expect
        self._harmful: set[int] = set()
        """The promotions against which a gate has had the verdict Harm, by attempt."""
        self._undone: set[int] = set()

    def check(self, done: Reconciliation) -> None:
        before, after = done.before, done.decision.status
        if done.seen.rules < PROOF_RULES or done.spec.is_external:
            return
        self._check_scoring(done)
        if before.follow_up is None:
            return
        is_left = after.attempt != before.attempt or after.stable != before.stable
        if _has_harm(update_status(done.spec, before, done.seen).status if is_left else after):
            self._harmful.add(before.follow_up.attempt)
        is_asked = any(one.verb is ActionVerb.UNDO for one in done.seen.actions)
        if after.going_back and after.attempt != before.attempt and not is_asked:
            self._check_undo(done)
        late = after.follow_up
        if late and after.phase in IDLE_PHASES and not _is_passing(done):
            has_harm = late.scoring and _has_harm(after, only_later=True)
            if has_harm or late.harm_proven:
                self._expect("11 late harm", late.obstacle, "neither undone nor explained")

    def _check_undo(self, done: Reconciliation) -> None:
        promotion, after = done.before.follow_up.attempt, done.decision.status
        self._expect("11 automatic undo", promotion in self._harmful, "without harm")
        self._expect("11 automatic undo", promotion not in self._undone, "repeated")
        self._expect("11 automatic undo", done.spec.rollback.on_late_harm != "Report", "unwanted")
        self._expect(
            "11 automatic undo", after.candidate.name not in done.before.rejected, "target"
        )
        self._undone.add(promotion)

    def _check_scoring(self, done: Reconciliation) -> None:
        status, seen = done.decision.status, done.seen
        if status.routing.standby_mirror:
            name = status.standby.name
            is_fit = status.standby == status.undo_target and name not in status.rejected
            self._expect("11 scoring", is_fit and status.phase in IDLE_PHASES, "wrong revision")
            self._expect("11 scoring", name in seen.serving.ready or seen.serving.error, "unready")
        elif (scoring := status.scoring) and status.phase is Phase.HEALTHY:
            is_over = seen.now >= scoring.until or status.follow_up.harm_proven
            is_next = (
                _is_passing(done) and build_revision(status.deployment, done.spec) != status.stable
            )
            self._expect("11 scoring", scoring.problem or is_over or is_next, "stopped silently")


def _is_passing(done: Reconciliation) -> bool:
    """One rule decides each pass, so an action or the end of a phase delays the next by a pass."""
    return done.decision.requeue_after == timedelta(0)


def _has_harm(status: Status, *, only_later: bool = False) -> bool:
    late = status.follow_up
    states = [one.state for one in status.scoring.gates.values()] if status.scoring else []
    if late and not only_later:
        states += [one.state for one in late.gates.values()]
        states += status.gates.values() if status.is_following else ()
    return any(one.deciding.evidence.verdict is Verdict.HARM for one in states)
