"""Demo acts with simulated rollouts. The records are real, and the users are scripted."""

from datetime import timedelta
from pathlib import Path

from sluice.services.demo.load_generator import ResponseSeen
from sluice.services.demo.rollout import FinishedRollout
from sluice.services.demo.scenario import ScenarioRollout
from sluice_core.phase import Phase

from support.local.simulated import FAILING, HEALTHY, NAME, SimulatedLaptop, revision_name

STABLE = revision_name("v1")
CANDIDATE = revision_name("v2")


def act(name: str = "v2", outcome: str = "Promoted") -> ScenarioRollout:
    """An act as it appears in a script."""
    return ScenarioRollout(
        name=name,
        story="as if it were true",
        project=Path("sluice.yaml"),
        deployment=Path("deployment.yaml"),
        outcome=outcome,
    )


def promoted(folder: Path) -> FinishedRollout:
    """A candidate that does no harm."""
    laptop = SimulatedLaptop.at(folder).wants("v1").run(4).wants("v2", HEALTHY)
    return _played(laptop, Phase.HEALTHY)


def taken_back(folder: Path) -> FinishedRollout:
    """A candidate that fails half of its requests."""
    laptop = SimulatedLaptop.at(folder).wants("v1").run(4).wants("v2", FAILING)
    return _played(laptop, Phase.ROLLED_BACK)


def _played(laptop: SimulatedLaptop, end: Phase) -> FinishedRollout:
    began = laptop.now
    laptop.until(Phase.PREPARING).until(end)
    attempt = laptop.status.history[-1]
    return FinishedRollout(
        act=act(outcome="Promoted" if end is Phase.HEALTHY else "RolledBack"),
        attempt=attempt,
        began=began.timestamp(),
        ended=(laptop.now + timedelta(seconds=1)).timestamp(),
        replay=tuple(laptop.home.replay(NAME, attempt.number)),
    )


def answer(
    at: float, *, route: str = STABLE, status: int = 200, seconds: float = 0.01
) -> ResponseSeen:
    """The response that one user received."""
    return ResponseSeen(at=at, seconds=seconds, status=status, route=route)
