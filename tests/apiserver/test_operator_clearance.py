"""The operator process enforces a GovernancePolicy that a real API server stores.

Its audit log is in the ledger service, on PostgreSQL. Timing and rare paths are tested with a
simulated clock in tests/unit/operator/controller.
"""

import json
import os
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from itertools import pairwise, product
from pathlib import Path
from typing import Any

import pytest
import yaml
from sluice_kube.client import KubernetesClient
from sluice_kube.login import login
from sluice_kube.resources import (
    GOVERNANCE_POLICY,
    INCIDENT,
    MODEL_APPROVAL,
    MODEL_DEPLOYMENT,
    MODEL_MONITOR,
    ROLLOUT_RUN,
    SELDON_MODEL,
)
from sluice_ledger.audit import AuditEntry, AuditKind, AuditQuery, list_entries
from sluice_ledger.http_client import HttpLedger
from sluice_monitor.controller import ControllerSettings, MonitorController
from sluice_operator.controller.rollouts import Rollouts
from sluice_operator.kube.rbac import cluster_role
from support.cli.backup_site import Site, database_server, new_site
from support.cli.command_line import sluice
from support.eventually import eventually
from support.kube.shared_plane import borrow_control_plane
from support.ledger.postgres_server import PostgresServer
from support.ledger.relay import LedgerRelay, ledger_relay
from support.ledger.service import service, token_of
from support.operator.stage import BETTER, GOOD, HOME, NAMESPACE, Stage, stage_on
from support.rollout.clearance import (
    GOVERNANCE,
    OWNER,
    VALIDATOR,
    approval_body,
    digest_of,
    policy_body,
)

pytestmark = pytest.mark.timeout(900)
PLAN = {
    "strategy": {"type": "Canary", "ungated": True, "steps": [{"setWeight": 10}, {"pause": {}}]},
    "gates": [],
    "rollback": {"bake": "0s"},
    "progressDeadline": "10m",
    "governance": GOVERNANCE,
}
ATTEMPTS = int(os.environ.get("RESTORE_ATTEMPTS", "4"))
"""The rollouts before the backup, of which only two keep their RolloutRun. 60 take minutes."""


@dataclass(kw_only=True)
class Log:
    """The ledger service behind the address that the operator uses."""

    server: PostgresServer
    relay: LedgerRelay
    folder: Path
    resources: ExitStack
    site: Site = field(init=False)
    url: str = ""

    def install(self, name: str) -> None:
        """Switch to a new service with an empty database."""
        self.site = self.resources.enter_context(new_site(self.server, self.folder / name))
        started = service(self.site.service_url(self.site.ledger), self.folder / name)
        self.url = self.relay.upstream = self.resources.enter_context(started).url

    def open(self) -> "closing[HttpLedger]":
        return closing(HttpLedger(self.url, lambda: token_of("all"), NAMESPACE))

    def read(self, name: str, *kinds: AuditKind) -> list[AuditEntry]:
        with self.open() as ledger:
            return list(list_entries(ledger, AuditQuery(deployment=name, kinds=kinds)))

    def await_verdicts(self, name: str, count: int) -> list[str]:
        eventually(lambda: len(self.read(name, AuditKind.VERDICT)) >= count, 60, every=0.3)
        return [one.data["outcome"] for one in self.read(name, AuditKind.VERDICT)]


@pytest.fixture(scope="module")
def log(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Log]:
    with database_server() as server, ledger_relay() as relay, ExitStack() as resources:
        folder = tmp_path_factory.mktemp("log")
        log = Log(server=server, relay=relay, folder=folder, resources=resources)
        log.install("first")
        yield log


@pytest.fixture(scope="module")
def stage(tmp_path_factory: pytest.TempPathFactory, log: Log) -> Iterator[Stage]:
    """A stage on which the deployment `early` has served since before the policy."""
    with (
        borrow_control_plane() as plane,
        stage_on(plane, tmp_path_factory.mktemp("stage"), has_metrics=False) as stage,
    ):
        (token := stage.folder / "token").write_text(token_of("all"))
        stage.settings = {"LEDGER": log.relay.url, "LEDGER_TOKEN_FILE": str(token)}
        stage.start_operator()
        deploy(stage, "early", GOOD)
        assert "governance" not in stage.until("early", serves(GOOD))
        stage.cluster.create(GOVERNANCE_POLICY, policy_body())
        stage.until("early", has_reason("StableUnapproved"))
        yield stage


