"""Notifications of simulated rollouts, sent to real HTTP servers."""

import base64
import json
import logging
import socket
import time
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

import numpy as np
import pytest
import yaml
from cloudevents.core.bindings.http import HTTPMessage, from_http_event
from prometheus_client import CollectorRegistry
from sluice_core.api.retraining import Retraining
from sluice_core.api.status import MAX_NOTIFICATIONS, ModelDeploymentStatus, NotificationStatus
from sluice_core.phase import Phase
from sluice_core.types import ActionVerb
from sluice_kube.resources import MODEL_DEPLOYMENT, MODEL_MONITOR
from sluice_ledger.label_health import report_import
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.controller.notifier import LONGEST_RETRY_SECONDS, Notifier
from sluice_operator.controller.recording import RecordingSync
from sluice_operator.controller.timing import PollIntervals
from sluice_operator.local_mode.controller import Controller
from sluice_operator.notifications.events import Transition, build_notifications
from sluice_operator.notifications.outbox import Audience, build_outbox
from sluice_operator.notifications.receivers import ReceiversFile
from sluice_operator.simulation.behaviour import Traffic
from standardwebhooks import Webhook
from support.eventually import eventually
from support.local.simulated import FAILING, NAME, SimulatedLaptop, revision_name, wanted
from support.rollout.pairs import CLASSIFY, build_pairs
from support.rollout.shadow import ShadowRollout
from support.servers.receiver import run_endpoint

NAMESPACE = "default"
KEY = "whsec_" + base64.b64encode(b"k" * 32).decode()
RETRAINING = Retraining(project="sluice.yaml")
MIRROR = {"mirror": {"percent": 100}}
APPROVAL = {"type": "Canary", "steps": [{"setWeight": 20}, {"approval": {}}]}


@dataclass(kw_only=True)
class Installation(SimulatedLaptop):
    """A local controller that sends notifications when the test calls `deliver`."""

    def restart(self):
        self.file = self.home.root / "receivers.yaml"
        self.notifier = Notifier(
            ReceiversFile(self.file, is_optional=True), lambda: self.seconds, timeout_seconds=600
        )
        self.controller = Controller(
            self.home, self.world.clients, self.hear, lambda: self.seconds, notifier=self.notifier
        )

    def define(self, **receivers):
        listed = [{"name": name, "signingKey": KEY, **one} for name, one in receivers.items()]
        self.file.write_text(yaml.safe_dump({"receivers": listed}))
        self.notifier.reload()
        return self

    def deliver(self, after_seconds=0.0):
        self.seconds += after_seconds
        self.look()
        self.notifier.run_once()
        self.look()
        return self

    def roll_back(self):
        self.wants("1").until(Phase.HEALTHY)
        return self.wants("2", FAILING).until(Phase.ROLLED_BACK)

    @property
    def stored(self):
        status = self.home.objects.get(MODEL_DEPLOYMENT, NAMESPACE, NAME)["status"]
        return ModelDeploymentStatus.model_validate(status)

    @property
    def condition(self):
        found = (one for one in self.stored.conditions if one.type == "NotificationsDelivered")
        return next(found, None)

    def metric(self, name, **labels):
        registry = CollectorRegistry()
        registry.register(self.notifier)
        return registry.get_sample_value(f"sluice_notifications_{name}", labels)


@pytest.fixture
def hook():
    with run_endpoint() as endpoint:
        yield endpoint


@pytest.fixture
def other():
    with run_endpoint() as endpoint:
        yield endpoint


@pytest.fixture
def local(tmp_path, hook):
    return Installation.at(tmp_path).define(hook={"url": f"{hook.origin}/s3cret"})


def list_types(endpoint):
    return [one.json["type"].rpartition(".")[2] for one in endpoint.accepted]


ROLLBACK = ["started", "promoted", "started", "rolled_back"]


