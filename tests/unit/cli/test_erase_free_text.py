"""`sluice erase` masks an ID in reasons and notes, or names the places that keep it."""

import json
import shutil
from datetime import timedelta

import pytest
from sluice import Client
from sluice_components.register.cause import tag_version
from sluice_components.registry import connect
from sluice_core.phase import Phase
from sluice_core.types import ActionVerb
from sluice_kube.resources import GOVERNANCE_POLICY, ROLLOUT_RUN, TRAINING_RUN
from sluice_ledger.audit import AuditKind
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.controller.audit.sender import AuditSender
from sluice_operator.controller.journal_blocks import compress
from sluice_operator.local_mode.home import Home
from support.cli.command_line import sluice
from support.ledger.audit import build_event, list_ids
from support.local.audited import AuditedLaptop
from support.local.audited_site import approve
from support.local.simulated import NAME
from support.monitor.objects import write_incident
from support.rollout.clearance import GOVERNANCE, OWNER, VALIDATOR, digest_of, policy_body

SUBJECT, OTHER = "zoë.k9x2@example.com", "customer-1842"
TRACE = b"k9x2"
"""The part of the subject that is the same in every encoding."""
REASON = f'Complaint 7 by "{SUBJECT}" and {OTHER}.'
STORES = ("audit log", "objects", "registry tags", "local files")


@pytest.fixture(scope="module")
def made(tmp_path_factory):
    """A state directory with the reason in each kind of decision, action and note."""
    folder = tmp_path_factory.mktemp("reasons")
    laptop = AuditedLaptop.at(folder / ".sluice").deploy("1").until_stable("1")
    home = laptop.home
    home.objects.create(GOVERNANCE_POLICY, policy_body())
    approve(laptop.deploy("2").run(2), "2", reason=REASON)
    act(laptop, ActionVerb.PROMOTE_FULL).until_stable("2").deploy("3").run(2)
    expires = (laptop.now + timedelta(hours=1)).isoformat()
    laptop.decide("3", "on-call@example.com", None, "Override", reason=REASON, expires=expires)
    act(laptop, ActionVerb.ABORT).until(Phase.ROLLED_BACK).deploy("4").run(2)
    laptop.decide("4", VALIDATOR, "Validator", "Reject", reason=REASON)
    laptop.run(3).controller.audit.close()
    write_incident(home.objects, summary=REASON, timeline=[{"reason": "Note", "message": REASON}])
    assert sluice(folder, "incidents", "note", "churn-1", "-m", REASON).returncode == 0
    create(home, TRAINING_RUN, "churn-1", deployment=NAME, reason=REASON)
    (home.root / "logs/controller.log").write_bytes(b"\xff\n" + f"Abort: {REASON}\n".encode())
    (home.root / "logs/envoy.log").write_text("7 listeners\n")
    (home.root / "objects/incidents/default/damaged.json").write_text(json.dumps(REASON))
    return folder


@pytest.fixture
def folder(made, tmp_path, monkeypatch):
    monkeypatch.chdir(shutil.copytree(made, tmp_path / "site"))
    return tmp_path / "site"


def act(laptop, verb):
    candidate = laptop.until(Phase.PROGRESSING).run(2).status.candidate
    laptop.home.ask(NAME, verb, candidate.name, REASON)
    return laptop


def create(home, kind, name, **spec):
    metadata = {"namespace": "default", "name": name}
    return home.objects.create(kind, {"metadata": metadata, "spec": spec})


def erase(subject, **options):
    receipt = Client().erase(subject, **options)
    assert TRACE not in json.dumps(receipt.to_dict()).encode()
    return {one.name: one for one in receipt.stores if one.name in STORES}, receipt.status


def read_traces(folder):
    files = (one for one in folder.parent.rglob("*") if one.is_file())
    return {one.relative_to(folder): one.read_bytes() for one in files if TRACE in one.read_bytes()}


def test_the_receipt_names_every_file_that_keeps_the_id(folder):
    before, (planned, _) = read_traces(folder), erase(SUBJECT, dry_run=True)
    assert read_traces(folder).keys() == before.keys()
    assert erase(SUBJECT) == (planned, "Partial")

    gaps, left = [gap for one in planned.values() for gap in one.gaps], read_traces(folder)
    for file in left:
        name = f"ModelDeployment default/{NAME} " if "modeldeployments" in file.parts else str(file)
        assert any(name in gap for gap in gaps), file
    assert {one.parts[:3][-1] for one in before.keys() - left.keys()} >= {
        *("ledger.db", "controller.log", "rolloutactions"),
        *("modelapprovals", "incidents", "trainingruns"),
    }
    log = (folder / ".sluice/logs/controller.log").read_bytes()
    assert log == b"\xff\nAbort: %b\n" % REASON.replace(SUBJECT, "*" * 21).encode()


