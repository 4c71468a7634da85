"""The questions of `sluice audit`, about rollouts in a simulated local installation."""

import json
import re
import shlex
import shutil
import sqlite3
from contextlib import closing
from itertools import permutations
from pathlib import Path

import pytest
from sluice import Client, InvalidInputError
from sluice.services.backup.cluster import build_deployment_status
from sluice_cli.commands.audit import _KINDS
from sluice_core.phase import Phase
from sluice_core.types import ActionVerb
from sluice_kube.resources import GOVERNANCE_POLICY, MODEL_DEPLOYMENT, ROLLOUT_RUN
from sluice_ledger.audit import AuditEntry, AuditEvent, AuditKind
from sluice_ledger.sqlite.store import SqliteLedger
from support.cli.command_line import sluice
from support.cli.printed import assert_code
from support.ledger.audit import build_event
from support.ledger.releases import build_releases
from support.local.audited import AuditedLaptop
from support.local.audited_site import Site, approve, build_site, continue_at, copy_site
from support.local.simulated import HEALTHY, NAME, PLAN, TICK, uri
from support.rollout.clearance import GOVERNANCE, OWNER, VALIDATOR, digest_of, policy_body

NAMESPACE = "default"
RESPONDER = "on-call@example.com"


@pytest.fixture(scope="module")
def made(tmp_path_factory) -> Site:
    return build_site(tmp_path_factory.mktemp("site"))


@pytest.fixture
def site(made, tmp_path) -> Site:
    return copy_site(made, tmp_path)


def ask(folder: Path, *words: str):
    done = sluice(folder, "audit", *words, "-o", "json")
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def list_models(answer) -> list[tuple]:
    return [
        (model["model"], model["weight"], sorted(model["approvers"]))
        for one in answer["deployments"]
        for model in one["models"]
    ]


@pytest.mark.slow
def test_the_inventory_names_the_model_its_owner_and_its_class(site):
    answer = ask(site.folder, "inventory")
    assert (list_models(answer), answer["gaps"]) == ([("churn/2", 100, [OWNER, VALIDATOR])], [])
    shown = sluice(site.folder, "audit", "inventory", "--timezone", "Asia/Tokyo")
    assert f"owner: {OWNER}; risk class: Medium" in shown.stdout
    assert re.search(r"2026-01-01 09:00:\d\d \+09:00 +stable 100% +churn/2", shown.stdout)
    orders = permutations((f"{OWNER} (trainer)", VALIDATOR))
    assert any(", ".join(approvers) in shown.stdout for approvers in orders)
    assert "not running" in shown.stderr
    assert "not running" in sluice(site.folder, "approvals").stderr


def test_a_moment_has_one_traffic_split_and_a_day_has_all(site):
    assert list_models(ask(site.folder, "at", site.canary.isoformat())) == [
        ("churn/1", 80, []),
        ("churn/2", 20, [OWNER, VALIDATOR]),
    ]
    periods = ask(site.folder, "at", "2026-01-01", "UTC")["deployments"]
    assert [one["models"][-1]["weight"] for one in periods] == [100, 100, 0, 20, 100, 100]
    assert [one["until"] for one in periods] == [*(one["since"] for one in periods[1:]), None]


def test_a_time_before_the_log_is_a_gap(site):
    answer = ask(site.folder, "at", "2025-06-01")
    assert (answer["deployments"], [one["reason"] for one in answer["gaps"]]) == ([], ["BeforeLog"])


def test_a_request_leads_to_its_approvals_run_and_data(site):
    trace = Client(
        home=site.folder / ".sluice", workspace=site.folder / "build/sluice"
    ).audit_request("r1")
    (model,) = trace.predictions[0].deployment.models
    assert (model.digest, model.weight, trace.gaps) == (site.package.digest, 20, ())
    assert [(one.by, one.by_trainer) for one in model.decisions] == [
        (OWNER, True),
        (VALIDATOR, False),
    ]
    assert model.training.run == "run-2"
    shown = sluice(site.folder, "audit", "request", "r1").stdout
    for fact in (site.package.digest, site.package.lineage["data"]["raw"], VALIDATOR, "TwoPeople"):
        assert fact in shown
    assert [one["reason"] for one in ask(site.folder, "request", "r0")["gaps"]] == ["NoTraining"]


