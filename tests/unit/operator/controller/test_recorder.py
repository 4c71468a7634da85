"""Which events are merged, and how soon records are written."""

import json
from datetime import UTC, datetime, timedelta

import pytest
from sluice_core.api.rolloutrun import RunStatus
from sluice_core.phase import Phase
from sluice_core.types import Event, Revision
from sluice_kube.resources import EVENT, MODEL_DEPLOYMENT, ROLLOUT_RUN
from sluice_operator.controller.recorder import (
    FIRST_DECISIONS,
    MOST_CHARACTERS,
    MOST_DECISIONS,
    RunRecorder,
    event_object,
    merge_events,
    mergeable_events,
)
from sluice_operator.controller.state import DeploymentState, ModelEvent, PendingWrites, WriteBuffer
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.rollout.status import Status
from support.kube.memory_api_server import MemoryApiServer
from support.operator.world import KEY, NAME, NAMESPACE

NOW = datetime(2026, 3, 1, 12, 0, tzinfo=UTC)


def event(reason: str, message: str, *, warning: bool = False, after: float = 0) -> Event:
    at = NOW + timedelta(seconds=after)
    return Event(at=at, reason=reason, message=message, warning=warning)


FIRST, SECOND = event("GateSafe", "errors"), event("GateSafe", "slo", after=1)


def test_gates_that_turn_safe_together_share_one_event():
    assert merge_events([FIRST, SECOND]) == event("GateSafe", "errors; slo")


def test_a_merged_event_names_its_model_once():
    events = [
        ModelEvent(at=NOW, reason="GateSafe", message=f"Gate {gate}: safe", model=model)
        for gate, model in (("a", "churn/2"), ("b", "churn/2"), ("c", "churn/3"))
    ]
    text = "churn/2: Gate a: safe; Gate b: safe; churn/3: Gate c: safe"
    assert merge_events(events) == event("GateSafe", text)


STEP = event("StepStarted", "Step 3")


@pytest.mark.parametrize(
    "other", [event("Promoting", "all"), event("GateSafe", "slow", warning=True)]
)
def test_an_unrelated_event_is_not_merged(other):
    assert mergeable_events([FIRST, SECOND, other, FIRST]) == [FIRST, SECOND]


def test_a_step_event_is_merged_with_the_preceding_gate_events():
    assert mergeable_events([FIRST, SECOND, STEP, STEP]) == [FIRST, SECOND, STEP, STEP]
    assert merge_events([FIRST, STEP]) == event("StepStarted", "errors; Step 3")


@pytest.mark.parametrize(
    ("page", "awaited"),
    [
        (PendingWrites(events=[FIRST]), False),
        (PendingWrites(decisions=[(1, {"at": "now"})], checkpoint=True), False),
        (PendingWrites(events=[FIRST, event("GateHarm", "errors", warning=True)]), True),
        (PendingWrites(actions=[({}, {"state": "Done"})]), True),
        (PendingWrites(events=[event("RolloutStarted", "Attempt 2")]), True),
    ],
    ids=["event", "record", "warning", "action", "attempt"],
)
def test_warnings_results_and_starts_are_written_immediately(page, awaited):
    buffer = WriteBuffer()
    buffer.note(page)
    assert buffer.is_urgent is awaited


def record_of(entries: list[dict]) -> dict:
    """Return the status of a RolloutRun after these decisions are written in three batches."""
    cluster, store = MemoryApiServer(), ObjectCache()
    metadata = {"name": NAME, "namespace": NAMESPACE}
    store.put(MODEL_DEPLOYMENT, cluster.create(MODEL_DEPLOYMENT, {"metadata": metadata}))
    judged = Revision(name=f"{NAME}-1", uri="s3://models/1")
    status = Status(deployment=NAME, phase=Phase.PROGRESSING, attempt=2, candidate=judged)
    memory = DeploymentState(uid="1", status=status, saved=status, known={})
    scribe = RunRecorder(cluster, store, lambda key: memory)
    part = len(entries) // 3
    for begin in (0, part, 2 * part):
        memory.buffer.note(
            PendingWrites(decisions=[(2, entry) for entry in entries[begin : begin + part]])
        )
        assert scribe.write(KEY) is None
    return cluster.get(ROLLOUT_RUN, NAMESPACE, f"{NAME}-2")["status"]


def entry(number: int, **more: object) -> dict:
    return {"at": "2026-03-01T12:00:00Z", "reason": f"r{number}", **more}


def test_a_long_record_reports_how_many_middle_decisions_are_omitted():
    shown = record_of([entry(number) for number in range(450)])
    reasons = [entry["reason"] for entry in shown["decisions"]]
    kept = (*range(FIRST_DECISIONS), *range(450 - MOST_DECISIONS + FIRST_DECISIONS, 450))
    assert reasons == [f"r{number}" for number in kept]
    assert RunStatus.model_validate(shown, strict=False).omitted == 450 - MOST_DECISIONS


def test_fewer_decisions_are_kept_when_they_are_large():
    gates = [{"name": f"gate-{number}", "source": "x" * 600} for number in range(32)]
    shown = record_of([entry(number, gates=gates) for number in range(90)])
    kept = [entry["reason"] for entry in shown["decisions"]]
    assert 300_000 < len(json.dumps(shown["decisions"])) <= MOST_CHARACTERS
    assert kept[:FIRST_DECISIONS] == [f"r{number}" for number in range(FIRST_DECISIONS)]
    assert (kept[-1], len(kept) + shown["omitted"]) == ("r89", 90)


@pytest.mark.parametrize(
    ("events", "patient"),
    [([FIRST], True), ([FIRST, SECOND], True), ([FIRST, STEP], False), ([], False)],
    ids=["proof", "proofs", "step", "checkpoint"],
)
def test_gate_events_wait_for_the_step_that_they_start(events, patient):
    buffer = WriteBuffer()
    buffer.note(PendingWrites(events=events, checkpoint=True))
    assert buffer.can_wait is patient


def test_a_non_ascii_event_is_truncated_and_a_rejected_event_blocks_no_other():
    """A note is limited to 1,024 bytes, and some characters take four."""
    cluster, store = MemoryApiServer(admission=refuse_odd_events), ObjectCache()
    metadata = {"name": NAME, "namespace": NAMESPACE}
    store.put(MODEL_DEPLOYMENT, cluster.create(MODEL_DEPLOYMENT, {"metadata": metadata}))
    status = Status(deployment=NAME)
    memory = DeploymentState(uid="1", status=status, saved=status, known={})
    told = [event("Odd", "never taken"), event("GateHarm", "ошибка 😀 " * 300)]
    memory.buffer.note(PendingWrites(events=told))
    assert RunRecorder(cluster, store, lambda key: memory).write(KEY) is None
    (found,) = cluster.list(EVENT, NAMESPACE)
    assert 1000 < len(found["note"].encode()) <= 1024
    assert found["note"].startswith("ошибка 😀 ошибка")


def test_event_names_sort_chronologically_for_kubectl_describe():
    body = {"metadata": {"name": NAME, "namespace": NAMESPACE, "uid": "1"}}
    told = [event("Paused", "x", after=seconds) for seconds in (0, 0.000001, 7, 3600, 10**8)]
    names = [event_object(body, one, "me")["metadata"]["name"] for one in told]
    assert names == sorted(names)
    assert len(set(names)) == len(names)


def refuse_odd_events(kind, body) -> str:
    return "reason: odd" if kind == EVENT and body.get("reason") == "Odd" else ""
