"""The operator records each event once, and records a gap for what it has lost."""

import sqlite3
import threading
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import count

import pytest
from sluice_core.controller.metadata import describe_author
from sluice_core.phase import Phase
from sluice_core.types import ActionVerb
from sluice_kube.resources import (
    GOVERNANCE_POLICY,
    MODEL_APPROVAL,
    MODEL_DEPLOYMENT,
    ROLLOUT_ACTION,
    name_of,
)
from sluice_ledger.audit import AuditKind
from sluice_operator.controller.audit import writer
from sluice_operator.kube.folder import FolderApiServer
from sluice_operator.local_mode.controller import Controller
from support.eventually import eventually
from support.local.audited import AuditedLaptop
from support.local.simulated import FAILING, HEALTHY, NAME, wanted
from support.rollout.clearance import OWNER, TESTER, VALIDATOR, digest_of, policy_body

NAMESPACE = "default"
KEY = NAMESPACE, NAME


@pytest.fixture
def laptop(tmp_path) -> AuditedLaptop:
    return AuditedLaptop.at(tmp_path).deploy("1").until_stable("1")


def list_shares(laptop) -> list[dict[str, int]]:
    """The weights by version after each change of the traffic."""
    shares = [
        {one["uri"].rpartition("/")[2]: one["weight"] for one in entry.data["revisions"]}
        for entry in laptop.read_log(AuditKind.TRAFFIC)
    ]
    return [one for before, one in zip([None, *shares], shares, strict=False) if one != before]


def list_gaps(laptop) -> list[str]:
    return [one.data["reason"] for one in laptop.read_log(AuditKind.GAP)]


def promote_fully(laptop) -> None:
    laptop.home.ask(NAME, ActionVerb.PROMOTE_FULL, laptop.status.candidate.name, "urgent")


def test_a_rollout_is_recorded_with_its_owner_traffic_and_verdict(laptop):
    laptop.deploy("2").until_stable("2")
    assert list_shares(laptop) == [
        {"1": 100},
        {"1": 100, "2": 0},
        {"1": 80, "2": 20},
        {"1": 0, "2": 100},
        {"2": 100},
    ]
    specs = laptop.read_log(AuditKind.DEPLOYMENT)
    assert [(one.digest, one.data["owner"]) for one in specs] == [
        (digest_of(version), OWNER) for version in "12"
    ]
    verdict = laptop.read_log(AuditKind.VERDICT)[-1]
    assert (verdict.data["outcome"], verdict.digest) == ("Promoted", digest_of("2"))
    assert ("errors", "Safe") in [(one["name"], one["verdict"]) for one in verdict.data["gates"]]
    assert list_gaps(laptop) == []


@pytest.mark.parametrize(("is_local", "author"), [(True, "ann"), (False, None)])
def test_only_local_mode_believes_an_annotation_about_the_author(laptop, is_local, author):
    audit = laptop.controller.audit
    audit._sources = replace(audit._sources, trusts_authors=is_local)
    body = laptop.deploy("2").home.rollouts.find(NAME)
    body["metadata"]["annotations"] = describe_author("ann", body["spec"]["model"]["uri"])
    laptop.home.objects.replace(MODEL_DEPLOYMENT, body)
    assert laptop.run(2).read_log(AuditKind.DEPLOYMENT)[-1].data.get("appliedBy") == author


def test_passes_and_restarts_without_a_change_write_nothing(laptop):
    before, writes = laptop.read_log(), count()
    laptop.on_write = lambda: next(writes)
    laptop.run(60)
    assert next(writes) == 0
    laptop.restart()
    assert laptop.run(10).read_log() == before


def test_a_state_that_recurs_is_recorded_again(laptop):
    for _ in range(2):
        laptop.home.objects.create(GOVERNANCE_POLICY, policy_body(minimumClass="Low"))
        laptop.run(1).home.objects.delete(GOVERNANCE_POLICY, "", "production")
        laptop.run(1)
    listed = [one.data.get("policies", []) for one in laptop.read_log(AuditKind.POLICY)]
    assert [len(one) for one in listed] == [1, 0, 1, 0]