def test_a_backtest_without_a_namespace_adds_no_deployment(site):
    before = ask(site.folder, "request", "r1")
    old = AuditEvent(id="1", time=site.canary, kind=AuditKind.BACKTEST, deployment=NAME)
    with SqliteLedger(site.folder / ".sluice/ledger.db") as ledger:
        ledger.append_audit([old])
    assert ask(site.folder, "request", "r1") == before


def test_several_request_ids_are_rejected(tmp_path):
    with pytest.raises(InvalidInputError, match="must be one ID"):
        Client(home=tmp_path).audit_request(["r0", "r1"])


def test_a_model_is_found_by_uri_revision_or_digest(site):
    answer = ask(site.folder, "model", uri("2"))
    (model,) = answer["deployments"][0]["models"]
    assert model["requirements"]
    assert all(one["met"] for one in model["requirements"])
    for name in (model["revision"], "churn/2", site.package.digest[7:15]):
        assert ask(site.folder, "model", name) == answer
    assert f"{OWNER} (trainer)" in sluice(site.folder, "audit", "model", "churn/2").stdout


def test_a_revocation_changes_the_present_answer_but_not_the_past(site):
    laptop = continue_at(site)
    laptop.decide("2", VALIDATOR, "Validator", "Revoke", digest=site.package.digest)
    (gap,) = ask(site.folder, "inventory")["gaps"]
    assert (gap["reason"], f"Revoke by {VALIDATOR}" in gap["message"]) == ("DecisionPending", True)
    laptop.run(2)
    assert list_models(ask(site.folder, "at", site.canary.isoformat()))[1][2] == [OWNER, VALIDATOR]
    assert f"{VALIDATOR} (revoked)" in sluice(site.folder, "audit", "inventory").stdout
    last = ask(site.folder, "exceptions")["exceptions"][-1]
    assert (last["kind"], last["model"]) == ("UnapprovedStable", "churn/2")


def test_a_model_without_a_digest_is_found_by_its_name(tmp_path):
    laptop = AuditedLaptop.at(tmp_path / ".sluice").wants("1").until(Phase.HEALTHY)
    first = laptop.status.stable.name
    laptop.wants("2").until(Phase.PROGRESSING)
    for name in (first, "churn/1", uri("1")):
        answer = ask(tmp_path, "model", name)
        assert [one[0] for one in list_models(answer)] == ["churn/1"]
        assert "DigestNotPinned" in [one["reason"] for one in answer["gaps"]]
    own, whole = (ask(tmp_path, "log", *words) for words in (["--model", "churn/2"], []))
    assert 0 < len(json.dumps(own)) < len(json.dumps(whole))
    assert uri("2") in json.dumps(own)


def test_an_unapproved_stable_model_without_a_digest_is_named(tmp_path):
    laptop = AuditedLaptop.at(tmp_path / ".sluice").wants("1").until(Phase.HEALTHY)
    laptop.home.objects.put(GOVERNANCE_POLICY, policy_body(classes={}))
    laptop.run(5)
    (found,) = ask(tmp_path, "exceptions")["exceptions"]
    assert (found["kind"], found["model"]) == ("UnapprovedStable", "churn/1")
    assert "Signature" in found["reason"]
    assert "`" not in found["reason"]


