"""Invariants of every rollout, whatever users, models, routers and disks do.

The invariants are numbered. I8 (one writer per epoch) involves several operators, and is tested in
`properties/seldon` and `properties/kube`.
"""

from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta

from hypothesis import assume, example, given, settings
from hypothesis import strategies as st
from sluice_core.phase import IDLE_PHASES, TRIAL_PHASES, Outcome, Phase
from sluice_core.types import ActionVerb, Routes, Verdict
from sluice_operator.rollout.decide import decide
from sluice_operator.rollout.reconcile import Reconciliation
from sluice_operator.rollout.replay import status_from_json, status_to_json
from sluice_operator.rollout.status import Status
from support.rollout.life import PLANS, TRIAL, Happening, Life, a_life, lives, spec_of, trials

UNREMEMBERED = [Happening(kind="ask", value=(ActionVerb.PAUSE, "v1"))] * 2
"""Inapplicable actions. The rejection of each must be saved before the next is read."""


@given(trials, st.integers(0, 60))
@example((PLANS[1], [*TRIAL, *UNREMEMBERED], 0), 21)
@settings(max_examples=60, deadline=None)
def test_a_rollback_needs_only_the_router(life, moment) -> None:
    """I1: it needs no counts, no writable status, no responding candidate and no other action."""
    plan, story, seed = life
    alive = a_life(plan, seed)
    chances = (number for number, _ in enumerate(alive.live(story)) if _can_retreat(alive))
    assume(any(number >= moment for number in chances) or _can_retreat(alive))
    assert alive.status.candidate is not None
    assert alive.status.stable is not None
    candidate, stable = alive.status.candidate.name, alive.status.stable.name
    alive.ask(ActionVerb.ABORT, candidate)
    alive.world.metrics_down = alive.losing = True
    list(alive.heal_router())
    assert alive.world.routes == Routes(weights={stable: 100})


def _can_retreat(alive: Life) -> bool:
    """The candidate has live or mirrored traffic, and stable could take all of it."""
    status, world = alive.status, alive.world
    if status.phase not in TRIAL_PHASES or status.candidate is None or status.stable is None:
        return False
    ready = world.observe("churn").ready
    has_traffic = status.candidate.name in {**world.routes.weights, **world.routes.mirror}
    return has_traffic and (status.stable.name in {*ready, *world.routes.weights})


@given(lives)
@settings(max_examples=60, deadline=None)
def test_no_weight_rises_between_a_rollback_and_a_new_attempt(life) -> None:
    """I2: neither the desired weight nor the routed one."""
    plan, story, seed = life
    alive = a_life(plan, seed)
    for before, result, was in _routed(alive, story):
        after = result.decision.status
        if before.phase is Phase.ROLLING_BACK:
            assert after.phase in IDLE_PHASES | {Phase.ROLLING_BACK}
        if after.phase is not Phase.ROLLING_BACK:
            continue
        assert (after.weight, after.mirror) == (0, 0)
        assert after.candidate is not None
        assert _share(alive.world.routes, after.candidate.name) <= _share(was, after.candidate.name)


@given(lives)
@settings(max_examples=60, deadline=None)
def test_a_rolled_back_revision_gets_no_traffic_until_it_is_retried(life) -> None:
    """I2, after the rollback."""
    plan, story, seed = life
    alive = a_life(plan, seed)
    for _, result in alive.live(story):
        status = result.decision.status
        trusted = {one.name for one in (status.stable, status.candidate) if one is not None}
        for name in set(status.rejected) - trusted:
            assert _share(alive.world.routes, name) == (0, 0)


def _routed(alive: Life, story: list) -> Iterator[tuple[Status, Reconciliation, Routes]]:
    """Every pass, with the routes that preceded it."""
    was = alive.world.routes
    for before, result in alive.live(story):
        yield before, result, was
        was = alive.world.routes


def _share(routes: Routes, revision: str) -> tuple[int, int]:
    """Live and mirrored traffic, in percent."""
    return routes.weights.get(revision, 0), routes.mirror.get(revision, 0)


@given(lives)
@settings(max_examples=60, deadline=None)
def test_promotion_requires_proof_from_this_attempt_or_a_user_action(life) -> None:
    """I3."""
    plan, story, seed = life
    by_hand: set[int] = set()
    for before, result in a_life(plan, seed).live(story):
        after = result.decision.status
        if any(event.reason == "SteppedByHand" for event in result.decision.events):
            by_hand.add(after.attempt)
        promoted = before.phase is not Phase.PROMOTING and after.phase is Phase.PROMOTING
        if not promoted or after.attempt in by_hand or after.going_back:
            continue
        for gate in spec_of(plan, "v1").gates:
            if gate.role == "Objective":
                assert after.gates[gate.name].evidence.verdict is Verdict.SAFE


