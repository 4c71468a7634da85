"""The schema covers every field that the operator writes. The API server silently drops others."""

from datetime import timedelta
from typing import Any

import pytest
from pydantic import BaseModel
from sluice_core.api.load import parse
from sluice_core.api.rolloutrun import DecisionEntry
from sluice_core.api.status import ModelDeploymentStatus
from sluice_core.types import Action, ActionVerb
from sluice_operator.controller.reconcile_result import ReconcileResult, pending_writes
from sluice_operator.controller.state import StallReason
from sluice_operator.controller.status import StatusView
from sluice_operator.rollout.reconcile import DesiredState, Memory, reconcile
from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.status import Status
from sluice_operator.simulation.behaviour import Behaviour
from sluice_operator.simulation.world import World
from support.admission.objects import MIRROR, SLO, deployment, steps, trial

STALL = StallReason(reason="EngineRefused", message="trouble")
BODY: dict[str, Any] = {"metadata": {"generation": 3}}
CHECK = {"analysis": {"gates": ["slo"], "maxDuration": "1m"}}
CANARY = steps(MIRROR, CHECK, {"setWeight": 10}, {"pause": {"duration": "1m"}})["spec"]["strategy"]
DEPLOYMENTS = {
    "promoted": (deployment(strategy=CANARY, gates=[SLO]), Behaviour()),
    "harmful": (deployment(strategy=CANARY, gates=[SLO]), Behaviour(error_rate=0.3)),
    "broken": (deployment(strategy=CANARY, gates=[SLO]), Behaviour(broken="no such file")),
    "trial": (trial(duration="2m"), Behaviour(slow=0.05)),
}


def lost(plain: Any, kept: Any, path: str = "") -> list[str]:
    """Return the paths that are in `plain` but missing from `kept`."""
    if isinstance(plain, dict):
        return [
            place
            for key, value in plain.items()
            for place in (
                lost(value, kept[key], f"{path}.{key}") if key in kept else [f"{path}.{key}"]
            )
        ]
    if isinstance(plain, list):
        pairs = zip(plain, kept, strict=True)
        return [place for i, (a, b) in enumerate(pairs) for place in lost(a, b, f"{path}[{i}]")]
    return []


def assert_has_a_place(kind: type[BaseModel], plain: Any) -> None:
    kept = kind.model_validate(plain).model_dump(mode="json", by_alias=True)
    assert lost(plain, kept) == []


@pytest.mark.slow
@pytest.mark.parametrize("name", sorted(DEPLOYMENTS))
def test_every_field_that_the_operator_writes_is_in_the_schema(name: str) -> None:
    document, behaviour = DEPLOYMENTS[name]
    wanted = parse(document).spec
    first = wanted.model_copy(
        update={"model": wanted.model.model_copy(update={"uri": "models:/a/1"})}
    )
    candidate = build_revision("churn", wanted).name
    world = World(behaviours={wanted.model.uri: behaviour})
    memory = Memory(status=Status(deployment="churn"))
    pause = Action(id="1", verb=ActionVerb.PAUSE, revision=candidate, by="ann", reason="to look")
    resume = Action(id="2", verb=ActionVerb.RESUME, revision=candidate)
    actions = ()
    for look in range(200):
        if look == 20:
            world.metrics_down = True
            actions = (pause,)
        if look == 40:
            world.metrics_down = False
            actions = (resume,)
        spec = wanted if look > 5 else first
        result = reconcile(DesiredState(spec=spec, actions=actions), memory, world.clients)
        page = pending_writes(
            ReconcileResult(
                spec=result.spec, before=result.before, seen=result.seen, decision=result.decision
            )
        )
        shown = StatusView(
            spec=result.spec, status=memory.status, seen=result.seen, stall=STALL
        ).to_dict(BODY)
        assert_has_a_place(ModelDeploymentStatus, shown)
        for _, entry in page.decisions:
            assert_has_a_place(DecisionEntry, entry)
        world.advance(timedelta(seconds=1))
    assert memory.status.attempt == 2


def test_a_long_message_is_truncated() -> None:
    status = ModelDeploymentStatus.model_validate({"pause": {"message": "é" * 5000}})
    assert status.pause.message == "é" * 4095 + "…"


def test_a_status_of_a_newer_version_can_be_read() -> None:
    assert ModelDeploymentStatus.model_validate({"phase": "Healthy", "mood": "good"}).phase


def test_an_empty_status_can_be_read() -> None:
    assert ModelDeploymentStatus.model_validate({}) == ModelDeploymentStatus()