@pytest.mark.slow
def test_every_kind_of_exception_is_listed_once(site):
    laptop = continue_at(site).deploy("3")
    laptop.decide("3", RESPONDER, None, "Override", expires="2026-01-01T04:00:00Z", reason="Outage")
    laptop.until(Phase.PROGRESSING).run(2).ask(ActionVerb.SKIP_STEP, "2")  # ignored
    laptop.run(1).home.ask(NAME, ActionVerb.SKIP_STEP, laptop.status.candidate.name, "")
    laptop.until_stable("3").home.objects.delete(GOVERNANCE_POLICY, "", "production")
    laptop.run(1).deploy("4", strategy={"type": "Immediate"}).until_stable("4")
    found = ask(site.folder, "exceptions")["exceptions"]
    assert [(one["kind"], one["model"]) for one in found] == [
        ("UnapprovedStable", "churn/1"),
        ("PromoteFull", "churn/2"),
        ("Override", "churn/3"),
        ("SkipStep", "churn/3"),
        ("PolicyRemoved", ""),
        ("ImmediatePromotion", "churn/4"),
    ]
    shown = sluice(site.folder, "audit", "exceptions", "--since", found[2]["time"]).stdout
    assert re.search(rf"Override +churn/3 +{RESPONDER} +Outage", shown)
    assert "PromoteFull" not in shown
    (retired,) = ask(site.folder, "model", "churn/2")["deployments"]
    assert retired["risk_class"] == "Medium"  # as of its last use, before the policy was removed
    assert sorted(retired["models"][0]["approvers"]) == [OWNER, VALIDATOR]


def test_valid_approvals_beyond_those_of_the_class_are_not_shown_as_void(site):
    steps = [{"preview": {"testers": ["qa"]}}, *PLAN["strategy"]["steps"]]
    laptop = continue_at(site).deploy("3", strategy={"type": "Canary", "steps": steps})
    laptop.decide("3", "second@example.com", "Validator", "Reject")
    for by, role in (
        ("second@example.com", "Validator"),
        ("tester@example.com", "Tester"),
        (OWNER.upper(), "Validator"),
        (OWNER, "Owner"),
        (VALIDATOR, "Validator"),
    ):
        laptop.run(1).decide("3", by, role)
    laptop.run(1)
    (model,) = ask(site.folder, "model", "churn/3")["deployments"][0]["models"]
    states = [one["state"] for one in model["decisions"]]
    assert states == ["", "not needed", "signed off", "no longer counted", "counted", "counted"]
    shown = sluice(site.folder, "audit", "model", "churn/3").stdout
    assert "(rejected)" not in shown
    assert f"{OWNER.upper()} (" not in shown


def test_a_model_that_the_removal_of_its_policy_released_is_an_exception(site):
    laptop = continue_at(site).deploy("3").run(2)
    (waiting,) = ask(site.folder, "model", digest_of("3"))["deployments"][0]["models"]
    assert waiting["uri"] == uri("3")
    laptop.home.objects.delete(GOVERNANCE_POLICY, "", "production")
    laptop.until(Phase.PROGRESSING).run(1)
    laptop.home.ask(NAME, ActionVerb.PROMOTE_FULL, laptop.status.candidate.name, "")
    laptop.until_stable("3")
    last = ask(site.folder, "exceptions")["exceptions"][-1]
    assert (last["kind"], last["model"]) == ("ReleasedWithoutPolicy", "churn/3")
    assert "ValidatorApproval" in last["reason"]

    laptop.home.objects.create(GOVERNANCE_POLICY, policy_body())
    approve(laptop, "3")
    laptop.run(2)
    (model,) = ask(site.folder, "model", "churn/3")["deployments"][0]["models"]
    assert {one["met"] for one in model["requirements"]} == {True}


def test_a_lowered_class_is_an_exception_but_a_redacted_policy_is_not(tmp_path):
    laptop = AuditedLaptop.at(tmp_path / ".sluice")
    laptop.home.objects.create(GOVERNANCE_POLICY, policy_body(minimumClass="Low"))
    laptop.deploy("1", governance=GOVERNANCE | {"riskClass": "High"}).run(2)
    laptop.home.objects.create(GOVERNANCE_POLICY, policy_body("second", minimumClass="Low"))
    laptop.run(1).home.objects.delete(GOVERNANCE_POLICY, "", "second")
    laptop.run(1).deploy("1").until_stable("1")
    with SqliteLedger(laptop.ledger_file) as ledger:
        conflict = laptop.read_log(AuditKind.POLICY)[1]
        ledger.redact_audit([conflict.sequence], actor=OWNER, reason="It names a person")
    (found,) = ask(tmp_path, "exceptions")["exceptions"]
    assert (found["kind"], found["model"]) == ("ClassLowered", "churn/1")
    assert "from High to Low" in found["reason"]


