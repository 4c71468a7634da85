"""Derives what a finished attempt has shown from the status and its RolloutRun. No I/O.

A crash can lose entries of a RolloutRun, so an attempt passes only if its record shows every step.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta

from sluice_core.api.rolloutrun import DecisionEntry, FinalVerdict, PromotionRecord, RunStatus
from sluice_core.api.v1alpha1 import Spec, Step, StrategyType
from sluice_core.phase import Outcome, Phase
from sluice_core.signing.stage import StageGate, StageOutcome
from sluice_core.types import ActionVerb, Verdict

from sluice_operator.rollout.follow_up import OVERTURNED
from sluice_operator.rollout.gates import find_objectives, get_verdict
from sluice_operator.rollout.status import ALL_TRAFFIC, Attempt, Status

_FAILURES = frozenset({Outcome.ROLLED_BACK, Outcome.UNDONE, Outcome.REVERTED})
_ADVANCES = frozenset({"StepStarted", "Promoting", "SteppedByHand"})
"""Reasons of the decisions that end a step. A preview ends some time after the user's action."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Standing:
    """What became of an attempt's model."""

    attempt: Attempt
    rollback: str = ""
    """Why the model was rolled back, in this attempt or later."""
    since: datetime
    """When the model last became stable."""
    until: datetime | None = None
    """When it stopped serving. None while it serves."""
    is_overturned: bool = False
    """Whether the status reports that late labels contradict the promotion."""

    def measure_soak(self, now: datetime) -> timedelta:
        """Return how long the model has been stable without interruption."""
        return max((self.until or now) - self.since, timedelta(0))


def record_promotion(
    spec: Spec, before: Status, policy_digest: str, at: datetime
) -> PromotionRecord:
    """Return the plan and the verdicts with which the candidate of `before` is being promoted."""
    has_steps = before.stable is not None and spec.strategy.type is not StrategyType.IMMEDIATE
    plan = spec.strategy.plan if has_steps else ()
    required = {name for step in plan if step.analysis for name in step.analysis.gates}
    required.update(find_objectives(spec))
    return PromotionRecord(
        at=at,
        policy_digest=policy_digest,
        replaced=(before.stable.digest or before.stable.name) if before.stable else "",
        replaced_uri=before.stable.uri if before.stable else "",
        steps=len(plan),
        manual_steps=tuple(index for index, step in enumerate(plan) if _waits_for_user(step)),
        gates=tuple(
            FinalVerdict(
                name=gate.name,
                metric=gate.metric.value,
                verdict=get_verdict(before, gate.name).value,
                required=gate.name in required,
            )
            for gate in (spec.gates if before.stable else ())
        ),
    )


def list_standings(status: Status) -> list[Standing]:
    """Return the standing of each finished attempt. One that still bakes is not finished."""
    history = status.history
    finished = history[:-1] if status.phase is Phase.BAKING else history
    return [
        _find_standing(status, history[:index], attempt, history[index + 1 :])
        for index, attempt in enumerate(finished)
        if attempt.revision.digest and attempt.outcome in {Outcome.PROMOTED, *_FAILURES}
    ]


def judge_attempt(standing: Standing, record: RunStatus) -> Mapping[str, object] | None:
    """Return the fields of a claim that describe the rollout, or None if nothing is known."""
    promotion = record.promotion
    if promotion is None or not (promotion.at == standing.attempt.ended_at or standing.rollback):
        rolled_back = {"result": StageOutcome.ROLLED_BACK, "cause": standing.rollback}
        return rolled_back if standing.rollback else None
    advances = _list_advances(record.decisions)
    skipped = _find_skipped(advances, promotion)
    unproven = [one.name for one in promotion.gates if one.required and one.verdict != Verdict.SAFE]
    is_overturned = standing.is_overturned or _was_overturned(record.decisions)
    findings = (
        (StageOutcome.ROLLED_BACK, standing.rollback),
        (StageOutcome.FIRST_MODEL, not promotion.replaced and "no model was there to compare with"),
        (StageOutcome.SKIPPED, skipped and f"a user skipped step {', '.join(map(str, skipped))}"),
        (StageOutcome.UNPROVEN, is_overturned and "later labels contradict its promotion"),
        (StageOutcome.UNPROVEN, unproven and f"not proven safe: {', '.join(unproven)}"),
        (StageOutcome.UNPROVEN, _explain_gap(advances, promotion)),
    )
    result, cause = next((one for one in findings if one[1]), (StageOutcome.PASSED, ""))
    return {
        "result": result,
        "cause": cause,
        "policy_digest": promotion.policy_digest,
        "compared_with": promotion.replaced,
        "gates": [StageGate(**one.model_dump()) for one in promotion.gates],
        "skipped_steps": skipped,
        "unproven_gates": unproven,
    }


