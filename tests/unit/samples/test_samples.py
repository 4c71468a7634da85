"""Every sample runs through the real loop, with a good and a bad candidate."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from typing import Self

import pytest
from sluice_core.api.defaults import apply_defaults
from sluice_core.api.gate_templates import resolve_spec
from sluice_core.api.load import load_documents
from sluice_core.api.v1alpha1 import ModelDeployment, Spec
from sluice_core.phase import IDLE_PHASES, Outcome
from sluice_core.types import Action, ActionVerb
from sluice_operator.rollout.concerns import needs_proof
from sluice_operator.rollout.default_quality import require_quality
from sluice_operator.rollout.quality import find_quality_gates
from sluice_operator.rollout.reconcile import DesiredState
from sluice_operator.rollout.status import Attempt, Status
from sluice_operator.simulation.behaviour import Behaviour
from sluice_operator.simulation.run import run
from sluice_operator.simulation.world import World
from support.messages import assert_message

FOLDER = Path(__file__).parents[3] / "manifests" / "samples"
SAMPLES = sorted(path.stem for path in FOLDER.glob("*.yaml"))
LIKE_DEFAULTS = ("seldon-v1", "templates")
"""These have the steps of `defaults`. test_seldon_samples.py promotes a candidate with each."""
BEFORE = "models:/before/1"
GOOD = Behaviour(better=0.04, worse=0.02)
FAILING = Behaviour(error_rate=0.2)
SLOW = Behaviour(slow=0.2)
WRONG = Behaviour(better=0.01, worse=0.08)


@dataclass(frozen=True, kw_only=True)
class End:
    """How a bad candidate should end."""

    outcome: Outcome
    peak_weight: int
    by_gate: str


FAILS = {
    "ab-test": End(outcome=Outcome.ROLLED_BACK, peak_weight=50, by_gate="errors"),
    "blue-green": End(outcome=Outcome.ROLLED_BACK, peak_weight=0, by_gate="alive"),
    "canary": End(outcome=Outcome.ROLLED_BACK, peak_weight=5, by_gate="errors"),
    "defaults": End(outcome=Outcome.ROLLED_BACK, peak_weight=0, by_gate="slo"),
    "immediate": End(outcome=Outcome.UNDONE, peak_weight=100, by_gate="slo"),
    "manual-approval": End(outcome=Outcome.ROLLED_BACK, peak_weight=0, by_gate="errors"),
    "seldon-v1": End(outcome=Outcome.ROLLED_BACK, peak_weight=0, by_gate="errors"),
    "shadow": End(outcome=Outcome.ROLLED_BACK, peak_weight=0, by_gate="alive"),
    "shadow-then-canary": End(outcome=Outcome.ROLLED_BACK, peak_weight=0, by_gate="errors"),
    "templates": End(outcome=Outcome.ROLLED_BACK, peak_weight=0, by_gate="slo"),
}
IS_SLOW = {
    "ab-test": End(outcome=Outcome.ROLLED_BACK, peak_weight=50, by_gate="fast"),
    "blue-green": End(outcome=Outcome.ROLLED_BACK, peak_weight=0, by_gate="fast"),
}
IS_WRONG = {
    "shadow": End(outcome=Outcome.ROLLED_BACK, peak_weight=0, by_gate="no-worse"),
    "shadow-then-canary": End(outcome=Outcome.ROLLED_BACK, peak_weight=0, by_gate="better"),
}


@dataclass(kw_only=True)
class Play:
    """A sample's deployment, which serves another model when the test begins."""

    wanted: ModelDeployment
    world: World
    status: Status

    @classmethod
    def of(cls, sample: str, candidate: Behaviour) -> Self:
        found = load_documents(FOLDER / f"{sample}.yaml")
        (written,) = found.deployments
        whole = require_quality(apply_defaults(resolve_spec(written.spec, found.gates)))
        wanted = written.model_copy(update={"spec": whole})
        world = World(behaviours={wanted.spec.model.uri: candidate})
        play = cls(wanted=wanted, world=world, status=Status(deployment=wanted.metadata.name))
        before = wanted.spec.model.model_copy(update={"uri": BEFORE})
        first = wanted.spec.model_copy(update={"model": before})
        play.go_on(DesiredState(spec=first), until=lambda status: status.stable is not None)
        return play

    def go_on(self, desired: DesiredState, until: Callable[[Status], bool]) -> None:
        for result in run(self.world, desired, self.status, timedelta(hours=2)):
            self.status = result.decision.status
            if until(self.status):
                return
        raise AssertionError(f"after two hours: {self.status.phase}, {self.status.message}")

    def end(self, *actions: Action) -> Attempt:
        """The outcome of the attempt, once nothing is in progress."""
        self.go_on(DesiredState(spec=self.wanted.spec, actions=actions), until=is_over)
        return self.status.history[-1]

    def promoted(self, *actions: Action) -> bool:
        """Whether the candidate was made stable; its bake is left out."""
        self.go_on(DesiredState(spec=self.wanted.spec, actions=actions), until=has_a_second_attempt)
        return self.status.history[-1].outcome is Outcome.PROMOTED