def test_the_log_has_tokens_without_their_secret(site):
    secret = sluice(site.folder, "token", "create", NAME, "shop", SLUICE_ACTOR=OWNER).stdout.strip()
    sluice(site.folder, "token", "revoke", NAME, "shop")
    entries = ask(site.folder, "log", "--kind", "token")
    assert [one["data"]["change"] for one in entries] == ["created", "revoked"]
    assert entries[0]["actor"] == OWNER
    assert secret[-20:] not in json.dumps(entries)
    shown = sluice(site.folder, "audit", "log", "--limit", "0").stdout
    assert len(shown.splitlines()) == len(ask(site.folder, "log", "--limit", "0")) + 1
    assert set(_KINDS) == set(AuditKind)


def test_a_command_succeeds_without_the_log_and_is_recorded_later(site):
    file = site.folder / ".sluice" / "ledger.db"
    file.rename(file.with_name("kept"))
    file.write_text("not a database, so the ledger is unavailable")
    created = sluice(site.folder, "token", "create", NAME, "shop")
    assert (created.returncode, "cannot add to the audit log yet" in created.stderr) == (0, True)
    file.with_name("kept").replace(file)
    for _ in range(2):
        assert len(ask(site.folder, "log", "--kind", "token")) == 1


def test_a_deployment_that_the_log_lacks_is_shown_with_a_gap(site):
    for file in (site.folder / ".sluice").glob("ledger.db*"):
        file.unlink()
    answer = ask(site.folder, "inventory")
    assert list_models(answer) == [("churn/2", 100, [])]
    assert answer["deployments"][0]["owner"] == OWNER
    assert [one["reason"] for one in answer["gaps"]] == ["NotInLog"]
    assert [one["reason"] for one in ask(site.folder, "at", "now")["gaps"]] == ["NotInLog"]


def test_a_dossier_marks_its_gaps_and_verifies_offline(site):
    result = ask(site.folder, "export", NAME, "--to", "out")
    assert (result["digest"], result["verified"]) == (site.package.digest, True)
    assert result["gaps"][0].startswith("The bill of materials is not included: ")
    assert result["gaps"][1:] == [
        "Performance was not measured by protected group.",
        "These gates had not proven the model safe at the end: errors.",
    ]
    page = (site.folder / "out/dossier.html").read_text()
    assert re.findall(r'<h2 id="section-(\d)"', page) == list("123456789")
    for fact in (
        "Checked &lt;b&gt;by group",
        "roc_auc &gt;= 0.6",
        "Month end",
        "The bill of materials is not included",
        *result["gaps"][1:],
    ):
        assert fact in page
    assert not re.search("complian|complies|conforms", page, re.IGNORECASE)
    assert_code(sluice(site.folder, "audit", "export", NAME, "--to", "out").stderr, "FileExists")
    shutil.rmtree(site.folder / ".sluice")
    command = json.loads((site.folder / "out/dossier.json").read_text())["record"]["command"]
    offline = sluice(site.folder / "out", *shlex.split(command)[1:])
    assert (offline.returncode, "Warning" in offline.stdout) == (0, False)


