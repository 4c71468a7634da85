"""Approvals from the command line and from Python, with real packages and a simulated world."""

import io
import json
import os
import shlex
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import sluice
import yaml
from sluice.services.approvals import requests
from sluice_components.register.signatures import sign_package, write_signature
from sluice_core.phase import Phase
from sluice_core.signing.keys import PrivateKey
from sluice_core.types import ActionVerb
from sluice_kube.resources import MODEL_APPROVAL, MODEL_ATTESTATION
from sluice_operator.local_mode.lock import hold_lock
from sluice_package.package import ModelPackage
from support.admission.objects import approval, policy
from support.cli.command_line import sluice as run_sluice
from support.cli.printed import assert_code, find_line
from support.local.simulated import HEALTHY, NAME, PLAN, SimulatedLaptop, wanted
from support.models.package_making import trip_package, trip_project
from support.signing import trust

pytestmark = pytest.mark.integration
KEY = PrivateKey.generate()
POLICY = policy(namespaces=["default"], minimumClass="Medium", keys=[trust(KEY).to_dict()])
GOVERNANCE = {"owner": "risk@example.com", "purpose": "Warn about late trips"}
OWNER, VALIDATOR = "owner@example.com", "validator@example.com"


@pytest.fixture(scope="module")
def models(tmp_path_factory) -> list[dict[str, str]]:
    """Two signed packages, as values of `spec.model`."""
    found = []
    for seed in (7, 8):
        folder = tmp_path_factory.mktemp("model")
        digest, uri = trip_package(folder, trip_project(seed=seed)), (folder / "package").as_uri()
        write_signature(uri, "", digest, sign_package(ModelPackage.open(folder / "package"), KEY))
        found.append({"uri": uri, "digest": digest})
    return found


@dataclass
class Site:
    """A governed installation. Its controller runs whenever a command waits."""

    laptop: SimulatedLaptop
    client: sluice.Client
    folder: Path

    def run(self, line: str):
        done = run_sluice(self.folder, *shlex.split(line), "--home", self.laptop.home.root)
        self.laptop.run(0.5)
        return done

    def apply(self, *documents):
        (self.folder / "objects.yaml").write_text(yaml.safe_dump_all(documents))
        return self.run("apply -f objects.yaml")

    def deploy(self, model, **changes):
        return self.apply(wanted("1", model=model, governance=GOVERNANCE, **changes).to_dict())

    def decide(self, verb: str, role: str, by: str, more: str = "--yes"):
        return self.run(f"{verb} {NAME} --role {role} --reason 'as {role}' --as {by} {more}")

    def release(self, model) -> None:
        self.deploy(model)
        self.decide("approve", "owner", OWNER)
        assert "all conditions are met" in self.decide("approve", "validator", VALIDATOR).stdout
        self.laptop.until(Phase.HEALTHY)

    def count(self, kind) -> int:
        return len(self.laptop.home.objects.list(kind))


class SimulatedTime:
    """Replaces the module `time`, so that waiting advances the simulated world."""

    def __init__(self, laptop: SimulatedLaptop) -> None:
        self.monotonic = lambda: laptop.seconds
        self.sleep = laptop.run


@pytest.fixture
def site(tmp_path, models, monkeypatch):
    laptop = SimulatedLaptop.at(tmp_path / "home")
    laptop.world.now = datetime.now(UTC)
    laptop.world.behaviours |= {model["uri"]: HEALTHY for model in models}
    monkeypatch.setattr(requests, "time", SimulatedTime(laptop))
    laptop.home.endpoint.write_text(json.dumps({"port": 1, "pid": os.getpid()}))
    client = sluice.Client(home=laptop.home.root, workspace=tmp_path / "workspace")
    with hold_lock(laptop.home):
        site = Site(laptop, client, tmp_path)
        assert site.apply(POLICY).stdout == "governancepolicy/production applied\n"
        yield site