@pytest.mark.slow
def test_a_rollout_sends_signed_cloud_events(local, hook):
    local.wants("1").until(Phase.HEALTHY)
    local.home.apply(wanted("2", strategy=APPROVAL))
    local.until(Phase.PROGRESSING).run(2).ask(ActionVerb.PROMOTE, "2")
    local.until(Phase.HEALTHY).wants("3", FAILING).until(Phase.ROLLED_BACK).deliver()
    for request in hook.requests:
        Webhook(KEY).verify(request.body, request.headers)
    events = [from_http_event(HTTPMessage(one.headers, one.body)) for one in hook.requests]
    fields = "attempt", "model", "baseline", "reason"
    assert [(one.get_type(), *map(one.get_data().get, fields)) for one in events] == [
        ("dev.sluice.rollout.started", 1, "churn/1", "", "Initializing"),
        ("dev.sluice.rollout.promoted", 1, "churn/1", "", "FirstModel"),
        ("dev.sluice.rollout.started", 2, "churn/2", "churn/1", "RolloutStarted"),
        ("dev.sluice.rollout.waiting", 2, "churn/2", "churn/1", "Approval"),
        ("dev.sluice.rollout.promoted", 2, "churn/2", "churn/1", "AllStepsDone"),
        ("dev.sluice.rollout.started", 3, "churn/3", "churn/2", "RolloutStarted"),
        ("dev.sluice.rollout.rolled_back", 3, "churn/3", "churn/2", "GateHarm"),
    ]
    assert [one.get_id() for one in events] == [one.headers["webhook-id"] for one in hook.requests]
    assert len({one.get_id() for one in events}) == len(events)
    assert events[-1].get_subject() == revision_name("3")
    assert events[-1].get_time() == local.status.history[-1].ended_at
    assert (local.stored.notifications, local.condition.status) == ((), "True")


@pytest.mark.slow
def test_an_undo_during_the_bake_is_a_rollback_and_a_later_one_has_the_reason_undo(local, hook):
    local.wants("1").until(Phase.HEALTHY)
    local.home.apply(wanted("2", strategy={"type": "Immediate"}, rollback={"bake": "1h"}))
    local.until(Phase.BAKING).ask(ActionVerb.UNDO, "2")
    local.until(Phase.ROLLED_BACK).home.apply(wanted("3", strategy={"type": "Immediate"}))
    local.run(1).until(Phase.HEALTHY).ask(ActionVerb.UNDO, "3")
    local.run(1).until(Phase.ROLLED_BACK).deliver()
    sent = [one.json["data"] for one in hook.requests]
    assert (list_types(hook)[4], sent[4]["model"], sent[4]["outcome"]) == (
        ("rolled_back", "churn/2", "Undone")
    )
    assert list_types(hook)[-2:] == ["started", "promoted"]
    assert [(one["model"], one["reason"]) for one in sent[-2:]] == [("churn/1", "Undo")] * 2


@pytest.mark.parametrize(
    ("step", "is_retrained", "is_sent"),
    [(MIRROR, True, False), (MIRROR, False, True), ({"setWeight": 20}, True, True)],
)
def test_only_a_shadow_that_retraining_can_replace_ends_silently(step, is_retrained, is_sent):
    steps = [step, {"pause": {"duration": "1h"}}, {"setWeight": 50}]
    policy = wanted("1", strategy=APPROVAL | {"steps": steps}).spec
    rollout, pairs = ShadowRollout(policy, CLASSIFY), build_pairs([["1"], ["1"]], np.array(["1"]))
    rollout.start(pairs)
    rollout.start(pairs)
    policy = policy.model_copy(update={"retraining": RETRAINING if is_retrained else None})
    transitions = (
        Transition(spec=policy, before=one.before, decision=one.decision, name_model=str)
        for one in rollout.passes
    )
    sent = [entry.type for one in transitions for entry in build_notifications(one)]
    assert rollout.status.history[-1].outcome == "Superseded"
    assert sent[2:] == ["started", *["rolled_back"] * is_sent, "started"]


@pytest.mark.slow
def test_each_long_stall_is_reported_once(local, hook):
    def count_after(minutes, rate=1e-9):
        local.world.traffic = Traffic(per_second=rate)
        for _ in range(2):
            local.pass_time(timedelta(minutes=minutes / 2))
            local.deliver()
        return list_types(hook).count("waiting")

    def restart():
        """Use intervals with which a jump of the clock does not count as sleep."""
        local.restart()
        local.notifier.reload()
        parts = local.home, local.world.clients, local.hear, lambda: local.seconds
        local.controller = Controller(*parts, notifier=local.notifier, intervals=PollIntervals())

    gate = {"name": "slo", "metric": "ErrorRate", "comparison": "Absolute", "margin": "0.5"}
    steps = [{"setWeight": 20}, {"analysis": {"gates": ["slo"], "maxDuration": "48h"}}]
    policy = {"strategy": APPROVAL | {"steps": steps}, "gates": [gate | {"minSamples": 10**6}]}
    local.wants("1").until(Phase.HEALTHY).home.apply(wanted("2", **policy))
    local.until(Phase.PROGRESSING).run(2)
    restart()
    assert (count_after(2, 1), count_after(50), local.stored.holds[0].needs_user) == (0, 0, True)
    assert count_after(20) == 1
    sent = hook.accepted[-1].json["data"]
    assert (sent["reason"], sent["model"], "slo" in sent["message"]) == ("NoData", "churn/2", True)
    restart()
    assert [count_after(70), count_after(2, 1), count_after(600)] == [1, 1, 2]