def _was_overturned(decisions: Sequence[DecisionEntry]) -> bool:
    """Read the record, because an acceptance or the next promotion clears the status."""
    changes = {OVERTURNED, "VerdictRestored", "Promoted"}
    return next((one.reason for one in decisions[::-1] if one.reason in changes), "") == OVERTURNED


def _waits_for_user(step: Step) -> bool:
    return step.approval is not None or (step.pause is not None and step.pause.duration is None)


def _find_standing(
    status: Status, earlier: Sequence[Attempt], attempt: Attempt, later: Sequence[Attempt]
) -> Standing:
    digest, ended = attempt.revision.digest, attempt.ended_at
    successor = next((one for one in later if one.outcome is Outcome.PROMOTED), None)
    until = successor.ended_at if successor else None
    for one in (attempt, *later):
        if one.revision.digest == digest and one.outcome in _FAILURES:
            cause = f"it was rolled back in attempt {one.number} ({one.cause})"
            return Standing(attempt=attempt, rollback=cause, since=one.ended_at, until=one.ended_at)
    former = {one.revision.digest for one in earlier if one.outcome is Outcome.PROMOTED} - {digest}
    if attempt.revision.name in status.rejected or (
        successor and successor.revision.digest in former
    ):
        cause = "its promotion was undone, and an earlier model was restored"
        at = until or status.since or ended
        return Standing(attempt=attempt, rollback=cause, since=at, until=at)
    follow_up = status.follow_up
    interruptions = (
        one.ended_at
        for one in later
        if one.peak_weight == ALL_TRAFFIC and (until is None or one.ended_at < until)
    )
    return Standing(
        attempt=attempt,
        since=max(interruptions, default=ended),
        until=until,
        is_overturned=bool(
            follow_up and follow_up.attempt == attempt.number and follow_up.overturned
        ),
    )


def _list_advances(decisions: Sequence[DecisionEntry]) -> list[DecisionEntry]:
    """Return the decisions that ended a step. A recreated local deployment reuses its records."""
    starts = (index for index, one in enumerate(decisions) if one.reason == "RolloutStarted")
    return [one for one in decisions[max(starts, default=0) :] if one.reason in _ADVANCES]


def _find_skipped(advances: Sequence[DecisionEntry], promotion: PromotionRecord) -> list[int]:
    """Return the numbers, from 1, of the steps that a user ended although they wait for no user."""
    skipped = set[int]()
    for one in advances:
        verb = one.action.verb if one.action else ActionVerb.RESUME
        left = one.step - 1 if one.reason == "StepStarted" else one.step
        if verb == ActionVerb.PROMOTE_FULL:
            skipped.update(range(left, max(promotion.steps, left + 1)))
        elif verb != ActionVerb.RESUME and left not in promotion.manual_steps:
            skipped.add(left)
    return sorted(index + 1 for index in skipped)


def _explain_gap(advances: Sequence[DecisionEntry], promotion: PromotionRecord) -> str:
    if not any(one.required for one in promotion.gates):
        return "the rollout waited for no gate"
    started = {one.step for one in advances if one.reason == "StepStarted"}
    if started != set(range(promotion.steps)) or all(one.reason != "Promoting" for one in advances):
        return "the record of the rollout does not show every step of its plan"
    return ""
