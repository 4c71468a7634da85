"""Log-only mode: the spec names the version that serves, and outcomes are recommendations."""

from dataclasses import replace

from sluice_core.api.v1alpha1 import Spec, StrategyType
from sluice_core.model_name import format_model
from sluice_core.phase import IDLE_PHASES, Outcome, Phase
from sluice_core.types import Observation, Revision

from sluice_operator.message import Message
from sluice_operator.rollout.revision import build_revision, use_baseline
from sluice_operator.rollout.rules.result import RuleResult, start_rollback, with_event
from sluice_operator.rollout.status import Status, list_texts, map_texts

_TEXTS = {
    "Initializing": "Recording {revision} as the baseline",
    "FirstModel": "recorded as the baseline, without an evaluation",
    "Serving": "The baseline is {revision}",
    "Failed": "Cannot accept logs: {detail}",
    "RolloutStarted": "Started evaluation {attempt} with {revision}",
    "WaitingForMetricsSource": "Waiting for the ledger before evaluating {revision}",
    "WaitingForRouter": "Waiting for complete logs",
    "TrafficDrift": "Waiting for complete logs: {detail}",
    "Unproven": "Cannot recommend the version until these gates are proven safe:{after_colon}",
    "Promoting": "Finishing the evaluation of {revision}",
    "AllStepsDone": "the evaluation ended, and the version is recommended",
    "Promoted": "{revision} is recommended;{after_semicolon}",
    "CandidateRemoved": "{revision} is not recommended: {detail}",
    "VerdictOverturned": "Late labels contradict the recommendation. The {detail}",
    "VerdictRestored": "The labels support the recommendation again",
    "VerdictUnfollowed": "Late labels no longer count, because their gates were removed",
    "Deleted": "The deployment was deleted, and accepts no more logs",
}
"""Replacements for the messages that would claim a change of traffic, by code."""


def follow_declared_baseline(spec: Spec, status: Status, seen: Observation) -> RuleResult | None:
    """In log-only mode, the version that the spec declares to serve becomes the baseline."""
    if not spec.is_external or status.stable is None:
        return None
    wanted = build_revision(status.deployment, spec)
    baseline = build_revision(status.deployment, use_baseline(spec, None))
    if edited := {one.name: one for one in (wanted, baseline) if one != status.stable}.get(
        status.stable.name
    ):  # other classes or another objective do not make it another version
        return RuleResult(status=replace(status, stable=edited))
    if not _is_other_baseline(spec, status, baseline, wanted):
        return None
    message = Message("Initializing", "", revision=baseline.name)
    if status.phase not in IDLE_PHASES:
        cause = Message("Superseded", "The spec names another baseline", revision=baseline.name)
        return start_rollback(status, seen.now, Outcome.SUPERSEDED, cause)
    first = Status(
        deployment=status.deployment,
        phase=Phase.INITIALIZING,
        since=seen.now,
        attempt=status.attempt + 1,
        candidate=baseline,
        epoch=status.epoch,
        rejected=tuple(one for one in status.rejected if one != baseline.name),
        last_action=status.last_action,
        history=status.history,
    )
    return with_event(first, seen.now, "Initializing", message)


def _is_other_baseline(spec: Spec, status: Status, baseline: Revision, wanted: Revision) -> bool:
    if status.stable == baseline:
        return False
    if spec.strategy.type is StrategyType.IMMEDIATE:
        return True
    replaced = [one.name for one in status.promoted[-2:-1]] or [baseline.name]
    is_recommended = status.stable == wanted and replaced == [baseline.name]
    return spec.model.baseline is not None and not is_recommended


def word_as_recommendation(before: Status, result: RuleResult) -> RuleResult:
    """Reword a decision's new messages. Their codes and parameters stay the same."""
    after, old = result.status, {text for _, text in list_texts(before)}
    revisions = (*before.routing.revisions, *after.routing.revisions)
    versions = {one.name: format_model(one.uri) for one in revisions}

    def reword(text: str) -> str:
        if not isinstance(text, Message) or text.code not in _TEXTS or text in old:
            return text
        parts = {
            "revision": versions.get(text.params.get("revision", "")),
            "after_colon": text.partition(":")[2],
            "after_semicolon": text.partition(";")[2],
        }
        new = _TEXTS[text.code].format_map({**text.params, **parts})
        return Message(text.code, new, **text.params)

    events = tuple(replace(one, message=reword(one.message)) for one in result.events)
    for one in events:
        if one.reason == "VerdictOverturned" and after.follow_up:
            after = replace(after, follow_up=replace(after.follow_up, overturned=str(one.message)))
    history = tuple(replace(one, peak_weight=0) for one in after.history)
    after = replace(after, peak_weight=0, history=history)
    return RuleResult(status=map_texts(after, lambda _, text: reword(text)), events=events)