class Killed(BaseException):
    """The process has died."""


def run_until(laptop, is_done) -> None:
    for _ in range(100):
        try:
            if is_done(laptop.run(0.5).status):
                return
        except Killed:
            laptop.restart()
    pytest.fail(laptop.status.message)


def run_story(folder, monkeypatch, kill_at: int) -> tuple[AuditedLaptop, int]:
    """Promote a model fully, and die just before or after one write. Return the count of those."""
    laptop, points = AuditedLaptop.at(folder), count(1)
    replace_status = FolderApiServer.replace_status

    def maybe_die() -> None:
        if next(points) == kill_at:
            raise Killed

    def write_status(self, kind, body):
        before = self.get(kind, NAMESPACE, name_of(body)).get("status", {})
        written = replace_status(self, kind, body)
        if kind == ROLLOUT_ACTION or before.get("traffic") != body["status"].get("traffic"):
            maybe_die()
        return written

    with monkeypatch.context() as patch:
        patch.setattr(FolderApiServer, "replace_status", write_status)
        laptop.on_write = maybe_die
        laptop.deploy("1")
        run_until(laptop, lambda status: status.stable)
        laptop.deploy("2")
        run_until(laptop, lambda status: status.weight)
        promote_fully(laptop)
        run_until(laptop, lambda status: len(status.history) == 2)
    return laptop, next(points) - 1


@pytest.mark.integration
def test_each_event_is_there_once_after_a_kill_at_any_write(tmp_path, monkeypatch):
    def summarize(laptop):
        varying = {AuditKind.TRAFFIC, AuditKind.RECORD}  # a kill also changes the journal
        others = [one for one in laptop.read_log() if one.kind not in varying]
        epochs = [one.data["epoch"] for one in laptop.read_log(AuditKind.TRAFFIC)]
        assert list(dict.fromkeys(epochs)) == list(range(1, laptop.status.epoch + 1))
        assert len(epochs) == laptop.status.epoch + 1  # the first model loads and serves in one
        return list_shares(laptop), sorted((one.kind, one.actor, one.digest) for one in others)

    whole, points = run_story(tmp_path / "whole", monkeypatch, 0)
    assert points > 15
    for point in range(1, points + 1):
        killed, _ = run_story(tmp_path / str(point), monkeypatch, point)
        assert summarize(killed) == summarize(whole), point


@pytest.mark.slow
def test_a_rollback_during_an_outage_is_recorded_later_with_its_times(tmp_path):
    def roll_back(name: str, *, is_available: bool):
        laptop = AuditedLaptop.at(tmp_path / name).deploy("1").until_stable("1")
        laptop.set_available(is_available=is_available)
        laptop.deploy("2", FAILING).until(Phase.ROLLED_BACK)
        assert bool(laptop.controller.audit.find_problem(KEY)) is not is_available
        laptop.set_available(is_available=True)
        return [(one.kind, one.time) for one in laptop.run(11).read_log()]

    assert roll_back("outage", is_available=False) == roll_back("usual", is_available=True)


def test_a_log_that_hangs_delays_no_rollback(laptop):
    entered, released = threading.Event(), threading.Event()
    laptop.on_write = lambda: (entered.set(), released.wait())
    controller = laptop.controller = Controller(
        laptop.home,
        laptop.world.clients,
        clock=lambda: laptop.seconds,
        open_ledger=laptop._open_ledger,
    )
    laptop.look = controller.reconcile_due
    with controller.audit.run():
        try:
            laptop.deploy("2", FAILING).run(0.5)
            assert entered.wait(30)
            laptop.until(Phase.ROLLED_BACK).run(writer.SLOW_SECONDS + 1)
            assert controller.audit.find_problem(KEY)
        finally:
            released.set()
        eventually(lambda: len(laptop.read_log(AuditKind.VERDICT)) == 2, within=30)


