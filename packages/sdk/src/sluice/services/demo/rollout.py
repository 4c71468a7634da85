"""Runs one rollout of the demo, from applying the deployment until the rollout ends."""

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from sluice_core.api.load import load
from sluice_core.phase import IDLE_PHASES
from sluice_kube.errors import ExternalError
from sluice_operator.rollout.replay import ReplayedDecision
from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.status import Attempt

from sluice.services.demo.scenario import ScenarioRollout
from sluice.services.demo.site import Site, locate_logs

POLL_SECONDS = 0.2
RECORD_SECONDS = 60.0
"""How long the record may lag behind the status, which is written first."""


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


def run_rollout(
    site: Site, act: ScenarioRollout, deployment: Path, meanwhile: Callable[[], None]
) -> FinishedRollout:
    """Apply the deployment, and wait until its rollout ends.

    Raises:
        ExternalError: The rollout timed out. The message gives its status.
    """
    wanted = load(deployment)
    name = wanted.metadata.name
    revision = build_revision(name, wanted.spec)
    began = time.time()
    site.apply(wanted)
    while True:
        status = site.status(name)
        mine = [past for past in status.history if past.revision.name == revision.name]
        if mine and status.phase in IDLE_PHASES:
            break
        if time.time() - began > act.limit_seconds:
            raise ExternalError(
                f"{act.name}: the rollout did not finish within {act.limit_seconds:.0f} s:"
                f" {status.shown_phase}, {status.message}",
                hint=f"see {locate_logs(site)}",
                code="RolloutTimeout",
            )
        meanwhile()
        time.sleep(POLL_SECONDS)
    return FinishedRollout(
        act=act,
        attempt=mine[-1],
        began=began,
        ended=time.time(),
        replay=await_record(site, name, mine[-1].number),
    )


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