def test_notifications_survive_an_outage_and_a_restart_with_their_ids(local, hook, caplog):
    caplog.set_level(logging.DEBUG)
    hook.status = 503
    local.roll_back().deliver()
    assert (local.condition.status, local.condition.reason) == ("False", "DeliveryFailed")
    assert local.condition.message == "cannot notify hook: HTTP 503 Service Unavailable"
    assert local.metric("total", receiver="hook", result="failed") == 1
    assert local.metric("pending", receiver="hook") == 4
    hook.status = 200
    local.restart()
    local.deliver()
    assert list_types(hook) == ROLLBACK
    assert hook.requests[0].body == hook.requests[1].body
    local.restart()
    local.deliver()
    assert list_types(hook) == ROLLBACK
    stored = "".join(path.read_text() for path in local.home.root.glob("objects/**/*.json"))
    assert not any(secret in stored + caplog.text for secret in ("s3cret", KEY))


@pytest.mark.slow
def test_a_hanging_receiver_blocks_neither_a_rollback_nor_another_receiver(local, hook, other):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        down = f"http://127.0.0.1:{closed.getsockname()[1]}"
        local.define(hook={"url": hook.origin}, down={"url": down}, other={"url": other.origin})
        hook.is_responding.clear()
        with local.notifier.run():
            local.wants("1").until(Phase.HEALTHY)
            eventually(lambda: hook.requests)
            local.wants("2", FAILING).until(Phase.ROLLED_BACK)
            eventually(lambda: list_types(other) == ROLLBACK, within=30)
            assert len(hook.requests) == 1  # the first request still hangs
            hook.is_responding.set()
            eventually(lambda: list_types(hook) == ROLLBACK, within=30)
            eventually(lambda: "down: cannot connect" in local.run(0.5).condition.message)


def test_a_receiver_gets_no_duplicates_while_another_one_is_down(local, hook, other):
    local.define(hook={"url": hook.origin}, other={"url": other.origin})
    hook.status = 500
    local.roll_back().deliver().restart()
    local.deliver().deliver(after_seconds=LONGEST_RETRY_SECONDS)
    assert list_types(other) == ROLLBACK
    assert [one.delivered_to for one in local.stored.notifications] == [("other",)] * 4


def test_retries_back_off_and_respect_retry_after(local, hook):
    hook.status = 500
    local.wants("1").until(Phase.HEALTHY).deliver().deliver(after_seconds=3)
    assert len(hook.requests) == 1
    hook.status, hook.headers = 429, {"Retry-After": "900"}
    local.deliver(after_seconds=4).wants("2").run(2).deliver(after_seconds=800)
    assert len(hook.requests) == 2
    hook.status, hook.headers = 200, {}
    local.deliver(after_seconds=100)
    assert list_types(hook)[:3] == ["started", "promoted", "started"]


def test_a_rejected_notification_does_not_hold_back_later_ones(local, hook):
    hook.reject = b"FirstModel"
    local.roll_back().deliver()
    assert list_types(hook) == ["started", "started", "rolled_back"]
    assert [one.type for one in local.stored.notifications] == ["promoted"]


def test_a_receiver_that_is_gone_is_disabled_until_the_file_changes(local, hook, other):
    hook.status = 410
    local.roll_back().deliver().deliver(after_seconds=LONGEST_RETRY_SECONDS)
    assert len(hook.requests) == 1
    assert "disabled" in local.condition.message
    local.define(hook={"url": other.origin}).deliver()
    assert list_types(other) == ROLLBACK


def test_expired_notifications_are_dropped_with_an_event_and_a_metric(local, hook):
    hook.status = 500
    local.wants("1").until(Phase.HEALTHY).deliver()
    local.world.now += timedelta(days=3, seconds=1)
    local.deliver(after_seconds=60)
    assert local.stored.notifications == ()
    assert local.heard("NotificationDropped") == 1  # events with one reason are merged
    assert local.metric("total", receiver="hook", result="dropped") == 2


def test_repeated_pauses_do_not_displace_an_outcome():
    now, types = datetime.now(UTC), [*ROLLBACK, *["waiting"] * MAX_NOTIFICATIONS]
    entries = [NotificationStatus(id=str(n), type=one, time=now) for n, one in enumerate(types)]
    outbox = build_outbox(Audience(unknown=("team",)), entries, {}, now)
    assert outbox.entries == (*entries[:4], *entries[8:])
    assert outbox.dropped == tuple(entries[4:8])