def test_events_lost_in_a_restart_during_an_outage_leave_a_gap(laptop):
    laptop.set_available(is_available=False)
    laptop.deploy("2").until(Phase.PROGRESSING)
    promote_fully(laptop)
    laptop.until_stable("2").set_available(is_available=True)
    laptop.restart()
    assert list_gaps(laptop.run(1)) == ["TrafficMissed"]
    assert list_shares(laptop) == [{"1": 100}, {"2": 100}]
    assert [one.data["attempt"] for one in laptop.read_log(AuditKind.VERDICT)] == [1, 2]
    assert [one.data["verb"] for one in laptop.read_log(AuditKind.ACTION)] == ["PromoteFull"]


def test_an_action_that_was_deleted_before_it_was_recorded_leaves_a_placeholder(laptop):
    laptop.deploy("2").until(Phase.PROGRESSING).set_available(is_available=False)
    promote_fully(laptop)
    (action,) = laptop.run(1).home.objects.list(ROLLOUT_ACTION)
    laptop.home.objects.delete(ROLLOUT_ACTION, NAMESPACE, name_of(action))
    laptop.set_available(is_available=True)
    laptop.restart()
    (entry,) = laptop.run(1).read_log(AuditKind.ACTION)
    assert "deleted before it could be recorded" in entry.data["message"]


def test_a_full_buffer_leaves_a_gap_and_the_current_state(laptop, monkeypatch):
    monkeypatch.setattr(writer, "MAX_PENDING", 2)
    laptop.set_available(is_available=False)
    laptop.deploy("2").until_stable("2").run(11).set_available(is_available=True)
    assert "EventsDropped" in list_gaps(laptop.run(20))
    assert list_shares(laptop)[-1] == {"2": 100}
    assert laptop.read_log(AuditKind.DEPLOYMENT)[-1].digest == digest_of("2")


def test_a_deployment_from_before_the_log_starts_with_a_gap(tmp_path):
    laptop = AuditedLaptop.at(tmp_path)
    laptop.has_log = False
    laptop.restart()
    laptop.deploy("1").until_stable("1").has_log = True
    laptop.restart()
    assert list_gaps(laptop.run(1)) == ["BeforeLog"]
    assert list_shares(laptop) == [{"1": 100}]


def test_a_deletion_is_recorded_once(laptop):
    laptop.home.delete(NAME)
    laptop.run(5).restart()
    deleted = [one.data.get("deleted") for one in laptop.run(1).read_log(AuditKind.DEPLOYMENT)]
    assert (deleted, list_shares(laptop)[-1], list_gaps(laptop)) == ([None, True], {}, [])


def test_a_deletion_that_no_operator_saw_is_recorded_with_a_gap(laptop):
    laptop.home.remove_deployment(NAME)
    laptop.restart()
    assert list_gaps(laptop.run(1)) == ["DeletionMissed"]
    assert laptop.read_log(AuditKind.DEPLOYMENT)[-1].data["deleted"]


def test_an_approval_counts_as_recorded_only_once_the_log_has_it(laptop):
    laptop.set_available(is_available=False)
    approval = laptop.decide("1", VALIDATOR, "Validator")
    assert not laptop.run(1).controller.audit.is_recorded(KEY, approval)
    laptop.set_available(is_available=True)
    assert laptop.run(11).controller.audit.is_recorded(KEY, approval)
    assert [one.actor for one in laptop.read_log(AuditKind.APPROVAL)] == [VALIDATOR]


def copy_database(source, destination) -> None:
    with closing(sqlite3.connect(source)) as one, closing(sqlite3.connect(destination)) as other:
        one.backup(other)


@pytest.mark.slow
def test_a_log_that_is_restored_under_a_running_operator_gets_the_present_state(laptop, tmp_path):
    laptop.home.objects.create(GOVERNANCE_POLICY, policy_body(minimumClass="Low"))
    copy_database(laptop.run(1).ledger_file, tmp_path / "backup.db")
    laptop.decide("2", VALIDATOR, "Validator")
    laptop.deploy("2").until_stable("2").run(1)
    copy_database(tmp_path / "backup.db", laptop.ledger_file)
    laptop.run(writer.PROBE_SECONDS + 1)
    assert [one.actor for one in laptop.read_log(AuditKind.APPROVAL)] == [VALIDATOR]
    assert (list_shares(laptop)[-1], list_gaps(laptop)) == ({"2": 100}, ["TrafficMissed"])
    assert laptop.read_log(AuditKind.DEPLOYMENT)[-1].digest == digest_of("2")