def test_a_dossier_has_only_hashes_of_other_deployments_and_verifies_offline(site):
    secret = {"actor": "zq-person", "digest": "sha256:zq", "data": {"reason": "zq-plan"}}
    others = [
        build_event(1, **secret, namespace=NAMESPACE, deployment="zq-pricing"),
        build_event(2, **secret, namespace="zq-team", deployment=NAME, kind=AuditKind.RECORD),
        build_event(3, **secret, namespace="zq-team", deployment="", kind=AuditKind.POLICY),
        build_event(4, **secret, namespace=NAMESPACE, deployment="", kind=AuditKind.REGISTRATION),
    ]
    client = Client(home=site.folder / ".sluice")
    with SqliteLedger(site.folder / ".sluice/ledger.db") as ledger:
        ledger.append_audit(others)
    entries = client.audit_entries()
    own = next(one.sequence for one in entries if one.kind == AuditKind.APPROVAL)
    other = next(one.sequence for one in entries if one.deployment == "zq-pricing")
    client.redact_audit_log([own], reason="Personal")
    client.redact_audit_log([other], reason="zq-complaint")

    assert ask(site.folder, "export", NAME, "--to", "out")["verified"]

    out = site.folder / "out"
    assert [one.name for one in out.iterdir() if "zq-" in one.read_text()] == []
    log = (out / "audit-log.jsonl").read_text()
    shown = {one.get("sequence") for one in map(json.loads, log.splitlines()) if "body" in one}
    cited = (one for one in entries if one.deployment == NAME or one.kind == "training")
    assert shown >= {one.sequence for one in cited if one.namespace != "zq-team"}
    words = shlex.split(json.loads((out / "dossier.json").read_text())["record"]["command"])[1:]
    done = sluice(out, *words)
    assert (done.returncode, "only the hashes of 5 entries" in done.stdout) == (0, True)
    for changed in (
        re.sub(r'(?<="withheld":")\w{8}', "0" * 8, log, count=1),
        re.sub(r'.*"withheld".*\n', "", log, count=1),
        log.replace("sluice-audit-log/2", "sluice-audit-log/1"),
    ):
        (out / "audit-log.jsonl").write_text(changed)
        assert sluice(out, *words).returncode == 1


def test_a_dossier_has_the_bill_of_materials_of_a_package_that_can_be_read(made, tmp_path):
    folder = made.package.folder.as_uri()
    laptop = AuditedLaptop.at(tmp_path / ".sluice")
    laptop.world.behaviours[folder] = HEALTHY
    laptop.deploy("1", model={"uri": folder, "digest": made.package.digest})
    laptop.run(1).until(Phase.HEALTHY).run(1)
    client = Client(home=laptop.home.root)
    dossier = client.export_dossier(NAME, tmp_path / "out")
    bom = json.loads((tmp_path / "out/model.cdx.json").read_text())
    assert bom == client.bill_of_materials(made.package.folder)
    assert "model.cdx.json" in dossier.files
    assert "model.cdx.json" in dossier.page.read_text()


def test_a_dossier_states_that_the_log_was_changed_and_the_package_is_missing(site):
    with closing(sqlite3.connect(site.folder / ".sluice/ledger.db", isolation_level=None)) as raw:
        for (trigger,) in raw.execute(
            "SELECT name FROM sqlite_master WHERE type = 'trigger'"
        ).fetchall():
            raw.execute(f"DROP TRIGGER {trigger}")
        raw.execute("UPDATE audit_body SET body = replace(body, 'Month end', 'Routine')")
    done = sluice(site.folder, "audit", "export", NAME, "--model", "churn/1", "--no-log")
    assert done.returncode == 1
    for gap in (
        "did not pass verification",
        "package could not be read",
        "No approval by a person",
    ):
        assert gap in done.stdout
    assert {one.name for one in (site.folder / "churn-dossier").iterdir()} == {
        "dossier.html",
        "dossier.json",
    }


@pytest.mark.parametrize(
    ("line", "code"),
    [
        ("at 2999-01-01", "InvalidTime"),
        ("at now -d fraud", "DeploymentNotFound"),
        ("request unknown", "RequestNotFound"),
        ("request ''", "RequestNotFound"),
        ("model churn/9", "ModelVersionNotFound"),
        ("log --kind approvals", "InvalidAuditQuery"),
        ("export fraud", "DeploymentNotFound"),
        ("inventory --home elsewhere", "LedgerNotFound"),
    ],
)
def test_bad_input_is_reported(site, line, code):
    done = sluice(site.folder, "audit", *shlex.split(line))
    assert done.returncode == 1
    assert_code(done.stderr, code)