def test_a_deployment_selects_only_among_the_receivers_of_its_namespace(local, hook, other):
    local.define(
        team={"url": hook.origin, "optIn": True, "events": ["promoted"]},
        unlisted={"url": other.origin, "optIn": True},
        foreign={"url": other.origin, "namespaces": ["payments"]},
    )
    local.home.apply(wanted("1", notifications={"receivers": ["team", "foreign"]}))
    local.until(Phase.HEALTHY).deliver()
    assert (list_types(hook), other.requests) == (["promoted"], [])
    assert local.condition.reason == "UnknownReceiver"
    assert local.condition.message.startswith("receiver foreign is not defined")


def test_notifications_wait_while_the_file_is_invalid(local, hook):
    local.file.write_text("receivers: [{name: hook, url: 'http://127.0.0.1:1/s3cret}")
    local.restart()
    local.roll_back().deliver()
    assert local.condition.reason == "InvalidReceiversFile"
    assert "s3cret" not in local.condition.message
    local.define(hook={"url": hook.origin}).deliver()
    assert list_types(hook) == ROLLBACK


def test_a_file_that_is_missing_while_an_editor_saves_it_loses_nothing(local, hook):
    local.roll_back()
    text = local.file.read_text()
    local.file.unlink()
    local.notifier.reload()
    local.look()
    local.file.write_text(text)
    local.deliver()
    assert list_types(hook) == ROLLBACK


def test_notifications_of_a_deleted_deployment_are_counted_as_dropped(local):
    local.wants("1").until(Phase.HEALTHY).home.delete(NAME)
    local.run(10)
    assert local.metric("total", receiver="hook", result="dropped") == 2
    assert local.metric("pending", receiver="hook") == 0


def test_without_receivers_the_status_does_not_mention_notifications(tmp_path):
    local = Installation.at(tmp_path).roll_back()
    status = local.home.objects.get(MODEL_DEPLOYMENT, NAMESPACE, NAME)["status"]
    assert "otification" not in json.dumps(status)


def report_events(local, *types):
    """Write events as the monitor does, given their types from the oldest to the newest."""
    about = {"time": local.now.isoformat(), "subject": "churn-1", "reason": "Decay"}
    events = [{"id": f"msg_{n}", "type": kind, **about} for n, kind in enumerate(types)]
    metadata = {"name": NAME, "namespace": NAMESPACE}
    body = local.home.objects.apply(
        MODEL_MONITOR, {"metadata": metadata, "spec": {"deployment": NAME}}
    )
    status = {"state": "Alarm", "events": events[::-1]}
    local.home.objects.replace_status(MODEL_MONITOR, {**body, "status": status})
    return local.run(1)


def test_events_of_the_monitor_are_signed_and_sent_once_across_an_outage_and_restarts(local, hook):
    local.wants("1").until(Phase.HEALTHY).deliver()
    hook.status = 503
    report_events(local, "incident_opened").deliver().restart()
    hook.status = 200
    report_events(local, "incident_opened", "training_failed").deliver().run(1).restart()
    local.run(1).deliver()
    events = [Webhook(KEY).verify(one.body, one.headers) for one in hook.accepted[2:]]
    assert [(one["type"], one["subject"], one["data"]["reason"]) for one in events] == [
        ("dev.sluice.incident.opened", "churn-1", "Decay"),
        ("dev.sluice.training.failed", "churn-1", "Decay"),
    ]


def test_a_monitor_cannot_report_a_rollout(local, hook):
    local.wants("1").until(Phase.HEALTHY).deliver()
    report_events(local, "rolled_back", "incident_closed").deliver()
    assert list_types(hook) == ["started", "promoted", "closed"]


def test_a_failed_import_or_archive_notifies_once_until_it_recovers(local, hook, tmp_path):
    def check():
        sync._serve((NAMESPACE, NAME))
        local.run(30).deliver()
        return [one.json for one in hook.accepted[2:]]

    (folder := tmp_path / "ledger").mkdir()
    with SqliteLedger(folder / "ledger.db") as ledger:
        sync = RecordingSync(lambda _: ledger)
        local.controller.recording.observe = sync.observe
        local.wants("1").until(Phase.HEALTHY)
        assert check() == []
        for count in (3, 4):
            report_import(ledger, "shop", f"The import has rejected {count} labels", time.time())
            (sent,) = check()
        assert (sent["type"], sent["subject"]) == ("dev.sluice.import.failed", revision_name("1"))
        assert sent["data"]["message"] == "The import has rejected 3 labels"
        report_import(ledger, "shop", "", time.time())
        (folder / "archive.json").write_text("{")
        assert [one["data"]["reason"] for one in check()[1:]] == ["ArchiveUnavailable"]
        report_import(ledger, "shop", "The import has rejected 5 labels", time.time())
        check()
    assert [one.json["type"] for one in hook.accepted[3:]] == [
        "dev.sluice.archive.failed",
        "dev.sluice.import.failed",
    ]
