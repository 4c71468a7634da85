"""Runs one rollout of the demo, from applying the deployment until the rollout ends."""

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from sluice_core.api.load import load
from sluice_core.api.metric import Metric
from sluice_core.phase import IDLE_PHASES, Outcome, Phase
from sluice_judge.explain.losses import has_row_losses
from sluice_judge.explain.result import Explanation
from sluice_kube.errors import ExternalError
from sluice_operator.controller.explainer import NOTIFICATION_SECONDS
from sluice_operator.rollout.replay import ReplayedDecision
from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.status import CONCERN_PAUSES, Attempt, PauseReason, Status

from sluice.services.demo.scenario import ScenarioRollout
from sluice.services.demo.site import Site, locate_logs
from sluice.services.rollouts.snapshot import Snapshot

POLL_SECONDS = 0.2
RECORD_SECONDS = 60.0
"""How long the record may lag behind the status, which is written first."""
OUTAGE_SECONDS = 600.0
"""How much time in pauses for outages does not count towards a rollout's timeout."""
_PAUSES_WITHOUT_OUTAGE = CONCERN_PAUSES | {
    PauseReason.MANUAL,
    PauseReason.STEP,
    PauseReason.INCONCLUSIVE,
    PauseReason.UNPROVEN,
    PauseReason.UNAPPROVED,
    PauseReason.INCOMPATIBLE,
}


@dataclass(frozen=True, slots=True, kw_only=True)
class FinishedRollout:
    """One scenario entry and the result of its rollout."""

    act: ScenarioRollout
    attempt: Attempt
    began: float
    ended: float
    """The end time. Like `began`, it is in seconds since the epoch."""
    replay: Sequence[ReplayedDecision]
    """Every decision of the attempt, replayed."""
    why: Explanation | None = None

    @property
    def is_expected(self) -> bool:
        """Whether the rollout has the outcome that the scenario specifies."""
        return self.attempt.outcome.value == self.act.outcome

    def check_outcome(self, hint: str) -> None:
        """Stop the demo after an unexpected outcome, because later rollouts depend on this one.

        Raises:
            ExternalError: The outcome is unexpected. The message gives its cause.
        """
        if not self.is_expected:
            raise ExternalError(
                f"{self.act.name}: the demo stopped, because the rollout ended as"
                f" {self.attempt.outcome.value} instead of {self.act.outcome}:"
                f" {self.attempt.cause}",
                hint=hint,
                code="UnexpectedOutcome",
            )


def is_paused_by_outage(status: Status) -> bool:
    """Return whether the rollout waits for a component to recover."""
    return status.pause is not None and status.pause.reason not in _PAUSES_WITHOUT_OUTAGE


def deploy_first_model(site: Site, act: ScenarioRollout, folder: Path) -> Attempt:
    """Roll out the first model, which needs no traffic.

    Raises:
        ExternalError: The model was not deployed.
    """
    finished = run_rollout(site, act, folder / act.deployment, lambda _: None)
    finished.check_outcome(f"see {locate_logs(site)}")
    return finished.attempt


def run_rollout(
    site: Site, act: ScenarioRollout, deployment: Path, meanwhile: Callable[[Status], None]
) -> FinishedRollout:
    """Apply the deployment, and wait until its rollout ends.

    Raises:
        ExternalError: The rollout timed out, or a first model failed. The message gives its status.
    """
    wanted = load(deployment)
    name = wanted.metadata.name
    revision = build_revision(name, wanted.spec)
    began = time.time()
    site.apply(wanted)
    polled, paused = time.monotonic(), 0.0
    deadline = polled + act.limit_seconds
    while True:
        previous, polled = polled, time.monotonic()
        status = site.status(name)
        mine = [past for past in status.history if past.revision.name == revision.name]
        if is_paused_by_outage(status):
            paused += polled - previous
        elif mine and status.phase in IDLE_PHASES:
            break
        if status.phase is Phase.FAILED:  # this leaves no attempt in the history
            raise ExternalError(
                f"{act.name} was not deployed: {status.message}",
                hint=f"see {locate_logs(site)}",
                code="UnexpectedOutcome",
            )
        if polled > deadline + min(paused, OUTAGE_SECONDS):
            raise ExternalError(
                f"{act.name}: the rollout did not finish within {act.limit_seconds:.0f} s:"
                f" {status.shown_phase}, {status.message}",
                hint=f"see {locate_logs(site)}",
                code="RolloutTimeout",
            )
        meanwhile(status)
        time.sleep(POLL_SECONDS)
    return FinishedRollout(
        act=act,
        attempt=mine[-1],
        began=began,
        ended=time.time(),
        replay=await_record(site, name, mine[-1].number),
        why=_await_explanation(site, name, mine[-1]),
    )


def _await_explanation(site: Site, name: str, attempt: Attempt) -> Explanation | None:
    """The controller explains a rollback on labels or errors shortly after it."""
    deadline = time.monotonic() + 2 * NOTIFICATION_SECONDS
    while attempt.outcome is Outcome.ROLLED_BACK and time.monotonic() < deadline:
        body = site.rollouts.find(name)
        harmed = [
            one["metric"] for one in body["status"].get("gates", ()) if one["verdict"] == "Harm"
        ]
        why = Snapshot(body=body).find_explanation(attempt.number)
        if why or not all(has_row_losses(one) or one == Metric.ERROR_RATE for one in harmed):
            return why
        time.sleep(POLL_SECONDS)
    return None


def await_record(site: Site, name: str, attempt: int) -> Sequence[ReplayedDecision]:
    """Wait until a finished attempt is fully recorded, and return its replayed decisions.

    Raises:
        ExternalError: The last decision is not recorded in time.
    """
    deadline = time.monotonic() + RECORD_SECONDS
    while True:
        is_last_try = time.monotonic() > deadline  # on a busy machine, one replay can take longer
        replay = tuple(site.replay(name, attempt))
        if replay and replay[-1].decision.status.phase in IDLE_PHASES:
            return replay
        if is_last_try:
            raise ExternalError(
                f"{name}: attempt {attempt} has finished, but its record is still incomplete after"
                f" {RECORD_SECONDS:.0f} s",
                hint=f"see {locate_logs(site)}",
                code="IncompleteRecord",
            )
        time.sleep(POLL_SECONDS)