def test_apply_attaches_the_evidence_and_two_people_release_the_model(site, models):
    assert site.deploy(models[0]).stderr == ""
    (request,) = json.loads(site.run("approvals -o json").stdout)
    unmet = [one["name"] for one in request["conditions"] if not one["met"]]
    assert unmet == ["OwnerApproval", "ValidatorApproval", "TwoPeople"]
    for line in ("approvals", "rollout list", f"rollout get {NAME}"):
        assert f"sluice approvals {NAME} --home" in site.run(line).stdout

    shown = site.run(f"approvals {NAME}").stdout.rpartition("  sluice ")[2].replace("\\\n", "")
    commands = [shown, shown.replace("owner", "validator", 1)]
    assert site.run(f"{commands[0]} --as {OWNER}").returncode == 0
    twice = site.run(f"{commands[1]} --as {OWNER}")
    assert "does not count" in twice.stderr
    find_line(twice.stdout, "unmet: ValidatorApproval", "already counts in another role")
    assert site.laptop.status.phase is Phase.PENDING

    result = json.loads(site.run(f"{commands[1]} --as {VALIDATOR} -o json").stdout)
    assert (result["counted"], result["unmet"], result["decision"]["by"]) == (True, [], VALIDATOR)
    site.laptop.until(Phase.HEALTHY)
    assert site.run("approvals").stdout == "no model is waiting for approval\n"


def test_a_request_shows_the_candidate_beside_stable_and_earlier_comments(site, models):
    site.release(models[0])
    site.deploy(models[1])
    site.decide("approve", "owner", OWNER)
    shown = site.run(f"approvals {NAME}").stdout
    for words in (
        ("evidence", models[1]["uri"], f"{models[0]['uri']} (stable)"),
        ("roc_auc", "0.", " 0."),
        ("acceptance", "passed"),
        ("fairness", "not checked"),
        ("signed with", "ci"),
        ("gate errors", "Guardrail"),
        ("ValidatorApproval", "NO"),
        ("Approve", "Owner", OWNER, "as owner"),
    ):
        find_line(shown, *words)
    watched = site.run(f"rollout watch {NAME} --timeout 0s --exit-code")
    assert_code(watched.stderr, "RolloutTimeout")
    assert "unmet: ValidatorApproval" in watched.stdout
    assert f"  sluice approvals {NAME}" in watched.stderr
    assert site.run(f"rollout get {NAME} --exit-code").returncode == 3
    with pytest.raises(sluice.errors.WaitTimeoutError, match=r"Validator.*client.approval_request"):
        site.client.rollout(NAME).wait(timeout=0.01)


def test_a_rejection_ends_watch_and_wait_and_is_shown_after_its_deletion(site, models):
    site.release(models[0])
    site.deploy(models[1])
    name = json.loads(site.decide("reject", "validator", VALIDATOR, "-y -o json").stdout)
    site.run(f"delete modelapproval/{name['decision']['name']}")
    assert site.run(f"rollout watch {NAME} --exit-code --timeout 0s").returncode == 2
    with pytest.raises(sluice.errors.RolloutError, match="as validator") as error:
        site.client.rollout(NAME).wait(timeout=1)
    assert error.value.code == "ModelRejected"
    find_line(site.run(f"approvals {NAME}").stdout, "Reject", "Validator", VALIDATOR)


def test_a_revocation_can_select_the_stable_model_while_another_waits(site, models):
    site.release(models[0])
    site.deploy(models[1])
    assert_code(site.decide("revoke", "owner", OWNER).stderr, "NothingToRevoke", "sluice reject")
    find_line(site.decide("revoke", "owner", OWNER, "-y --stable").stdout, "unmet: StableLapsed")
    waiting = [(one.digest, one.is_stable) for one in site.client.approvals()]
    assert waiting == [(models[0]["digest"], True), (models[1]["digest"], False)]


def test_an_override_releases_the_model_until_it_is_revoked(site, models):
    site.deploy(models[0])
    done = site.run(f"override {NAME} --reason outage --expires 4h --as {OWNER} -y")
    find_line(done.stdout, "waived: TwoPeople")
    site.laptop.until(Phase.HEALTHY)
    find_line(site.run("approvals").stdout, NAME, "overridden until")
    assert site.run(f"revoke {NAME} --override --reason over -y").returncode == 0
    assert site.client.approval_request(NAME).override is None


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("approve churn --role owner --reason ok", "no terminal"),
        ("approve churn --role owner --reason ' ' -y", "blank"),
        ("approve churn --role owner --reason ok -y --as ''", "--as is empty"),
        ("approve churn --role owner --reason ok -y --digest sha256:00", "[RequestChanged]"),
        ("approve churn --role owner --reason ok -y --policy-digest x", "[RequestChanged]"),
        ("approve churn --role owner --reason ok -y --stable", "no stable model"),
        ("approve churn --role owner --reason ok -y --expires 30y", "[InvalidDuration]"),
        ("approve other --role owner --reason ok -y", "[DeploymentNotFound]"),
        ("override churn --reason ok -y --expires 25h", "[OverrideTooLong]"),
        ("override churn --reason ok -y --expires 0s", "at least 1s"),
        ("revoke churn --reason ok -y", "--role or --override"),
    ],
)
def test_an_invalid_decision_records_nothing(site, models, line, words):
    site.deploy(models[0])
    done = site.run(line)
    assert (done.returncode > 0, words in done.stderr) == (True, True), done.stderr
    assert site.count(MODEL_APPROVAL) == 0


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