def test_the_audit_and_replay_give_the_same_answers_after_two_erasures(folder):
    def ask():
        questions = ("exceptions",), ("at", "2026-01-01", "UTC"), ("model", digest_of("4"))
        shown = (sluice(folder, "audit", *one, "-o", "json").stdout for one in questions)
        return json.dumps(list(map(json.loads, shown)), ensure_ascii=False)

    expected = ask()
    for subject in (SUBJECT, OTHER):
        assert subject in expected
        erase(subject)
        assert ask() == (expected := expected.replace(subject, "*" * len(subject)))
    assert Client().verify_audit_log().passed
    home = Home(root=folder / ".sluice")
    assert {one.equal for attempt in (2, 3) for one in home.replay(NAME, attempt)} == {True}


def test_approvals_and_a_deleted_rejection_still_count_after_an_erasure(folder):
    erase(SUBJECT)
    for file in folder.glob(".sluice/objects/modelapprovals/*/*.json"):
        if "Reject" in file.read_text():
            file.unlink()
    laptop = AuditedLaptop.at(folder / ".sluice")
    laptop.pass_time(timedelta(minutes=30))
    clearance = laptop.run(3).home.rollouts.find(NAME)["status"]["governance"]
    assert clearance["stable"]["state"] == "Approved"
    assert f"{VALIDATOR} rejected" in json.dumps(clearance)


def test_a_restart_does_not_copy_the_id_to_the_log_again(folder):
    erase(SUBJECT)
    laptop = AuditedLaptop.at(folder / ".sluice")
    laptop.pass_time(timedelta(minutes=30))
    assert [one.kind for one in laptop.run(3).read_log() if SUBJECT in str(one)] == []


def test_the_operator_does_not_take_a_masked_copy_for_the_last_clearance(tmp_path):
    old = build_event(0, kind=AuditKind.CLEARANCE, data={"message": REASON})
    new = build_event(1, kind=AuditKind.CLEARANCE)
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        AuditSender("default", ledger.in_namespace).send([old, new])
        assert ledger.redact_audit([0], actor="", reason="Erasure", subjects=[SUBJECT]) == 1
        before = list_ids(ledger)
        AuditSender("default", ledger.in_namespace).send([new])
        assert list_ids(ledger) == before


def test_redacting_a_masked_entry_redacts_its_copy(folder):
    erase(SUBJECT)
    (override,) = (one for one in Client().audit_exceptions().exceptions if one.kind == "Override")
    assert Client().redact_audit_log([override.entry], reason="Still personal") == 1
    assert all(one.is_redacted for one in Client().audit_entries(kinds=[AuditKind.OVERRIDE]))


def test_a_short_id_changes_no_reason_and_is_named_only_where_it_was_typed(folder):
    planned, _ = erase(SUBJECT, dry_run=True)
    stores, status = erase("7")
    assert (status, erase(SUBJECT, dry_run=True)[0]) == ("Partial", planned)
    for name, store in stores.items():
        assert len(store.gaps) == len(planned[name].gaps) + sum(planned[name].counts.values())
    assert erase("3")[1] == "NotFound"


def test_specs_permanent_entries_and_compressed_journals_are_named(folder):
    laptop = AuditedLaptop.at(folder / ".sluice")
    laptop.deploy("4", governance=GOVERNANCE | {"purpose": REASON}).run(2)
    for words in (("redact", "1"), ("record-restore",)):
        assert sluice(folder, "audit", *words, "--reason", REASON).returncode == 0
    page = create(laptop.home, ROLLOUT_RUN, "churn-9-page-1")
    journal = compress([json.dumps({"reason": REASON}).encode()])
    laptop.home.objects.replace_status(ROLLOUT_RUN, {**page, "status": {"journal": journal}})
    stores, _ = erase(SUBJECT)
    left = [one for one in laptop.read_log() if SUBJECT in str(one)]
    assert {one.kind for one in left} == {"deployment", "redaction", "restore"}
    assert [int(one.split()[1]) for one in stores["audit log"].gaps] == [e.sequence for e in left]
    assert "churn-9-page-1" in str(stores["objects"].gaps)


@pytest.mark.slow
def test_the_reason_of_a_retraining_is_named_in_the_registry(folder):
    client = connect(uri := f"sqlite:///{folder}/build/sluice/mlflow.db")
    run = client.create_run(client.create_experiment(NAME)).info.run_id
    client.create_registered_model(NAME)
    client.create_model_version(NAME, str(folder), run)
    tag_version(uri, NAME, "1", {"reason": REASON, "by": OWNER})
    of_version, of_run = erase(SUBJECT)[0]["registry tags"].gaps
    assert (f"models:/{NAME}/1" in of_version, run in of_run) == (True, True)
