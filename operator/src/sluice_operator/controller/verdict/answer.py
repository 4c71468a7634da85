"""Derives the verdict on two versions from a deployment and its latest RolloutRun. No I/O."""

from dataclasses import dataclass, replace
from typing import Literal

from sluice_core.api.holds import Hold
from sluice_core.api.rolloutrun import RunStatus
from sluice_core.api.server import is_server_uri
from sluice_core.api.status import StableState
from sluice_core.controller.metadata import generation, is_deleted
from sluice_core.message import get_code
from sluice_core.phase import Outcome, Phase
from sluice_core.signing.stage import StageOutcome
from sluice_core.types import REGISTRY_PREFIX
from sluice_judge.pair_evidence import Concern
from sluice_kube.resources import Object, status_of

from sluice_operator.controller.restore import parse_status
from sluice_operator.controller.stage_claims import Standing, judge_attempt
from sluice_operator.rollout.doubts import is_confirmation
from sluice_operator.rollout.status import Attempt, Status

_HARM_CODES = frozenset({"GateHarm", "RejectsRequests"})
_CLEARED = frozenset({None, StableState.APPROVED, StableState.OVERRIDDEN})


@dataclass(frozen=True, slots=True)
class Answer:
    """A verdict with a stable reason, and a message for users."""

    reason: str
    message: str
    verdict: Literal["Safe", "Harm", "Pending"] = "Pending"
    holds: tuple[Hold, ...] = ()
    is_dropped: bool = False
    """Whether the evaluation has ended without a promotion, and only a user can repeat it."""

    @property
    def needs_rollback(self) -> bool:
        """Whether another controller should remove the candidate."""
        return self.verdict == "Harm" or self.is_dropped


def find_verdict(body: Object, record: RunStatus, candidate: str, baseline: str) -> Answer:
    """Return what the gates have proven about a candidate, compared with a baseline.

    Raises:
        StatusFormatError: The status is damaged.
    """
    if _name_version(candidate) == _name_version(baseline):
        text = f"The candidate and the baseline are both {candidate}; use a new version"
        return Answer("SameVersion", text)
    shown = status_of(body)
    if is_deleted(body) or shown.get("observedGeneration") != generation(body):
        return Answer("StaleStatus", "The latest change to the deployment is not processed yet")
    status = parse_status(body)
    answer = _judge_status(status, record, candidate, baseline)
    clearance = shown.get("governance", {}).get("stable", {})
    if answer.verdict == "Safe" and clearance.get("state") not in _CLEARED:
        return Answer("Unapproved", clearance.get("message", ""))
    wanted = body["spec"]["model"].get("version")
    return replace(answer, is_dropped=_is_dropped(status, candidate, wanted))


def _is_dropped(status: Status, candidate: str, wanted: str | None) -> bool:
    """A version that the spec still names starts again after a change of its baseline."""
    if status.stable and _matches(candidate, status.stable.uri):
        return False
    if status.candidate and _matches(candidate, status.candidate.uri):
        return status.retreat is not None and status.retreat.outcome is Outcome.ROLLED_BACK
    if (attempt := _find_attempt(status, candidate)) is None:
        return False
    is_replaced = attempt.outcome in {Outcome.SUPERSEDED, Outcome.REVERTED}
    is_wanted = _name_version(attempt.revision.uri) == wanted
    return attempt.revision.name in status.rejected or (is_replaced and not is_wanted)


def _find_attempt(status: Status, version: str) -> Attempt | None:
    return next((one for one in status.history[::-1] if _matches(version, one.revision.uri)), None)


def _judge_status(status: Status, record: RunStatus, candidate: str, baseline: str) -> Answer:
    stable = status.stable.uri if status.stable else ""
    if status.candidate and _matches(candidate, status.candidate.uri):
        ending = _judge_ending(status.retreat.cause) if status.retreat else _find_harm(status)
        return _check_baseline(baseline, stable) or ending or _report_wait("InProgress", status)
    attempt = _find_attempt(status, candidate)
    if attempt is None and status.waiting and _matches(candidate, status.waiting.revision.uri):
        return _report_wait("Unapproved", status)
    if attempt is None:
        revisions = (*(one.revision for one in status.history), status.candidate)
        known = ", ".join(dict.fromkeys(_name_version(one.uri) for one in revisions if one))
        text = f"No recent attempt has version {candidate}; set it in spec.model"
        return Answer("UnknownVersion", f"{text} (known versions: {known or 'none'})")
    later = (one.outcome for one in status.history if one.number > attempt.number)
    if attempt.outcome is not Outcome.PROMOTED and Outcome.PROMOTED not in later:
        return _check_baseline(baseline, stable) or _judge_ending(attempt.cause)
    if attempt.number != status.attempt:
        text = f"{candidate} was attempt {attempt.number}, and the latest is {status.attempt}"
        return Answer("Outdated", text)
    return _judge_promotion(status, attempt, record, baseline)


def _report_wait(reason: str, status: Status) -> Answer:
    holds = tuple(one for one in status.holds if one.blocking)
    text = " ".join(f"{one.message}. {one.remedy}." for one in holds)
    return Answer(reason, text or status.message, holds=holds)


def _find_harm(status: Status) -> Answer | None:
    """Report harm that only pauses, because only the other controller can move the traffic."""
    holds = tuple(one for one in status.holds if one.key.endswith(f"/{Concern.HARM}"))
    return Answer("GateHarm", holds[0].message, "Harm", holds) if holds else None


def _judge_ending(cause: str) -> Answer:
    if get_code(cause) in _HARM_CODES:
        return Answer("GateHarm", cause, "Harm")
    return Answer("Ended", f"The attempt ended without a verdict: {cause}")


def _judge_promotion(status: Status, attempt: Attempt, record: RunStatus, baseline: str) -> Answer:
    """Apply the standard of a stage statement, and also refuse findings that a user accepted."""
    claim = judge_attempt(Standing(attempt=attempt, since=attempt.ended_at), record)
    promotion = record.promotion
    if claim is None or promotion is None or (promotion.replaced and not promotion.replaced_uri):
        return Answer("Unproven", f"The record of attempt {attempt.number} shows no comparison")
    if mismatch := _check_baseline(baseline, promotion.replaced_uri):
        return mismatch
    if (late := status.follow_up) and late.overturned:
        return Answer("Overturned", late.overturned, "Harm" if late.harm_proven else "Pending")
    conceded = [one for one in status.accepted if not is_confirmation(one)]
    if claim["result"] is not StageOutcome.PASSED or conceded:
        cause = claim["cause"] or f"a user accepted {', '.join(conceded)}"
        return Answer("Unproven", f"The attempt ended without a proof: {cause}")
    if status.phase is Phase.BAKING:
        return Answer("InProgress", status.message)
    gates = ", ".join(one.name for one in promotion.gates if one.required)
    return Answer("GatesSafe", f"Proven safe in attempt {attempt.number}: {gates}", "Safe")


def _check_baseline(baseline: str, uri: str) -> Answer | None:
    if not uri:
        return Answer("FirstModel", "The candidate is the first model, so it has no baseline")
    if _matches(baseline, uri):
        return None
    text = f"The candidate is compared with {_name_version(uri)}, not with {baseline}"
    return Answer("OtherBaseline", f"{text}; in log-only mode, set spec.model.baseline.version")


def _matches(version: str, uri: str) -> bool:
    return version in {uri, _name_version(uri)}


def _name_version(uri: str) -> str:
    return uri.rpartition("#")[2] if is_server_uri(uri) else uri.removeprefix(REGISTRY_PREFIX)