def has_a_second_attempt(status: Status) -> bool:
    return len(status.history) > 1


def is_over(status: Status) -> bool:
    return has_a_second_attempt(status) and status.phase in IDLE_PHASES


def waits_for_approval(spec: Spec, status: Status) -> bool:
    steps = spec.strategy.plan
    return status.step < len(steps) and steps[status.step].approval is not None


def assert_blames(end: Attempt, gate: str) -> None:
    assert gate in re.findall(r"[\w-]+", end.cause)
    assert_message(end.cause, mask=[r"\d[\d.,]*(e[+-]?\d+)?"])


def test_the_documented_samples_exist() -> None:
    assert sorted(FAILS) == SAMPLES


@pytest.mark.parametrize("sample", [name for name in SAMPLES if name != "immediate"])
def test_a_sample_waits_for_a_verdict_on_quality(sample: str) -> None:
    spec = Play.of(sample, GOOD).wanted.spec
    assert any(needs_proof(spec, gate) for gate in find_quality_gates(spec))


@pytest.mark.slow
@pytest.mark.smoke
@pytest.mark.parametrize("sample", sorted({*SAMPLES} - {"manual-approval", *LIKE_DEFAULTS}))
def test_a_good_candidate_is_promoted(sample: str) -> None:
    assert Play.of(sample, GOOD).promoted()


@pytest.mark.slow
def test_a_good_candidate_that_needs_approval_waits_for_it() -> None:
    play = Play.of("manual-approval", GOOD)
    spec = play.wanted.spec
    play.go_on(DesiredState(spec=spec), until=lambda status: waits_for_approval(spec, status))
    play.go_on(DesiredState(spec=spec), until=lambda _: True)
    assert waits_for_approval(spec, play.status)
    assert_message(play.status.message, "sluice rollout promote")
    assert play.status.weight == 10
    assert play.status.candidate is not None
    yes = Action(id="001", verb=ActionVerb.PROMOTE, revision=play.status.candidate.name)
    assert play.promoted(yes)


@pytest.mark.parametrize("sample", SAMPLES)
def test_a_candidate_that_fails_requests_is_rolled_back(sample: str) -> None:
    end = Play.of(sample, FAILING).end()
    assert (end.outcome, end.peak_weight) == (FAILS[sample].outcome, FAILS[sample].peak_weight)
    assert_blames(end, FAILS[sample].by_gate)


@pytest.mark.parametrize("sample", sorted(IS_SLOW))
def test_a_slow_candidate_is_rolled_back(sample: str) -> None:
    end = Play.of(sample, SLOW).end()
    assert (end.outcome, end.peak_weight) == (IS_SLOW[sample].outcome, IS_SLOW[sample].peak_weight)
    assert_blames(end, IS_SLOW[sample].by_gate)


@pytest.mark.parametrize("sample", sorted(IS_WRONG))
def test_a_silently_wrong_candidate_never_serves_a_user(sample: str) -> None:
    end = Play.of(sample, WRONG).end()
    assert (end.outcome, end.peak_weight) == (IS_WRONG[sample].outcome, 0)
    assert_blames(end, IS_WRONG[sample].by_gate)
