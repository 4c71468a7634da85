"""No traffic returns to a URL at which another model runs by now."""

from dataclasses import replace

import pytest
from sluice_core.phase import Outcome, Phase
from sluice_core.types import Action, ActionVerb
from sluice_operator.controller.server_limits import describe_identity
from sluice_operator.rollout.decide import decide
from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.rules.servers import IDENTITY_WAIT
from sluice_operator.rollout.status import Attempt
from support.rollout.specs import NOW, sight, spec, status, window

FIRST_RULES = 1


def model(version, host):
    read = {"response": {"prediction": "y"}, "identity": {"header": "x-model"}}
    return {"url": f"http://{host}.invalid", "version": version, "allowMirroring": True, **read}


BLUE, GREEN, REUSED, ELSEWHERE = (
    build_revision("churn", spec(model=model(*one)))
    for one in (("1", "blue"), ("2", "green"), ("3", "BLUE"), ("3", "red"))
)
SPEC = spec(model=model("2", "green"), fallback={"previous": True})
UNDO = (Action(id="1", verb=ActionVerb.UNDO, revision=GREEN.name),)


def idle(*revisions):
    outcomes = dict.fromkeys((BLUE, GREEN), Outcome.PROMOTED)
    history = tuple(
        Attempt(
            number=n,
            revision=one,
            outcome=outcomes.get(one, Outcome.ROLLED_BACK),
            cause="",
            peak_weight=0,
            ended_at=NOW,
        )
        for n, one in enumerate(revisions, 1)
    )
    before = status(phase=Phase.HEALTHY, stable=GREEN, candidate=None, weight=0)
    return replace(before, history=history, undo_target=BLUE, identities=(f"{BLUE.name}=a#x",))


def observe(before, identity="", of=BLUE, **changes):
    seen = sight(ready=frozenset({BLUE.name, GREEN.name}), routes=before.routing.routes)
    found = {of.name: identity} if identity else {}
    return replace(seen, serving=replace(seen.serving, identities=found), **changes)


def step(before, *found, **changes):
    return decide(SPEC, before, observe(before, *found, **changes)).status


@pytest.mark.parametrize(
    ("history", "is_intact"),
    [
        ((BLUE, GREEN, REUSED), False),
        ((REUSED, ELSEWHERE), False),
        ((BLUE, GREEN, ELSEWHERE), True),
        ((REUSED, BLUE, GREEN), True),
        ((BLUE, REUSED, GREEN), True),
    ],
)
def test_a_reused_url_is_neither_an_undo_target_nor_a_fallback(history, is_intact):
    before = idle(*history)
    assert step(before, actions=UNDO).going_back == (step(before).standby == BLUE) == is_intact
    assert step(before, actions=UNDO, rules=FIRST_RULES).going_back


@pytest.mark.parametrize(
    ("found", "is_intact"), [("a#x", True), ("a#", True), ("b#x", False), ("a#y", False)]
)
def test_undo_waits_for_the_identity_of_its_target(found, is_intact):
    waiting = step(step(idle(BLUE, GREEN), actions=UNDO))
    assert waiting.phase is Phase.PREPARING
    assert step(waiting, found).phase is (Phase.PROMOTING if is_intact else Phase.ROLLING_BACK)
    assert step(waiting, now=NOW + IDENTITY_WAIT).phase is Phase.PROMOTING


@pytest.mark.parametrize(("found", "is_certain"), [("b#x", True), ("a#y", False)])
def test_only_another_version_overrules_the_gates(found, is_certain):
    running = step(status(stable=BLUE, candidate=GREEN), "a#x", GREEN)
    assert bool(step(running, found, GREEN).retreat) == is_certain
    assert describe_identity(running, observe(running, found, GREEN).serving)[0].status is False
    baking = replace(idle(BLUE, GREEN), phase=Phase.BAKING, previous=BLUE)
    assert step(baking, found, actions=UNDO).stable == GREEN
    assert (step(baking, found, windows=(window(candidate=100),) * 9).stable == GREEN) == is_certain
