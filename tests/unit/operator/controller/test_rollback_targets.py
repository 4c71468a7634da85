"""Under a policy, failed attempts do not remove the rollback target from the history."""

import pytest
from support.operator.governed import GovernedWorld

SHORT = {"revisionHistoryLimit": 3}
IMMEDIATE = SHORT | {"strategy": {"type": "Immediate"}}


def abort(world: GovernedWorld, version: str) -> None:
    world.deploy(version, **SHORT)
    world.approve(version)
    world.until(lambda: version in world.running)
    world.act("Abort", version)
    world.until(lambda: world.status["phase"] == "RolledBack")


@pytest.mark.parametrize("how", ["undo", "spec"])
def test_a_return_to_the_previous_stable_needs_no_clearance_after_many_failures(how) -> None:
    world = GovernedWorld()
    world.govern()
    world.release("v1", **SHORT)
    for version in ("v2", "v3", "v4"):
        abort(world, version)
    world.release("v5", **IMMEDIATE)
    world.run(2)
    world.govern("second")  # holds every new model
    if how == "undo":
        world.act("Undo", "v5")
    else:
        world.deploy("v1", **IMMEDIATE)
    world.until(lambda: world.stable == "v1", within=8)
    assert len(world.status["history"]) == 3


def test_without_a_policy_the_history_has_only_the_latest_attempts() -> None:
    world = GovernedWorld()
    world.release("v1", **SHORT)
    for version in ("v2", "v3", "v4"):
        abort(world, version)
    assert [one["number"] for one in world.status["history"]] == [2, 3, 4]
