"""Engine failures: which are retried, which are reported to the user, and which end an attempt."""

from dataclasses import replace

import pytest
from sluice_core.errors import ServingEngineError, UnsupportedRoutingError
from sluice_core.types import ServingStatus
from sluice_kube.errors import (
    ConflictError,
    ForbiddenError,
    InvalidError,
    KindNotInstalledError,
    SluiceError,
    UnavailableError,
)
from sluice_operator.backend.interface import ModelUnknownError, NameTakenError, StorageUnknownError
from sluice_operator.controller.timing import PASSING
from sluice_operator.rollout.interfaces import NO_FAILURE, add_engine_failure, build_engine_failure
from sluice_operator.simulation.behaviour import Traffic
from sluice_operator.simulation.world import World
from support.messages import assert_message
from support.operator.world import CANARY, KEY, OperatorWorld

V1, V2 = "s3://models/v1", "models:/churn/99"
SHORT = CANARY | {"progressDeadline": "30s"}


class Registry(World):
    """A world in which some models cannot be found."""

    refusals: dict[str, type[SluiceError]]

    def route(self, name, routing):
        for revision in routing.revisions:
            if revision.uri in self.refusals:
                refused = self.refusals[revision.uri](f"model.uri {revision.uri}: no such version")
                refused.revision = revision.name
                unknown = "stable" if revision == routing.stable else "candidate"
                super().route(name, replace(routing, **{unknown: None}))
                raise refused
        super().route(name, routing)


@pytest.fixture
def operator():
    world = Registry(traffic=Traffic(per_second=50))
    world.refusals = {}
    return OperatorWorld(world=world)


@pytest.fixture
def serving(operator):
    operator.apply(V1, **SHORT)
    operator.run(20)
    return operator


def condition(operator, kind):
    return next(one for one in operator.status["conditions"] if one["type"] == kind)


@pytest.mark.parametrize(
    ("error", "for_people"),
    [
        (UnsupportedRoutingError("x"), True),
        (NameTakenError("x"), True),
        (ModelUnknownError("x"), True),
        (KindNotInstalledError("x"), True),
        (ForbiddenError("x"), True),
        (InvalidError("x"), True),
        (UnavailableError("x"), False),
        (StorageUnknownError("x"), False),
        (ServingEngineError("x"), False),
    ],
    ids=lambda value: type(value).__name__,
)
def test_only_permanent_failures_need_user_action(error, for_people):
    failure = build_engine_failure(error)
    assert (failure.text, failure.needs_user) == ("x", for_people)


@pytest.mark.parametrize("nothing", [None, ConflictError("somebody was faster")])
def test_a_conflict_is_not_a_failure(nothing):
    assert build_engine_failure(nothing) is NO_FAILURE


def test_a_failure_reported_by_the_engine_takes_precedence_over_a_refusal():
    refused = ModelUnknownError("no such model")
    refused.revision = "churn-1"
    reported = ServingStatus(failed={"churn-1": "ModelFailed: digest differs"})
    assert add_engine_failure(reported, build_engine_failure(refused)) == reported
    assert add_engine_failure(ServingStatus(), build_engine_failure(refused)).failed == {
        "churn-1": "no such model"
    }


def test_a_candidate_missing_from_the_registry_is_rolled_back_with_the_reason(serving):
    serving.world.refusals[V2] = ModelUnknownError
    serving.apply(V2, **SHORT)
    serving.run(5)
    assert serving.status["phase"] == "RolledBack"
    serving.run(2 * PASSING.total_seconds())  # transient conditions are not written
    past = serving.status["history"][-1]
    assert past["code"] == "CandidateFailed"
    assert_message(past["cause"], "model.uri models:/churn/99: no such version")
    assert past["peakWeight"] == 0
    assert condition(serving, "RolledBack")["message"] == past["cause"]
    assert condition(serving, "Stalled")["status"] == "False"
    assert serving.world.routes.weights == {serving.status["stable"]["name"]: 100}


def test_a_first_model_missing_from_the_registry_fails_and_stalls_with_the_reason(operator):
    operator.world.refusals[V2] = ModelUnknownError
    operator.apply(V2, **SHORT)
    operator.run(5)
    assert operator.status["phase"] == "Failed"
    assert "no such version" in operator.status["message"]
    assert "no such version" in condition(operator, "Stalled")["message"]
    assert condition(operator, "Ready")["reason"] == "NoStable"
    assert_message(condition(operator, "Ready")["message"])


@pytest.mark.parametrize("error", [ModelUnknownError, StorageUnknownError])
@pytest.mark.parametrize("again", [False, True], ids=["at-once", "after-a-restart"])
def test_a_registry_error_appears_once_per_message(operator, error, again):
    uri = "s3://jo:secret@models/churn"
    operator.world.refusals[uri] = error
    operator.apply(uri, **SHORT)
    operator.run(10)
    if again:
        operator.start()
        operator.run(5)
    told = [operator.status["message"], *(c["message"] for c in operator.status["conditions"])]
    assert "no such version" in told[0]
    assert max(message.count("no such version") for message in told) == 1


def test_a_first_model_is_adopted_once_it_is_in_the_registry(operator):
    operator.world.refusals[V2] = ModelUnknownError
    operator.apply(V2, **SHORT)
    operator.run(5)
    operator.world.refusals.clear()
    operator.run(20)
    assert operator.status["phase"] == "Healthy"


def test_only_one_condition_states_why_a_model_failed(operator):
    def list_reporters():
        return [one["type"] for one in operator.status["conditions"] if V2 in one["message"]]

    operator.world.refusals[V2] = ModelUnknownError
    operator.apply(V2, **SHORT)
    operator.run(5)
    assert list_reporters() == ["Stalled"]
    for uri in (V1, V2):
        operator.apply(uri, **SHORT)
        operator.run(60)
    assert list_reporters() == ["RolledBack"]


def test_an_unavailable_registry_is_retried_without_stalling(serving):
    serving.world.refusals[V2] = StorageUnknownError
    serving.apply(V2, **SHORT)
    serving.run(5)
    assert serving.reconciler.state(KEY).status.phase == "Preparing"
    assert condition(serving, "Stalled")["status"] == "False"
    assert "no such version" in condition(serving, "CandidateReady")["message"]
    serving.world.refusals.clear()
    serving.run(20)
    assert serving.status["traffic"]["observedWeight"] == 10


def test_the_registry_error_is_reported_when_the_deadline_expires(serving):
    serving.world.refusals[V2] = StorageUnknownError
    serving.apply(V2, **SHORT)
    serving.run(60)
    assert serving.status["phase"] == "RolledBack"
    cause = serving.status["history"][-1]["cause"]
    assert serving.status["history"][-1]["code"] == "CandidateNotReady"
    assert_message(cause, "30s", "model.uri models:/churn/99: no such version")


def test_a_refusal_that_follows_a_timeout_is_reported(serving):
    """After a timeout, no decision is made until the engine accepts a write."""
    serving.world.refusals[V2] = UnavailableError
    serving.apply(V2, **CANARY)
    serving.run(5)
    serving.world.refusals[V2] = ForbiddenError
    serving.run(30)
    assert condition(serving, "Stalled")["status"] == "True"
    assert V2 in condition(serving, "Stalled")["message"]
    assert condition(serving, "Ready")["status"] == "True"
    serving.world.refusals.clear()
    serving.run(30)
    assert condition(serving, "Stalled")["status"] == "False"
