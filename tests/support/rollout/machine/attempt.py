"""What one candidate has earned, by the oracle's own record of verdicts, times and actions.

It trusts the judge's verdicts. It reads no hold, waiver, acceptance or stored progress.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from sluice_core.api.v1alpha1 import Spec, Step
from sluice_core.types import ActionVerb, Observation, Verdict
from sluice_judge.gates import build_hypotheses
from sluice_operator.rollout.status import PauseReason, Status

from support.rollout.machine.report import POSTPONED_STEP

PROMOTION = 101
"""The weight that stands for a promotion or a recommendation."""
_LASTING = ("Harm", "Withdrawn")
_END = Step(set_weight=100)
SKIPS = frozenset({ActionVerb.PROMOTE, ActionVerb.SKIP_STEP, ActionVerb.PROMOTE_FULL})


@dataclass(eq=False)
class Visit:
    """One run of a step."""

    step: Step
    weight: int
    since: datetime
    others: tuple[Step, ...]
    """The plan in which it began."""
    proven: set[str] = field(default_factory=set)
    idle: set[str] = field(default_factory=set)
    """Gates without requests in a shadow of batches. The status advises users to remove them."""
    is_done: bool = False
    is_postponed: bool = False
    is_dropped: bool = False
    """Whether a user has confirmed an edit of the steps while this one ran."""


@dataclass(frozen=True)
class View:
    """What a user could know when requesting an action."""

    attempt: int
    visit: Visit | None
    pause: PauseReason | None
    findings: frozenset[tuple[str, str]]
    unproven: frozenset[str]
    is_edited: bool


def get_kind(step: Step) -> str:
    return "timer" if step.pause and step.pause.duration else step.kinds[0]


def is_barrier(step: Step) -> bool:
    if step.backtest:
        return step.backtest.on_inconclusive != "Proceed"
    return step.set_weight is None and step.mirror is None


def list_gates(step: Step) -> set[str]:
    return set(step.analysis.gates) if step.analysis else set()


@dataclass
class Attempt:
    number: int = 0
    is_return: bool = False
    """Whether the candidate has been stable before."""
    is_undo: bool = False
    is_paused: bool = False
    skips_all: bool = False
    plan: tuple[Step, ...] = ()
    is_edited: bool = False
    visits: list[Visit] = field(default_factory=list)
    abandoned: list[Visit] = field(default_factory=list)
    """Unfinished steps that an edit has left, and that no later step or action has made up for."""
    backtested: set[str] = field(default_factory=set)
    """The gates whose latest finding came from a backtest, which a Safe backtest can refute."""
    proofs: set[object] = field(default_factory=set)
    safe: set[str] = field(default_factory=set)
    proven: set[str] = field(default_factory=set)
    """The Safe gates, and those on requests that were Safe before a new analysis reset them."""
    unproven: frozenset[str] = frozenset()
    findings: set[tuple[str, str]] = field(default_factory=set)
    accepted: set[tuple[str, str]] = field(default_factory=set)
    waived: set[str] = field(default_factory=set)
    """The gates whose proof a user has waived."""
    timed_out: set[str] = field(default_factory=set)
    """The gates that `onInconclusive: Proceed` has passed over. It waives no Objective."""
    is_refit: bool = False
    """Whether the latest backtest has found a routine refit, and no policy has objected."""
    excused: set[str] = field(default_factory=set)
    """The gates for which that refit need not wait."""

    @property
    def visit(self) -> Visit | None:
        return self.visits[-1] if self.visits else None

    def show(self, status: Status) -> View:
        pause, found = status.pause and status.pause.reason, frozenset(self.findings)
        return View(status.attempt, self.visit, pause, found, self.unproven, self.is_edited)

    def note_verdicts(self, spec: Spec, gates, seen: Observation) -> None:
        """Harm and a withdrawn verdict are remembered, so that only new evidence ends them."""
        self.safe, self.proven = set(), set()
        self.findings = {one for one in self.findings if one[1] in _LASTING}
        for gate in spec.gates:
            state = gates.get(gate.name)
            if state is None or state.test != build_hypotheses(gate):
                continue
            evidence = state.deciding.evidence
            if evidence.verdict is Verdict.SAFE:
                self.safe.add(gate.name)
                self.proofs.add(state.test)
            past = state.backtest if seen.backtest and gate.name in self.backtested else None
            is_refuted = past and past.has_passed and past.evidence.verdict is Verdict.SAFE
            # A restart can restore an outdated Safe verdict while the source is unavailable.
            if (evidence.verdict is Verdict.SAFE and not state.error) or is_refuted:
                self.findings -= {(gate.name, one) for one in _LASTING}
            if gate.name in self.safe or (not evidence.paired and state.test in self.proofs):
                self.proven.add(gate.name)
            concern = evidence.paired and evidence.paired.concern
            concern = "Harm" if evidence.verdict is Verdict.HARM else concern
            if concern and gate.role != "Observe":
                self.findings.add((gate.name, str(concern)))
                self.backtested -= {gate.name}
                self.backtested |= {gate.name} if state.rests_on_backtest else set()
        self.unproven = frozenset(one.name for one in spec.gates) - self.safe
        self._note_removable(gates)
        self._note_refit(spec, seen)

    def _note_refit(self, spec: Spec, seen: Observation) -> None:
        """A refit skips the wait for labels, and waits for requests only for some hours."""
        if seen.backtest:
            self.is_refit = bool(seen.backtest.refit and seen.backtest.refit.result == "Routine")
        is_allowed = self.is_refit and not (seen.clearance and seen.clearance.needs_own_proof)
        waited = {
            name
            for one in self.visits
            for name in list_gates(one.step)
            if one.is_done
            or seen.now - one.since >= min(timedelta(hours=1), one.step.analysis.max_duration)
        }
        names = {one.name for one in spec.gates if one.comparison == "Paired"} | waited
        self.excused = names if is_allowed else set()

    def _note_removable(self, gates) -> None:
        """An edit can take a proven or idle gate out of a step, whether it runs or is postponed."""
        evidence = {name: one.evidence for name, one in gates.items()}
        has_pairs = any(one.paired and one.paired.tally.cohorts for one in evidence.values())
        idle = {name for name, one in evidence.items() if not (one.paired or one.samples)}
        awaited = {name for step in self.plan for name in list_gates(step)}
        for visit in (*self.visits[-1:], *(one for one in self.abandoned if one.is_postponed)):
            visit.proven |= self.safe
            visit.idle -= awaited
            visit.idle |= idle if has_pairs and not visit.weight else set()

    def note_action(self, verb: ActionVerb, view: View) -> None:
        """Grant what the user has seen and overridden, and nothing else."""
        if view.attempt != self.number:
            return
        if verb in SKIPS or verb is ActionVerb.ACCEPT:
            self.accepted |= view.findings
            self.waived |= {name for name, found in view.findings if found in _LASTING}
        if verb is ActionVerb.RESUME:
            self._note_resume(view)
        elif verb in SKIPS:
            self._note_skip(verb, view)

    def _note_resume(self, view: View) -> None:
        if self.is_paused or not view.visit:
            self.is_paused = False
            return
        if view.is_edited and view.pause:
            self.abandoned, view.visit.is_dropped = [], True
        if get_kind(view.visit.step) == "pause":
            self._finish(view.visit)

    def _note_skip(self, verb: ActionVerb, view: View) -> None:
        self.is_paused &= view.pause is None
        self.skips_all |= verb is ActionVerb.PROMOTE_FULL
        visit = view.visit
        if verb is ActionVerb.PROMOTE and not (view.pause or (visit and visit.step.approval)):
            return
        if view.pause is PauseReason.UNPROVEN:
            self.waived |= view.unproven
        if visit:
            self.waived |= list_gates(visit.step)
            self._finish(visit)

    def note_plan(self, plan: tuple[Step, ...]) -> None:
        self.is_edited |= bool(self.visits) and plan != self.plan
        self.plan = plan

    def note_condition(self, after: Status, seen: Observation) -> None:
        """Finish the running step if its condition holds, as it was or as it was edited."""
        if (visit := self.visit) and not visit.is_done:
            forms = (visit.step, *self._list_edited_forms(visit))
            if any(self._is_met(one, after, seen) for one in forms):
                self._finish(visit)

    def _list_edited_forms(self, visit: Visit) -> Iterator[Step]:
        """An edit can make the running step equal to another one, so steps are counted."""
        for step in self.plan:
            if self._continues(step, visit) and self.plan.count(step) > visit.others.count(step):
                yield step
        if self.plan.count(visit.step) < visit.others.count(visit.step):
            earlier = (step for step, _ in self._list_due(visit.weight + 1, 0))
            yield from (step for step in earlier if self._continues(step, visit))

    def enter(self, index: int, weight: int, now: datetime) -> None:
        """Leave the running step for another one, or for the end of the plan."""
        left = self.visit
        if left and is_barrier(left.step) and not (left.is_done or left.is_dropped):
            left.is_postponed = self._is_planned(left)
            self.abandoned.append(left)
        step = self.plan[index] if index < len(self.plan) else _END
        self.visits.append(Visit(step, weight, now, self.plan))

    def _is_planned(self, visit: Visit) -> bool:
        return any(self._continues(one, visit) for one in self.plan)

    def _continues(self, step: Step, visit: Visit) -> bool:
        owed = list_gates(visit.step) - visit.proven - visit.idle
        return step.kinds == visit.step.kinds and list_gates(step) >= owed

    def _finish(self, visit: Visit) -> None:
        visit.is_done = True
        self.abandoned = [one for one in self.abandoned if not self._continues(visit.step, one)]

    def _is_met(self, step: Step, after: Status, seen: Observation) -> bool:
        spent = seen.now - self.visit.since
        if analysis := step.analysis:
            if analysis.on_inconclusive == "Proceed" and spent >= analysis.max_duration:
                self.timed_out |= list_gates(step)
                return True
            passed = self.safe | self.excused | {name for name, _ in self.accepted}
            return spent >= analysis.min_duration and list_gates(step) <= passed
        if step.preview:
            return self.is_return or bool(seen.sign_off and seen.sign_off.approved_by)
        if step.backtest:
            has_passed = any(s.backtest and s.backtest.has_passed for s in after.gates.values())
            return has_passed or self.is_refit or not is_barrier(step)
        return bool(step.pause and step.pause.duration and spent >= step.pause.duration)

    def list_open_findings(self) -> list[str]:
        """A withdrawn verdict counts as a missing proof instead, and a suspicion proves nothing."""
        found = self.findings - self.accepted
        return sorted(one for _, one in found if one not in {"Withdrawn", "Suspected"})

    def list_open_objectives(self, spec: Spec) -> list[str]:
        names = {one.name for one in spec.gates if one.role == "Objective"}
        return sorted(names - self.safe - self.waived - self.excused)

    def list_lost_proofs(self, weight: int, mirror: int) -> list[str]:
        names = {name for step, _ in self._list_due(weight, mirror) for name in list_gates(step)}
        return sorted(names - self.proven - self.waived - self.timed_out - self.excused)

    def list_open_steps(self, weight: int, mirror: int) -> list[str]:
        """Each step before this traffic needs a finished run of its own, under as much traffic."""
        done, missing = [one for one in self.visits if one.is_done], []
        for step, share in self._list_due(weight, mirror):
            runs = (one for one in done if get_kind(one.step) == get_kind(step))
            runs = [
                r for r in runs if r.weight >= share or (step.name and r.step.name == step.name)
            ]
            if runs:
                done.remove(min(runs, key=lambda one: one.weight))
            else:
                missing.append(get_kind(step))
        if weight < PROMOTION and not any(_grants(one, weight, mirror) for one in self.plan):
            missing.append("no step sets this traffic")
        left = (one for one in self.abandoned if weight > one.weight)
        return missing + sorted(
            POSTPONED_STEP[1]
            if one.is_postponed and not self._is_planned(one)
            else f"abandoned {get_kind(one.step)}"
            for one in left
        )

    def _list_due(self, weight: int, mirror: int) -> Iterator[tuple[Step, int]]:
        share = 0
        for step in self.plan:
            if _grants(step, weight, mirror):
                return
            share = step.set_weight or share
            if is_barrier(step):
                yield step, share


def _grants(step: Step, weight: int, mirror: int) -> bool:
    if weight:
        return (step.set_weight or 0) >= weight
    return bool(step.mirror and step.mirror.percent >= mirror)