def deploy(stage: Stage, name: str, uri: str, replicas: int = 1, **changes: Any) -> None:
    model = {"uri": uri, "digest": digest_of(uri), "replicas": replicas}
    stage.apply(name, uri, **PLAN | {"model": model} | changes)


def decide(stage: Stage, name: str, by: str, role: str, decision: str = "Approve") -> str:
    governance = stage.until(name, lambda status: "governance" in status)["governance"]
    digests = governance["digest"], governance["policyDigest"]
    body = approval_body(digests, by, role, decision, target=name)
    body["metadata"]["namespace"] = NAMESPACE
    stage.cluster.create(MODEL_APPROVAL, body)
    return body["metadata"]["name"]


def approve(stage: Stage, name: str, validator: str = VALIDATOR) -> None:
    decide(stage, name, OWNER, "Owner")
    decide(stage, name, validator, "Validator")


def submit(stage: Stage, name: str, uri: str, validator: str = VALIDATOR, **changes: Any) -> None:
    """Deploy a model and approve it."""
    deploy(stage, name, uri, **changes)
    stage.until(name, lambda status: status.get("governance", {}).get("digest") == digest_of(uri))
    approve(stage, name, validator)


def serves(uri: str):
    return lambda status: status.get("phase") == "Healthy" and status["stable"]["uri"] == uri


def waits_for(text: str):
    return lambda status: status.get("code") == "WaitingForClearance" and text in status["message"]


def has_reason(reason: str):
    return lambda status: (
        ("Approved", reason)
        in {(one["type"], one["reason"]) for one in status.get("conditions", ())}
    )


def is_on_trial(status) -> bool:
    return status.get("phase") == "Paused" and status["traffic"].get("observedWeight") == 10


def list_loaded(stage: Stage, name: str) -> set[str]:
    selector = f"sluice.dev/deployment={name}"
    models = stage.cluster.list(SELDON_MODEL, NAMESPACE, selector=selector)
    return {one["spec"]["storageUri"] for one in models}


def test_a_model_runs_only_while_two_people_approve_it(stage):
    deploy(stage, "churn", GOOD)
    decide(stage, "churn", OWNER, "Owner")
    decide(stage, "churn", OWNER, "Validator")
    stage.until("churn", waits_for("already counts in another role"))
    assert list_loaded(stage, "churn") == set()
    decide(stage, "churn", VALIDATOR, "Validator")
    stable = stage.until("churn", serves(GOOD))["stable"]["name"]

    deploy(stage, "churn", BETTER)
    stage.until("churn", waits_for(BETTER))
    assert list_loaded(stage, "churn") == {GOOD}
    approve(stage, "churn")
    stage.until("churn", is_on_trial)

    deploy(stage, "churn", BETTER, noDataLimit="1h")
    status = stage.until("churn", waits_for("another rollout policy"))
    assert status["history"][-1]["outcome"] == "Withdrawn"
    eventually(lambda: stage.weights("churn") == {stable: 100})
    eventually(lambda: list_loaded(stage, "churn") == {GOOD}, within=60)

    deploy(stage, "churn", BETTER, replicas=2)
    candidate = stage.until("churn", is_on_trial)["candidate"]["name"]
    stage.ask("churn", "PromoteFull", candidate)
    stage.until("churn", serves(BETTER))

    revocation = decide(stage, "churn", VALIDATOR, "Validator", "Revoke")
    stage.until("churn", has_reason("StableLapsed"))
    stage.cluster.delete(MODEL_APPROVAL, NAMESPACE, revocation)
    eventually(lambda: stage.weights("churn") == {candidate: 100})
    stage.ask("churn", "Undo", candidate)
    status = stage.until("churn", lambda status: status["stable"]["uri"] == GOOD)
    assert [one["name"] for one in status["governance"]["refusals"]] == [revocation]

    eventually(lambda: stage.run_of("churn", 2).get("outcome") == "Withdrawn", within=60)
    rollouts = Rollouts(cluster=stage.cluster, namespace=NAMESPACE)
    assert {one.equal for one in rollouts.replay("churn", 2)} == {True}