@given(lives)
@settings(max_examples=60, deadline=None)
def test_missing_counts_change_no_verdict(life) -> None:
    """I4."""
    plan, story, seed = life
    alive = a_life(plan, seed)
    for before, result in alive.live(story):
        after = result.decision.status
        if not alive.world.metrics_down or after.attempt != before.attempt:
            continue
        assert not any(e.reason.startswith("Gate") for e in result.decision.events)
        for name, state in before.gates.items():
            assert after.gates[name].evidence.samples == state.evidence.samples


@given(lives)
@settings(max_examples=60, deadline=None)
def test_live_weights_sum_to_100_and_only_ready_revisions_gain_traffic(life) -> None:
    """I5: the exception is a stable revision that regains traffic that it already shared."""
    plan, story, seed = life
    alive = a_life(plan, seed)
    for _, result, was in _routed(alive, story):
        now = alive.world.routes
        assert not now.weights or sum(now.weights.values()) == 100
        ready = alive.world.observe("churn").ready
        stable = result.decision.status.stable
        takes_back = stable is not None and result.decision.routing.restores_stable(was)
        taking_back = stable.name if stable is not None and takes_back else ""
        for name in {**now.weights, **now.mirror}:
            gains = any(a > b for a, b in zip(_share(now, name), _share(was, name), strict=True))
            assert not gains or name in ready or name == taking_back


@given(lives)
@settings(max_examples=60, deadline=None)
def test_a_candidate_gets_traffic_only_after_it_was_seen_ready(life) -> None:
    """I5, for the decisions: the simulated world above would refuse such a route."""
    plan, story, seed = life
    for before, result in a_life(plan, seed).live(story):
        after = result.decision.status
        if after.candidate is None or after.stable is None or not (after.weight or after.mirror):
            continue
        if after.attempt != before.attempt or before.phase is Phase.PREPARING:
            assert after.candidate.name in result.seen.serving.ready


@given(trials)
@settings(max_examples=60, deadline=None)
def test_the_previous_stable_runs_until_the_bake_ends(life) -> None:
    """I6: it keeps its share during a trial, and can take all traffic until the end."""
    plan, story, seed = life
    alive = a_life(plan, seed)
    kept: dict[int, str] = {}
    for _, result in alive.live(story):
        status = result.decision.status
        if status.stable is not None and status.phase in TRIAL_PHASES:
            kept.setdefault(status.attempt, status.stable.name)
        if (
            status.phase in TRIAL_PHASES | {Phase.BAKING, Phase.ROLLING_BACK}
            and status.attempt in kept
        ):
            warm = kept[status.attempt]
            assert warm in {one.name for one in result.decision.routing.revisions}
            assert warm in alive.world.running


@given(lives)
@settings(max_examples=60, deadline=None)
def test_equal_arguments_give_equal_decisions_that_round_trip_through_json(life) -> None:
    """I9."""
    plan, story, seed = life
    alive = a_life(plan, seed)
    for before, result in alive.live(story):
        again = decide(alive.spec, status_from_json(status_to_json(before)), result.seen)
        assert again == result.decision


@given(lives)
@settings(max_examples=60, deadline=None)
def test_a_recovered_world_always_settles_or_waits_for_a_user(life) -> None:
    """I7: nothing stays in progress forever."""
    plan, story, seed = life
    alive = a_life(plan, seed)
    for _ in alive.live(story):
        pass
    rested = [
        result.decision.status.phase in IDLE_PHASES or result.decision.status.pause is not None
        for _, result in alive.heal(timedelta(minutes=5))
    ]
    status = alive.status
    # a pause that late evidence has just ended may be on its last steps now
    assert any(rested[-120:]), status.message
    if status.phase in IDLE_PHASES - {Phase.FAILED}:
        assert alive.world.routes == status.routing.routes


@given(lives)
@settings(max_examples=40, deadline=None)
def test_an_idle_deployment_requests_no_work(life) -> None:
    """I10."""
    plan, story, seed = life
    for before, result in a_life(plan, seed).live(story):
        after = result.decision.status
        if before.phase in IDLE_PHASES and replace(after, message=before.message) == before:
            assert result.decision.requeue_after is None


@given(lives)
@settings(max_examples=40, deadline=None)
def test_each_attempt_is_recorded_with_one_outcome(life) -> None:
    plan, story, seed = life
    alive = a_life(plan, seed)
    for _ in alive.live(story):
        pass
    numbers = [attempt.number for attempt in alive.status.history]
    assert numbers == sorted(set(numbers))
    assert all(a.peak_weight == 100 for a in alive.status.history if a.outcome is Outcome.PROMOTED)
