"""The history and audit screens, for a governed release in a simulated local installation."""

import io
import json
import re
import shlex
import sqlite3
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime
from zipfile import ZipFile

import httpx
import pytest
from sluice.errors import NotFoundError
from sluice.services.audit_trail import questions
from sluice.services.audit_trail.browsing import archive_dossier, read_entry_page
from sluice.services.audit_trail.trail import AuditSource
from sluice.services.installation.local.apply import apply_all
from sluice.services.installation.target import Target
from sluice_console.app import create_app
from sluice_console.links import Links
from sluice_console.login import SecretLogin
from sluice_console.screens import audit
from sluice_console.server import serve_app
from sluice_core.api.load import Documents
from sluice_core.phase import Phase
from sluice_core.types import ActionVerb
from sluice_kube.resources import GOVERNANCE_POLICY, MODEL_DEPLOYMENT
from sluice_ledger.audit import AuditEvent, AuditKind
from sluice_ledger.sqlite.store import SqliteLedger
from support.cli.command_line import sluice
from support.console.client import Html, open_console
from support.ledger.rows import answered
from support.local.audited import AuditedLaptop, digest_of, pinned
from support.local.audited_site import build_site, continue_at, copy_site
from support.local.simulated import NAME, uri
from support.rollout.clearance import OWNER, VALIDATOR, policy_body

PAGE = f"/deployments/default/{NAME}/history"


@pytest.fixture(scope="module")
def made(tmp_path_factory):
    return build_site(tmp_path_factory.mktemp("site"))


@pytest.fixture
def site(made, tmp_path):
    return copy_site(made, tmp_path)