def test_an_operator_that_cannot_read_policies_holds_rollouts_but_rolls_back(stage):
    deploy(stage, "early", BETTER)
    stage.until("early", waits_for(BETTER))
    approve(stage, "early")
    candidate = stage.until("early", is_on_trial)["candidate"]["name"]
    role = cluster_role()
    for rule in role["rules"]:
        rule["resources"] = [one for one in rule["resources"] if one != GOVERNANCE_POLICY.plural]
    stage.plane.kubectl("apply", "-f", "-", stdin=yaml.safe_dump(role))
    account = KubernetesClient(login(stage.login))
    eventually(lambda: not account.allowed("list", GOVERNANCE_POLICY), within=30)
    stage.end_operator(stage.operators[0])
    stage.start_operator()
    stage.until("early", has_reason("PolicyUnreadable"))

    stage.ask("early", "PromoteFull", candidate)
    stage.until("early", lambda status: "lastAction" in status and is_on_trial(status))
    stage.ask("early", "Abort", candidate)
    stage.until("early", lambda status: status["phase"] == "RolledBack")

    stage.plane.kubectl("apply", "-f", "-", stdin=yaml.safe_dump(cluster_role()))
    stage.until("early", has_reason("StableUnapproved"))


def test_without_the_log_promotions_wait_and_a_rollback_proceeds(stage, log):
    submit(stage, "outage", GOOD)
    stable = stage.until("outage", serves(GOOD))["stable"]["name"]
    submit(stage, "outage", BETTER)
    candidate = stage.until("outage", is_on_trial)["candidate"]["name"]

    log.relay.upstream = ""
    try:
        submit(stage, "held", GOOD)
        stage.until("held", has_reason("AuditLogUnavailable"))
        stage.until("outage", has_reason("AuditLogUnavailable"))
        stage.ask("outage", "PromoteFull", candidate)
        stage.until("outage", lambda status: "lastAction" in status and is_on_trial(status))
        stage.ask("outage", "Abort", candidate)
        stage.until("outage", lambda status: status["phase"] == "RolledBack")
        eventually(lambda: stage.weights("outage") == {stable: 100}, within=60)
        assert list_loaded(stage, "held") == set()
        assert log.read("held") == log.read("outage", AuditKind.ACTION) == []
    finally:
        log.relay.upstream = log.url
        restored = datetime.now(UTC)

    stage.until("held", serves(GOOD))
    assert log.await_verdicts("outage", 2) == ["Promoted", "RolledBack"]
    actions = log.read("outage", AuditKind.ACTION)
    assert [one.data["verb"] for one in actions] == ["PromoteFull", "Abort"]
    assert all(one.time < restored for one in actions)
    assert log.read("outage", AuditKind.GAP) == []


def end_at_write(stage: Stage, log: Log, kind: str, act: Callable[[], object], how: str) -> None:
    """End the operator while it appends an event of a kind, and start another."""
    operator, reached, ended = stage.operators[0], threading.Event(), threading.Event()

    def cut(events: list[dict[str, Any]], is_stored: bool) -> bool:
        is_due = any((one["kind"], one["deployment"]) == (kind, "ended") for one in events)
        if is_due and is_stored == (how == "kill after"):
            reached.set()
            return ended.wait(60)
        return False

    log.relay.cut = cut
    try:
        act()
        assert reached.wait(60)
        if how.startswith("kill"):
            operator.kill()
            stage.plane.kubectl("delete", "leases", "--all", "-n", HOME)  # instead of its expiry
        stage.end_operator(operator)
    finally:
        log.relay.cut = lambda _events, _is_stored: False
        ended.set()
    stage.start_operator()


@pytest.mark.stress
def test_each_event_is_logged_once_although_the_operator_ends_at_writes(stage, log):
    submit(stage, "ended", GOOD)
    log.await_verdicts("ended", 1)
    end_at_write(stage, log, "approval", lambda: submit(stage, "ended", BETTER), "kill after")
    candidate = stage.until("ended", is_on_trial)["candidate"]["name"]
    end_at_write(stage, log, "action", lambda: stage.ask("ended", "Abort", candidate), "stop")
    stage.until("ended", lambda status: status["phase"] == "RolledBack")
    stage.ask("ended", "Retry", candidate)
    stage.until("ended", is_on_trial)
    log.await_verdicts("ended", 2)
    promote = partial(stage.ask, "ended", "PromoteFull", candidate)
    end_at_write(stage, log, "verdict", promote, "kill before")

    assert log.await_verdicts("ended", 3) == ["Promoted", "RolledBack", "Promoted"]
    last = stage.until("ended", serves(BETTER))["traffic"]["epoch"]
    eventually(lambda: log.read("ended", AuditKind.TRAFFIC)[-1].data["epoch"] >= last, 60, 0.3)
    assert len(log.read("ended", AuditKind.DEPLOYMENT)) == 2
    verbs = [one.data["verb"] for one in log.read("ended", AuditKind.ACTION)]
    assert verbs == ["Abort", "Retry", "PromoteFull"]
    approvals = Counter((one.actor, one.digest) for one in log.read("ended", AuditKind.APPROVAL))
    assert approvals == Counter(product((OWNER, VALIDATOR), map(digest_of, (GOOD, BETTER))))
    traffic = [one.data for one in log.read("ended", AuditKind.TRAFFIC)]
    assert len({json.dumps([one["epoch"], one["revisions"]]) for one in traffic}) == len(traffic)
    # Changes that a process made and never sent cannot be derived again, so they must leave a gap.
    jumps = sum(new["epoch"] > old["epoch"] + 1 for old, new in pairwise(traffic))
    gaps = [one.data["reason"] for one in log.read("ended", AuditKind.GAP)]
    assert gaps == ["TrafficMissed"] * jumps