def test_a_deleted_rejection_is_still_listed_after_a_restart(laptop):
    rejection = laptop.decide("2", VALIDATOR, "Validator", "Reject")
    laptop.run(1).home.objects.delete(MODEL_APPROVAL, NAMESPACE, name_of(rejection))
    laptop.restart()
    (listed,) = laptop.run(1).controller.audit.list_refusals(KEY)
    assert listed["spec"] == rejection["spec"]
    assert listed["metadata"].items() <= rejection["metadata"].items()


@pytest.mark.slow
def test_deleting_a_revocation_does_not_revive_a_sign_off_without_a_policy(laptop):
    steps = [{"preview": {"testers": [TESTER]}}, {"setWeight": 20}, {"pause": {}}]
    laptop.deploy("2", strategy={"type": "Canary", "steps": steps}).run(5)
    laptop.decide("2", TESTER, "Tester")
    revocation = laptop.decide("2", TESTER, "Tester", "Revoke")
    laptop.run(1).home.objects.delete(MODEL_APPROVAL, NAMESPACE, name_of(revocation))
    assert not laptop.run(30).status.weight
    # The log has no resource versions, so its refusal overrides approvals of the same second.
    revoked_at = datetime.fromisoformat(revocation["metadata"]["creationTimestamp"])
    eventually(lambda: datetime.now(UTC) >= revoked_at + timedelta(seconds=1))
    laptop.decide("2", TESTER, "Tester")
    assert laptop.run(30).status.weight == 20


class RememberingLaptop(AuditedLaptop):
    """Finds rolled-back models in the audit log, as the operator does in a cluster."""

    def restart(self) -> None:
        self.controller = Controller(
            self.home,
            self.world.clients,
            clock=lambda: self.seconds,
            open_ledger=self._open_ledger,
            find_rejection=lambda *given: self.controller.audit.find_rejection(KEY, *given),
        )

    def apply(self, version: str, behaviour=HEALTHY):
        self.world.behaviours[f"s3://models/{version}"] = behaviour
        self.home.apply(wanted("", model={"uri": f"s3://models/{version}"}))
        return self.run(4)

    def request(self, verb: ActionVerb):
        self.home.ask(NAME, verb, self.home.rollouts.revision_for(NAME, verb), "")
        return self.run(8)

    def recreate(self, version: str, *, restarts: bool):
        self.home.delete(NAME)
        assert self.run(5).home.deployments() == ()
        if restarts:
            self.restart()
        return [one.uri for one in self.apply(version).status.routing.revisions]


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("is_undone", [False, True])
def test_a_recreated_deployment_needs_a_retry_for_a_storage_uri(tmp_path, is_undone, restarts):
    laptop = RememberingLaptop.at(tmp_path).apply("1").until(Phase.HEALTHY)
    if is_undone:
        laptop.apply("2").until(Phase.HEALTHY).request(ActionVerb.UNDO)
    else:
        laptop.apply("2", FAILING)
    laptop.until(Phase.ROLLED_BACK).run(1)
    assert laptop.recreate("1", restarts=restarts) == ["s3://models/1"]
    assert laptop.recreate("2", restarts=restarts) == []
    laptop.request(ActionVerb.RETRY).until(Phase.HEALTHY)
    assert laptop.recreate("2", restarts=restarts) == ["s3://models/2"]


def test_a_first_model_starts_if_the_log_cannot_be_read(tmp_path):
    laptop = RememberingLaptop.at(tmp_path)
    laptop.set_available(is_available=False)
    assert laptop.apply("1").until(Phase.HEALTHY).status.stable