@pytest.mark.parametrize(("typed", "stored"), [("y\n", 1), ("\n", 0)])
def test_a_terminal_asks_for_confirmation(site, models, monkeypatch, typed, stored):
    site.deploy(models[0])
    monkeypatch.setattr("sys.stdin", Terminal(typed))
    find_line(site.decide("approve", "owner", OWNER, "").stderr, "Approve", OWNER, "Owner?")
    assert site.count(MODEL_APPROVAL) == stored


def test_python_approves_only_what_the_request_showed(site, models):
    policy = PLAN | {"governance": GOVERNANCE}
    site.client.deploy(models[0]["uri"], name=NAME, policy=policy)
    request = site.client.approval_request(NAME)
    assert request.digest == models[0]["digest"]  # `deploy` pins the model
    assert site.count(MODEL_ATTESTATION) == 2
    assert "roc_auc" in request._repr_html_()
    result = site.client.approve(request, role="owner", reason="ok", expires=timedelta(days=1))
    assert result.counted
    assert result.decision.expires is not None

    site.deploy(models[0], rollback={"bake": "1m"})
    with pytest.raises(sluice.errors.InvalidInputError, match="rollout policy") as error:
        site.client.approve(request, role="validator", reason="ok", by=VALIDATOR)
    assert error.value.code == "RequestChanged"
    with pytest.raises(sluice.errors.InvalidInputError, match="approval_request"):
        site.client.approve(NAME, role="validator", reason="ok")
    assert site.client.reject(request, role="validator", reason="no", by=VALIDATOR).counted
    find_line(site.run(f"approvals {NAME}").stdout, "Approve (another rollout policy)")


def test_deploy_returns_to_an_earlier_stable_whose_package_it_cannot_read(site, models, capsys):
    site.run("delete governancepolicy/production")
    remote = (site.folder / "only-servers-can-read").as_uri()
    site.laptop.world.behaviours[remote] = HEALTHY
    site.deploy({"uri": remote})
    site.laptop.until(Phase.HEALTHY)
    site.apply(POLICY)
    site.release(models[0])
    site.client.deploy(remote, name=NAME)
    assert "set spec.model.digest" not in capsys.readouterr().err
    assert site.laptop.run(0.5).until(Phase.HEALTHY).status.stable.uri == remote


def test_deploy_pins_a_candidate_that_a_new_policy_has_withdrawn(site, models):
    site.release(models[0])
    site.run("delete governancepolicy/production")
    site.deploy({"uri": models[1]["uri"]})
    site.laptop.until(Phase.PROGRESSING)
    site.apply(POLICY)
    site.client.deploy(models[1]["uri"], name=NAME)
    assert site.laptop.home.wanted(NAME).spec.model.digest == models[1]["digest"]


def test_an_approval_has_the_same_local_name_as_a_training_run(site, models, monkeypatch):
    monkeypatch.setenv("SLUICE_ACTOR", OWNER)
    site.deploy(models[0])
    request = site.client.approval_request(NAME)
    assert site.client.approve(request, role="owner", reason="ok").decision.by == OWNER


def test_approve_attaches_evidence_that_apply_did_not(site, models):
    site.laptop.home.apply(wanted("1", model=models[0], governance=GOVERNANCE))
    assert site.client.approval_request(NAME).model.metrics
    assert site.count(MODEL_ATTESTATION) == 0
    find_line(site.decide("approve", "owner", OWNER).stdout, "Signature", "yes")


def test_apply_adds_a_missing_digest(site, models):
    site.release({"uri": models[0]["uri"]})
    assert site.laptop.status.stable.digest == models[0]["digest"]


def test_apply_keeps_the_revision_of_a_model_that_predates_the_policy(site, models):
    site.run("delete governancepolicy/production")
    site.deploy({"uri": models[0]["uri"]})
    site.laptop.until(Phase.HEALTHY)
    site.apply(POLICY)
    unpinned = site.deploy({"uri": models[0]["uri"]})
    assert f"set spec.model.digest to {models[0]['digest']}" in unpinned.stderr
    assert_code(site.decide("approve", "owner", OWNER).stderr, "MissingDigest")