def test_the_past_and_the_approvals_of_a_stable_model_survive_a_restore(stage, log, tmp_path):
    def run(*words: str | Path) -> str:
        variables = log.site.environment | {"SLUICE_LEDGER_TOKEN": token_of("all")}
        done = sluice(tmp_path, *words, **variables)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def run_backup(*words: str | Path) -> None:
        parts = ("--ledger", log.site.url(log.site.ledger), "--skip", "mlflow", "--skip", "buckets")
        run("backup", *words, *parts, "--kubeconfig", stage.plane.kubeconfig)

    def check_past() -> None:
        for time, model in expected.items():
            words = ("audit", "at", time, "--deployment", "past", "--ledger", log.url, "-o", "json")
            (found,) = json.loads(run(*words))["deployments"]
            (stable,) = (one for one in found["models"] if one["weight"])
            assert (stable["revision"], stable["digest"], set(stable["approvers"])) == model

    expected, plan = {}, {"strategy": {"type": "Immediate"}, "revisionHistoryLimit": 2}
    for number in range(ATTEMPTS):
        uri, validator = f"{GOOD}-{number}", f"validator-{number}@example.com"
        submit(stage, "past", uri, validator, **plan)
        revision = stage.until("past", serves(uri))["stable"]["name"]
        expected[datetime.now(UTC).isoformat()] = revision, digest_of(uri), {OWNER, validator}
    assert log.await_verdicts("past", ATTEMPTS) == ["Promoted"] * ATTEMPTS
    run_backup("create", tmp_path / "backups", "-n", NAMESPACE)

    eventually(lambda: not stage.get(ROLLOUT_RUN, "past-1"), within=60, every=0.2)
    for kinds in ("modeldeployments", "rolloutruns,rolloutactions,modelapprovals"):
        stage.plane.kubectl("delete", kinds, "--all", "-n", NAMESPACE, "--wait=false")
        eventually(lambda: not stage.cluster.list(MODEL_DEPLOYMENT, NAMESPACE), 60, every=0.2)
    eventually(lambda: log.read("past", AuditKind.DEPLOYMENT)[-1].data.get("deleted"), 60, 0.3)
    check_past()

    stage.end_operator(stage.operators[0])
    log.install("second")
    stage.start_operator(NAMESPACES=NAMESPACE)
    eventually(lambda: log.read("", AuditKind.POLICY), within=60, every=0.3)
    run_backup("restore", tmp_path / "backups", "latest")
    eventually(lambda: stage.weights("past") == {revision: 100}, within=60)
    status = stage.until("past", has_reason("Approved"))
    assert not stage.cluster.list(MODEL_APPROVAL, NAMESPACE)
    assert {one["by"] for one in status["governance"]["stable"]["approvers"]} == {OWNER, validator}
    eventually(lambda: log.read("past", AuditKind.GAP), within=60, every=0.3)
    expected[datetime.now(UTC).isoformat()] = revision, digest_of(uri), {OWNER, validator}
    check_past()
    assert len(log.read("past", AuditKind.VERDICT)) == ATTEMPTS
    gaps = json.loads(run("audit", "exceptions", "--ledger", log.url, "-o", "json"))["gaps"]
    reasons = sorted(one["reason"] for one in gaps if one["deployment"] in {"", "past"})
    # The operator also reports the deletion if it reads the restored log before the objects return.
    assert reasons[-2:] == ["LedgerRestored", "Recreated"]
    assert reasons[:-2] in ([], ["DeletionMissed"])
    with log.open() as ledger:
        MonitorController(stage.cluster, ledger, ControllerSettings()).run_once()
    assert stage.get(MODEL_MONITOR, "past")
    assert not stage.get(INCIDENT, "past-1")