@pytest.fixture
def console(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with open_console(Target()) as client:
        yield client


def run_command(site, text: str):
    done = sluice(site.folder, *shlex.split(text.removesuffix("Copy"))[1:], "-o", "json")
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


@pytest.mark.slow
def test_the_history_has_the_attempts_models_metrics_and_people(site, console):
    response = console.get(PAGE)
    page = Html(response)
    assert page["summary"].startswith("The stable model is churn/2")
    for one in run_command(site, f"sluice rollout get {NAME}")["history"]:
        row = page[f"attempt-{one['attempt']}"].lower()
        assert all(str(one[key]).lower() in row for key in ("outcome", "cause", "peakWeight"))
        assert f'href="/deployments/default/{NAME}?attempt={one["attempt"]}"' in response.text
    assert re.search(r"churn/2 .* Since .* churn/1 was stable for \d+ seconds", page["served"])
    metrics = site.package.metrics["metrics"]
    assert f"churn/2 {metrics['roc_auc']:.3g} churn/1 no data" in page["quality"]
    assert (
        f"churn/2 {metrics['accuracy']:.3g}" in console.read(f"{PAGE}?metric=accuracy")["quality"]
    )
    assert page["activities"].count("PromoteFull churn/2 Month end") == 1
    assert f"{VALIDATOR} Approve as Validator churn/2 Checked <b>by group</b>" in page["activities"]


@pytest.mark.slow
@pytest.mark.usefixtures("site", "console")
def test_the_history_links_to_mlflow_and_kubeflow():
    login = SecretLogin(Target())
    links = Links(mlflow="https://mlflow.example", kubeflow="https://pipelines.example")
    with serve_app(create_app(login, links), login.secret, 0) as address:
        page = address.replace("/?", f"{PAGE}?")
        text = httpx.get(page, follow_redirects=True, timeout=60, trust_env=False).text
    assert set(re.findall(r'href="https://([^"]+)"', text)) == {
        "mlflow.example",
        "mlflow.example/#/models/churn/versions/1",
        "mlflow.example/#/models/churn/versions/2",
        "mlflow.example/#/runs/run-2",
        "pipelines.example",
    }


def test_the_history_keeps_the_recent_past_without_the_ledger_and_the_registry(site, console):
    (site.folder / ".sluice/ledger.db").write_text("not a database, so it is unavailable")
    page = console.read(PAGE)
    assert all(one in page for one in ("no-log", "no-registry", "attempt-1", "attempt-2"))
    assert all(one in page["activities"] for one in ("Month end", VALIDATOR))
    assert "was not exported" in Html(console.submit(page, "dossier"))["notice"]
    assert "cannot be read" in Html(console.get("/audit"))["problem"]


@pytest.mark.slow
def test_expired_attempts_come_from_the_log_but_not_those_of_a_deleted_deployment(
    console, tmp_path
):
    laptop = AuditedLaptop.at(tmp_path / ".sluice")
    laptop.deploy("1")
    assert "no-history" in console.read(PAGE)
    for version in "1234":
        laptop.deploy(version, strategy={"type": "Immediate"}, revisionHistoryLimit=2)
        laptop.until_stable(version)
    response = console.get(PAGE)
    assert all(f"attempt-{number}" in Html(response) for number in "1234")
    assert re.findall(r"\?attempt=(\d)", response.text) == ["4", "3"]
    assert "last 3 of 4" in console.read(f"{PAGE}?rows=3")["attempts"]

    laptop.run(1).home.delete(NAME)
    laptop.run(5).deploy("5").until_stable("5").run(1)
    page = console.read(PAGE)
    assert ("churn/5" in page["attempt-1"], "attempt-2" in page) == (True, False)
    assert "churn/4 was stable for" in page["served"]


@pytest.mark.slow
def test_an_undone_promotion_is_one_attempt_but_its_model_did_serve(console, tmp_path):
    laptop = AuditedLaptop.at(tmp_path / ".sluice").deploy("1").until_stable("1")
    laptop.deploy("2", rollback={"bake": "10m"}).until(Phase.PROGRESSING)
    assert "not yet" in console.read(PAGE)["attempt-2"]
    laptop.until(Phase.BAKING).run(1).home.ask(NAME, ActionVerb.UNDO, laptop.status.stable.name, "")
    assert "Not processed yet" in console.read(PAGE)["activities"]
    laptop.until(Phase.ROLLED_BACK).run(1)
    page = console.read(PAGE)
    assert "Undone" in page["attempt-2"]
    assert re.findall(r"churn/\d", page["served"]) == ["churn/1", "churn/2", "churn/1"]


def test_a_redacted_entry_is_a_gap_and_its_text_is_not_shown(site, console):
    laptop = continue_at(site)
    with SqliteLedger(laptop.ledger_file) as ledger:
        (action,) = laptop.read_log(AuditKind.ACTION)
        ledger.redact_audit([action.sequence], actor=OWNER, reason="It names a customer")
    for path in (PAGE, "/audit?question=exceptions", "/audit?question=log"):
        page = console.read(path)
        assert "was redacted" in page["gaps"]
        assert "Month end" not in page["content"]


def test_the_downloaded_dossier_verifies_offline(site, console):
    page = console.read(PAGE)
    assert console.submit(page, "dossier", csrf="").status_code == 403
    ZipFile(io.BytesIO(console.submit(page, "dossier").content)).extractall(site.folder / "out")
    folder = site.folder / "out" / f"{NAME}-dossier"
    command = json.loads((folder / "dossier.json").read_text())["record"]["command"]
    assert sluice(folder, *shlex.split(command)[1:]).returncode == 0
    exported = run_command(site, "sluice" + page["export"].rpartition(" sluice")[2])
    assert exported["files"] == sorted(one.name for one in folder.iterdir())


@pytest.mark.parametrize(
    ("query", "conclusion", "facts"),
    [
        ("", "1 deployment in the inventory", (OWNER, "Medium", "churn/2 stable 100%", VALIDATOR)),
        ("question=at&time=2026-01-01", "1 deployment had", ("stable 80%", "candidate 20%")),
        ("question=request&id=r1", "churn/2 responded", ("run-2", "Checked <b>by group</b>")),
        ("question=model&model=churn/2", "This model is in", (f"{OWNER} (trainer)", "TwoPeople")),
        ("question=exceptions&since=2026-01-01", "The log has 2 exceptions", ("Month end",)),
        ("question=log&kind=approval&deployment=churn", "2 entries", ("<b>by group</b>",)),
    ],
)
def test_each_question_is_answered_and_shows_its_command(site, console, query, conclusion, facts):
    page = console.read(f"/audit?{query}")
    assert page["conclusion"].startswith(conclusion)
    assert [one for one in facts if one not in page["answer"]] == []
    assert not re.search("complian|complies|conforms", page["content"], re.IGNORECASE)
    assert run_command(site, page["command"])


def test_the_pages_of_the_log_have_each_entry_once(site, console, monkeypatch):
    monkeypatch.setattr(audit, "PAGE_ROWS", 8)
    numbers, address = [], ["/audit?question=log&deployment=churn"]
    while address:
        text = console.get(address[0].replace("&amp;", "&")).text
        numbers += map(int, re.findall(r'data-label="Entry"[^>]*>(\d+)', text))
        address = re.findall(r'id="next" href="([^"]+)"', text)
    entries = run_command(site, "sluice audit log --deployment churn --limit 0")
    assert len(numbers) > 8
    assert numbers == [one["sequence"] for one in reversed(entries)]


@pytest.mark.usefixtures("site")
def test_a_gap_is_marked_and_bad_input_stays_in_the_form(console):
    assert "no entries from before" in console.read("/audit?question=at&time=2025-06-01")["gaps"]
    for query, status, words in (
        ("at&time=<soon>", 400, "is not a time"),
        ("request&id=<soon>", 404, "no prediction"),
        ("model&model=<soon>", 404, "no model"),
        ("exceptions&deployment=<soon>", 404, "no deployment"),
    ):
        response = console.get(f"/audit?question={query}")
        assert (response.status_code, words in Html(response)["problem"]) == (status, True)
        assert 'value="&lt;soon&gt;"' in response.text
    for path in ("/audit?question=other", "/audit?namespace=other", PAGE.replace(NAME, "other")):
        console.read(path, 404)


def test_the_log_is_verified_only_on_request(site, console):
    assert "verification" not in console.read("/audit?question=verify")
    response = console.get("/audit?question=verify&run=1")
    assert 'data-refresh="0"' in response.text
    assert 'class="notice unknown headline" id="verification"' in response.text
    page = Html(response)
    assert f"in {run_command(site, page['command'])['entries']} entries" in page["verification"]
    with closing(sqlite3.connect(site.folder / ".sluice/ledger.db", isolation_level=None)) as raw:
        triggers = raw.execute("SELECT name FROM sqlite_master WHERE type = 'trigger'").fetchall()
        for (trigger,) in triggers:
            raw.execute(f"DROP TRIGGER {trigger}")
        raw.execute("UPDATE audit_body SET body = replace(body, 'Month end', 'Routine')")
    assert "did not pass" in console.read("/audit?question=verify&run=1")["verification"]


def test_a_confined_source_has_nothing_of_other_namespaces(site):
    digest = f"sha256:{'f' * 64}"
    event = AuditEvent(
        id="foreign",
        time=datetime.now(UTC),
        kind=AuditKind.TRAINING,
        actor="foreign@example.com",
        namespace="other",
        digest=digest,
        data={"data": {}},
    )
    home = site.folder / ".sluice"
    with SqliteLedger(home / "ledger.db") as ledger:
        ledger.append_audit([event])
    source = AuditSource(target=Target(home=home), workspace=site.folder / "build/sluice")
    assert questions.trace_model(source, digest).training.trainers == (event.actor,)

    confined = replace(source, namespace="default")
    with pytest.raises(NotFoundError):
        questions.trace_model(confined, digest)
    entries = read_entry_page(confined, questions.EntryFilter()).entries
    assert {one.namespace for one in entries} == {"default"}
    with ZipFile(io.BytesIO(archive_dossier(confined, NAME))) as archive:
        assert not any(b"foreign" in archive.read(one) for one in archive.namelist())


def test_the_log_of_a_model_without_a_digest_has_its_rollout(site, console):
    laptop = continue_at(site)
    laptop.home.objects.delete(GOVERNANCE_POLICY, "", policy_body()["metadata"]["name"])
    registered = AuditEvent(
        id="registered",
        time=laptop.now,
        kind=AuditKind.REGISTRATION,
        namespace="default",
        digest=digest_of("3"),
        data={"uri": uri("3")},
    )
    with SqliteLedger(laptop.ledger_file) as ledger:
        ledger.append_audit([registered])
    candidate = laptop.wants("3").run(1).until(Phase.PROGRESSING).status.candidate
    laptop.home.ask(NAME, ActionVerb.ABORT, candidate.name, "Too slow")
    laptop.until(Phase.ROLLED_BACK).run(2)
    source, wanted = AuditSource(target=Target()), questions.EntryFilter(model="churn/3")
    entries = questions.read_entries(source, wanted)
    kinds = {"registration", "deployment", "traffic", "action", "verdict"}
    assert {one.kind for one in entries} == kinds
    first = read_entry_page(source, replace(wanted, limit=3))
    rest = read_entry_page(source, replace(wanted, limit=50), first.older)
    assert ([*first.entries, *rest.entries], rest.older) == (entries[::-1], None)
    assert "Month end" not in console.read("/audit?question=log&model=churn/3")["answer"]


@pytest.mark.usefixtures("console")
def test_a_later_shadow_does_not_change_since_when_stable_serves(tmp_path):
    laptop = AuditedLaptop.at(tmp_path / ".sluice").deploy("2").until_stable("2").run(2)
    source = AuditSource(target=Target())
    (before,) = questions.trace_model(source, "churn/2").deployments
    steps = [{"mirror": {"percent": 100}}, {"pause": {}}, {"setWeight": 100}]
    laptop.deploy("3", strategy={"type": "Canary", "steps": steps}).run(6)
    (after,) = questions.trace_model(source, "churn/2").deployments
    assert (laptop.status.mirror, after.since) == (100, before.since)


def test_a_rejection_names_its_model_after_another_one_is_applied(site, console):
    laptop = continue_at(site).deploy("3").run(2)
    laptop.decide("3", VALIDATOR, "Validator", "Reject")
    laptop.run(2).deploy("4").run(2)
    assert "Reject as Validator churn/3" in console.read(PAGE)["activities"]
    assert "Reject churn/3 " in console.read("/audit?question=log&kind=approval")["answer"]


def test_a_request_names_who_applied_and_released_its_model(console, tmp_path, monkeypatch):
    laptop = AuditedLaptop.at(tmp_path / ".sluice").deploy("1").until_stable("1")
    laptop.world.behaviours[uri("2")] = laptop.world.behaviours[uri("1")]
    monkeypatch.setenv("SLUICE_ACTOR", "ann")
    list(apply_all(laptop.home, Documents(deployments=(pinned("2"),))))
    name = laptop.run(1).until(Phase.PROGRESSING).status.candidate.name
    monkeypatch.setenv("SLUICE_ACTOR", "bob")
    laptop.home.ask(NAME, ActionVerb.PROMOTE_FULL, name, "Month end")
    laptop.until_stable("2").run(2)
    with SqliteLedger(laptop.ledger_file) as ledger:
        ledger.append_predictions([answered("r2", name, at=laptop.now.timestamp())])
    answer = console.read("/audit?question=request&id=r2")["answer"]
    assert "eleased by ann (apply), bob (PromoteFull)" in answer
    body = laptop.home.rollouts.find(NAME)  # as retraining changes the model
    body["spec"]["model"] = pinned("3").to_dict()["spec"]["model"]
    laptop.home.objects.replace(MODEL_DEPLOYMENT, body)
    (later,) = questions.trace_model(AuditSource(target=Target()), digest_of("2")).deployments
    assert later.models[0].released_by == ("ann (apply)", "bob (PromoteFull)")
    assert "appliedBy" not in laptop.run(2).read_log(AuditKind.DEPLOYMENT)[-1].data