def test_an_approval_waits_until_the_audit_log_has_it(site, models, monkeypatch):
    site.deploy(models[0])
    site.decide("approve", "owner", OWNER)
    logged = site.laptop.seconds + 3
    monkeypatch.setattr(
        "sluice_operator.controller.clearance.Clearances._find_audit_problem",
        lambda *_: "not logged yet" if site.laptop.seconds < logged else "",
    )
    assert site.decide("approve", "validator", VALIDATOR).stdout.endswith("conditions are met\n")


def test_apply_warns_about_an_unreadable_package(site, models):
    missing = site.deploy(models[1] | {"uri": (site.folder / "missing").as_uri()})
    assert (missing.returncode, "cannot attach" in missing.stderr) == (0, True)


def test_without_a_policy_nothing_is_attached_or_approved(site, models):
    assert site.run("delete governancepolicy/production").returncode == 0
    site.deploy(models[0])
    assert site.count(MODEL_ATTESTATION) == 0
    assert_code(site.decide("approve", "owner", OWNER).stderr, "NotGoverned", "rollout promote")
    assert_code(site.run("delete governancepolicy/production").stderr, "ObjectNotFound")


def test_a_tester_decides_about_a_preview_without_a_policy(site, models):
    assert "without approvals" in site.run("delete governancepolicy/production").stderr
    site.deploy(models[0])
    site.laptop.until(Phase.HEALTHY)
    steps = [{"preview": {"testers": ["qa"]}}, *PLAN["strategy"]["steps"]]
    site.deploy(models[1], strategy={"type": "Canary", "steps": steps})
    site.laptop.until(Phase.PROGRESSING).run(2)
    assert "TesterApproval" in site.run("approvals").stdout
    assert_code(site.decide("approve", "owner", OWNER).stderr, "NotGoverned", "tester")
    assert site.decide("reject", "tester", "tester@example.com").returncode == 0
    site.laptop.until(Phase.ROLLED_BACK)
    assert site.client.approvals() == []
    assert site.decide("approve", "tester", "tester@example.com").returncode == 0
    site.laptop.home.ask(NAME, ActionVerb.RETRY, site.laptop.status.rejected[-1], "")
    assert site.laptop.until(Phase.HEALTHY).status.stable.uri == models[1]["uri"]


def test_a_preview_waits_for_a_tester_whom_the_class_does_not_require(site, models):
    site.release(models[0])
    steps = [{"preview": {"testers": ["qa"]}}, *PLAN["strategy"]["steps"]]
    site.deploy(models[1], strategy={"type": "Canary", "steps": steps})
    site.decide("approve", "Owner", OWNER)
    site.decide("approve", "validator", VALIDATOR)
    site.laptop.until(Phase.PROGRESSING).run(2)
    assert "TesterApproval" in site.run("approvals").stdout
    signed = site.decide("approve", "tester", "tester@example.com")
    assert (signed.stderr, signed.stdout.splitlines()[-1]) == ("", "all conditions are met")
    assert site.client.approvals() == []


def test_a_missing_quality_gate_is_noted_before_an_approval_is_wasted(site, models):
    site.apply(policy(namespaces=["default"], minimumClass="High"))
    site.deploy(models[0])
    assert "voids earlier approvals" in site.run(f"approvals {NAME}").stdout


def test_apply_warns_when_a_changed_policy_no_longer_governs_local_mode(site):
    assert "without approvals" in site.apply(policy(namespaces=["prod"])).stderr


def test_apply_guards_local_policies_and_approvals(site):
    assert "add `default`" in site.apply(policy("elsewhere")).stderr
    assert "delete all but one" in site.apply(policy("second", namespaces=["*"])).stderr
    assert [site.apply(approval()).returncode for _ in range(2)] == [0, 0]
    assert_code(site.apply(approval(decision="Reject")).stderr, "ImmutableObject")
    endless = approval("long", decision="Override", role=None, expires="2999-01-01T00:00:00Z")
    assert_code(site.apply(endless).stderr, "OverrideTooLong")


@pytest.mark.slow
def test_a_request_lists_the_guardrails_of_the_attested_objective(site, models):
    site.deploy(models[0], strategy={"type": "BlueGreen"})
    request = site.client.approval_request(NAME)
    assert "measured by" in request.model.facts["objective"]
    assert "ranking" in request.rollout_policy["built-in guardrails"]