@pytest.mark.integration
def test_the_past_is_known_after_60_attempts_a_deletion_and_a_restore(tmp_path):
    laptop = AuditedLaptop.at(tmp_path / ".sluice")
    objects, client = laptop.home.objects, Client(home=laptop.home.root)
    objects.create(GOVERNANCE_POLICY, policy_body())
    expected = {}
    for version in map(str, range(1, 61)):
        laptop.deploy(version, strategy={"type": "Immediate"})
        approve(laptop, version, validator := f"validator-{version}@example.com")
        laptop.run(1).until_stable(version)
        expected[laptop.now - TICK / 2] = (
            laptop.status.stable.name,
            digest_of(version),
            {OWNER, validator},
        )
    assert laptop.status.attempt == 60
    assert len(objects.list(ROLLOUT_RUN)) < 20

    def check_past() -> None:
        for time in (*list(expected)[::20], max(expected)):
            (model,) = client.audit_at(time).deployments[0].models
            assert (model.revision, model.digest, set(model.approvers)) == expected[time]

    saved = objects.get(MODEL_DEPLOYMENT, NAMESPACE, NAME)
    with closing(sqlite3.connect(laptop.ledger_file)) as source:
        source.execute("VACUUM INTO ?", (str(tmp_path / "backup.db"),))
    laptop.run(1).home.delete(NAME)
    assert laptop.run(5).home.deployments() == ()
    assert client.audit_inventory().deployments == ()
    check_past()

    restored = AuditedLaptop.at(tmp_path / "restored")
    restored.pass_time(laptop.now - restored.now)
    shutil.copyfile(tmp_path / "backup.db", restored.ledger_file)
    client = Client(home=restored.home.root)
    client.record_restore(reason="The disk failed")
    metadata = {"name": NAME, "namespace": NAMESPACE}
    body = restored.home.objects.create(MODEL_DEPLOYMENT, {**saved, "metadata": metadata})
    status = build_deployment_status(saved["status"], "backup", restored.now.isoformat())
    restored.home.objects.replace_status(MODEL_DEPLOYMENT, {**body, "status": status})
    restored.run(3)
    check_past()
    assert len(restored.read_log(AuditKind.VERDICT)) == 60
    assert {one.reason for one in client.audit_exceptions().gaps} == {"LedgerRestored", "Recreated"}
    verification = client.verify_audit_log()
    assert verification.passed
    assert any("records 1 gap" in one for one in verification.warnings)


def test_the_inventory_warns_about_an_edited_approver(site):
    with closing(sqlite3.connect(site.folder / ".sluice/ledger.db")) as database, database:
        database.execute("UPDATE audit_body SET body = replace(body, ?, 'other')", (VALIDATOR,))
    assert "audit verify" in sluice(site.folder, "audit", "inventory").stderr
    assert [one["reason"] for one in ask(site.folder, "inventory")["gaps"]] == ["EntryChanged"]


@pytest.mark.slow
@pytest.mark.parametrize("are_promoted", [True, False])
def test_questions_read_each_entry_a_constant_number_of_times(tmp_path, monkeypatch, are_promoted):
    reads = []

    def count_read(entry, name):
        reads[-1] += 1
        return object.__getattribute__(entry, name)

    monkeypatch.setattr(AuditEntry, "__getattribute__", count_read)
    for entries in (312, 1248):
        reads.append(0)
        with SqliteLedger(file := tmp_path / f"{entries}.db") as ledger:
            ledger.append_audit(build_releases(entries, are_promoted=are_promoted))
        source = "--ledger", f"sqlite:///{file}"
        shown = sluice(tmp_path, "audit", "at", "2026-01-01", "UTC", *source).stdout
        assert len(re.findall(r"candidate 50% +churn/.* Owner, Validator", shown)) == entries // 12
        assert len(ask(tmp_path, "exceptions", *source)["exceptions"]) == entries // 12
    assert reads[1] < 5 * reads[0]
