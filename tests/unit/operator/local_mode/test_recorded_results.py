"""A record is explained, drawn and verified without the rules that made it."""

import base64
import json
import lzma
import shutil
from dataclasses import replace
from pathlib import Path

import pytest
from sluice.services.history.audit_links import describe_proof, verify_attempt
from sluice.services.history.explain import (
    decisions_to_dict,
    explain_decision,
    format_decision,
    select_decisions,
)
from sluice.services.history.source import ReplayedAttempt
from sluice.services.installation.target import Target
from sluice.services.rollout_page.page import write_report
from sluice.services.rollout_page.record import explain_moment, read_record, refine_record
from sluice_core.phase import Phase
from sluice_core.rules_version import CURRENT_RULES
from sluice_core.types import ActionVerb
from sluice_kube.errors import UnavailableError
from sluice_kube.resources import ROLLOUT_RUN
from sluice_ledger.audit import AuditKind
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.controller import journal
from sluice_operator.controller.figures import compute_figures
from sluice_operator.controller.journal import JournalEncoder, parse_lines
from sluice_operator.controller.journal_blocks import compress, decompress
from sluice_operator.controller.journal_chain import chain_line, compute_link
from sluice_operator.kube.folder import FolderApiServer
from sluice_operator.local_mode.home import Home
from sluice_operator.rollout.decide import decide
from sluice_operator.rollout.replay import entry_from_dict, replay_entries
from support.local.audited import AuditedLaptop
from support.local.simulated import FAILING, NAME
from support.rollout.later_rules import change_rules

PROMOTED, ROLLED_BACK = 2, 3


@pytest.fixture(scope="module")
def finished(tmp_path_factory):
    laptop = AuditedLaptop.at(tmp_path_factory.mktemp("recorded")).deploy("1").until_stable("1")
    analysis = {"gates": ["errors"], "minDuration": "15s", "maxDuration": "10m"}
    steps = [{"setWeight": 20}, {"analysis": analysis}, {"setWeight": 100}]
    laptop.deploy("2", strategy={"type": "Canary", "steps": steps})
    laptop.until_stable("2").deploy("3", FAILING).until(Phase.ROLLED_BACK).run(4)
    laptop.controller.audit.close()
    return laptop.home.root


@pytest.fixture
def home(finished, tmp_path):
    return Home(root=shutil.copytree(finished, tmp_path / "home"))


@pytest.fixture(params=["same rules", "later rules"])
def any_rules(request, monkeypatch):
    if request.param == "later rules":
        change_rules(monkeypatch)


def verify(home, attempt=PROMOTED):
    return verify_attempt(Target(home=home.root), NAME, attempt)


def explain(record):
    """Return the explanation without what only a replay can add."""
    found = decisions_to_dict(record, select_decisions(record, ""))
    return found["outcome"], [one | {"otherwise": []} for one in found["decisions"]]


def edit(home, change, **status):
    """Change the lines of the promotion's journal."""
    run = home.objects.get(ROLLOUT_RUN, "default", f"{NAME}-{PROMOTED}")
    lines = change(list(decompress(run["status"]["journal"])))
    status = {**run["status"], "journal": compress(lines)} | {
        key: find(lines, run["status"]) for key, find in status.items()
    }
    home.objects.replace_status(ROLLOUT_RUN, {**run, "status": status})


def reword(line):
    return line.replace(b'"result":{"rule":["', b'"result":{"rule":["other_')


def chain_again(lines):
    previous, chained = "", []
    for line in lines:
        chained.append(chain_line(b"{" + line.partition(b",")[2], previous))
        previous = compute_link(chained[-1])
    return chained


@pytest.mark.parametrize("attempt", [1, PROMOTED, ROLLED_BACK])
def test_later_rules_explain_and_verify_a_record_as_before(home, attempt, monkeypatch):
    before = explain(verify(home, attempt))
    change_rules(monkeypatch)
    record = verify(home, attempt)
    assert explain(record) == before
    assert (record.is_replayed, list(record.mismatched)) == (False, [])
    assert record.confirmed == len(record.replay)
    (note,) = record.notes
    assert "without a replay" in note


def test_later_rules_draw_the_figures_that_were_shown(home, monkeypatch, tmp_path):
    points = {}
    for one in verify(home).replay:
        figures = compute_figures(
            one.spec, one.before, one.seen, one.decision.status, is_complete=True
        )
        points[one.seen.now.timestamp()] = figures["points"].get("errors", {}).get("upper")
    change_rules(monkeypatch)
    record = read_record(home.rollouts, NAME, PROMOTED)
    shown = {one.at.timestamp() for one in record.decisions}
    refine_record(record)
    drawn = {at: one.upper for at, one in record.series.list_points("errors") if at not in shown}
    assert (record.notes, len(drawn) > 0) == ([], True)
    assert drawn == {at: points[at] for at in drawn}
    promotion = next(one for one in record.decisions if one.reason == "Promoting")
    assert {one["equal"] for one in explain_moment(record, promotion.at)} == {True}
    whole = verify(home)
    write_report(tmp_path / "report.html", whole, select_decisions(whole, ""))
    page = (tmp_path / "report.html").read_text()
    assert ("all match the record" in page, "other figures" in page) == (True, False)


def test_a_pass_without_figures_names_the_time_of_the_last_ones(home, monkeypatch):
    change_rules(monkeypatch)
    record = verify(home)
    passes = [select_decisions(record, str(n))[0] for n in range(1, len(record.replay) + 1)]
    gates = [(one, gate) for one in passes for gate in explain_decision(record, one)["gates"]]
    one, gate = next(pair for pair in gates if "asOf" in pair[1])
    assert gate["asOf"] < one.replayed.seen.now.isoformat()
    assert f"total at {gate['asOf'][11:19]}: " in format_decision(record, one)[1]


def test_the_results_of_all_kinds_of_decisions_are_read_as_they_were_made(monkeypatch):
    file = Path(__file__).with_name("earlier") / "passes-093ff8c80.jsonl.xz"
    lines = []
    for text in lzma.decompress(file.read_bytes()).splitlines()[::9]:
        entry = entry_from_dict(json.loads(text)["entry"])
        inputs = entry.spec, entry.before, replace(entry.seen, rules=CURRENT_RULES)
        decision = decide(*inputs)
        figures = compute_figures(*inputs, decision.status, is_complete=True)
        lines.append(JournalEncoder().line(*inputs, decision, {}, lambda _, f=figures: f).text)

    def explain_alone(line):
        replay = list(replay_entries(parse_lines([line])))
        record = ReplayedAttempt(name=NAME, attempt=2, replay=replay, sources={})
        found = explain_decision(record, select_decisions(record, "1")[0])
        return json.dumps(found | {"otherwise": []}), replace(
            replay[0].decision.status, gates={}, follow_up=None, previous_follow_up=None
        )

    monkeypatch.setattr("sluice.services.history.explain.find_counterfactuals", lambda _: ())
    before = list(map(explain_alone, lines))
    change_rules(monkeypatch)
    assert list(map(explain_alone, lines)) == before


DAMAGE = {
    "edited": (lambda lines: [*lines[:4], reword(lines[4]), *lines[5:]], 5),
    "last edited": (lambda lines: [*lines[:-1], reword(lines[-1])], 0),
    "unchained": (lambda lines: [*lines[:4], b"{" + lines[4].partition(b",")[2], *lines[5:]], 5),
    "dropped": (lambda lines: lines[:4] + lines[5:], 4),
    "repeated": (lambda lines: lines[:5] + lines[4:], 5),
    "reordered": (lambda lines: [*lines[:4], lines[5], lines[4], *lines[6:]], 4),
    "truncated": (lambda lines: lines[:-1], 0),
}
"""Changes to a journal, and the decision at which each is found. 0 is the last one."""


@pytest.mark.usefixtures("any_rules")
@pytest.mark.parametrize("damage", DAMAGE)
def test_a_changed_journal_is_detected_without_the_audit_log(home, damage):
    change, number = DAMAGE[damage]
    (home.root / "ledger.db").unlink()
    assert not list(verify(home).mismatched)
    edit(home, change)
    record = verify(home)
    broken = [one for one in record.mismatched if record.replay[one - 1].damage]
    assert broken[:1] == [number or len(record.replay)]


@pytest.mark.usefixtures("any_rules")
@pytest.mark.parametrize("damage", ["edited", "dropped", "reordered", "truncated"])
def test_the_audit_log_detects_a_journal_whose_hashes_were_computed_again(home, damage):
    edit(
        home,
        lambda lines: chain_again(DAMAGE[damage][0](lines)),
        journalEnd=lambda lines, _: compute_link(lines[-1]),
        decisions=lambda *_: [],
    )
    record = verify(home)
    assert not any(one.damage for one in record.replay)
    assert any("audit log entry" in one for one in record.mismatches.values())


def test_an_edited_decision_is_detected_under_later_rules(home, monkeypatch):
    def raise_weight(_lines, status):
        return [one | {"weight": 77} for one in status["decisions"]]

    edit(home, list, decisions=raise_weight)
    change_rules(monkeypatch)
    record = verify(home)
    assert "77" in record.difference(next(record.mismatched))


def test_a_record_that_nothing_confirms_is_reported_as_such(home, monkeypatch):
    with SqliteLedger(home.root / "ledger.db") as ledger:
        links = AuditedLaptop(home=home).read_log(AuditKind.RECORD)
        ledger.redact_audit([one.sequence for one in links], actor="jo", reason="A test")
    assert describe_proof(verify(home)) == ""
    change_rules(monkeypatch)
    record = verify(home)
    assert not list(record.mismatched)
    assert "no audit log confirms" in describe_proof(record)


def test_a_block_that_ends_in_the_middle_of_a_line_is_reported():
    block = compress([b'{"seen":"%d"}' % number for number in range(500)])
    torn = "=" + base64.b64encode(base64.b64decode(block[1:])[:-200]).decode()
    with pytest.raises(journal.JournalError, match=r"block 2 .*truncated"):
        list(decompress(f"{block}.{torn}"))


@pytest.fixture
def long(tmp_path, monkeypatch):
    """A rollout in progress, whose journal fills a page with every write."""
    monkeypatch.setattr(journal, "FULL_CHARACTERS", 1_000)
    laptop = AuditedLaptop.at(tmp_path).deploy("1").until_stable("1")
    steps = [{"setWeight": 20}, {"pause": {"duration": "1h"}}]
    return laptop.deploy("2", strategy={"type": "Canary", "steps": steps}).run(3)


def list_pages(laptop):
    return sorted(one["spec"].get("page", 0) for one in laptop.home.rollouts.runs(NAME))[2:]


def fill_pages(laptop, last):
    for _ in range(200):
        if last in list_pages(laptop):
            return
        laptop.run(2)
    raise AssertionError(list_pages(laptop))


@pytest.mark.parametrize("is_written", [False, True])
def test_the_chain_survives_a_crash_between_a_page_and_its_record(long, monkeypatch, is_written):
    write, crashes = FolderApiServer.replace_status, []

    def crash(self, kind, body):
        if kind == ROLLOUT_RUN and body["status"].get("pages") and not crashes:
            crashes.append(is_written and write(self, kind, body))
            raise UnavailableError("killed")
        return write(self, kind, body)

    monkeypatch.setattr(FolderApiServer, "replace_status", crash)
    while not crashes:
        long.run(0.5)
    long.restart()
    assert not list(verify(long.home).mismatched)
    fill_pages(long, 2)
    record = verify(long.home)
    assert (list(record.mismatched), record.confirmed > 0) == ([], True)


def test_expired_pages_are_no_damage_but_a_deleted_one_is(long, monkeypatch):
    monkeypatch.setattr("sluice_operator.controller.recorder.MOST_PAGES", 2)
    fill_pages(long, 4)
    record = verify(long.home)
    assert list(map(record.difference, record.mismatched)) == []
    assert (list_pages(long), record.confirmed > 0) == ([3, 4], True)
    assert "the record starts at" in record.notes[0]
    long.home.objects.delete(ROLLOUT_RUN, "default", f"{NAME}-2-page-4")
    record = verify(long.home)
    assert "removed" in record.difference(next(record.mismatched))


def test_a_journal_without_its_first_lines_is_detected(long):
    fill_pages(long, 1)
    long.home.objects.delete(ROLLOUT_RUN, "default", f"{NAME}-2-page-1")
    edit(long.home, list, pages=lambda *_: [])
    assert "before it" in verify(long.home).difference(1)


def test_the_audit_log_confirms_a_paused_rollout_and_has_no_reason(long):
    long.home.ask(NAME, ActionVerb.PAUSE, long.status.candidate.name, "Jo Miller complained")
    long.run(3)
    record = verify(long.home)
    assert record.replay[record.confirmed - 1].decision.status.pause
    assert {tuple(one.data) for one in long.read_log(AuditKind.RECORD)} == {("attempt", "link")}


def test_the_links_of_a_deleted_deployment_do_not_apply_to_its_namesake(tmp_path):
    laptop = AuditedLaptop.at(tmp_path).deploy("1").until_stable("1").run(4)
    laptop.home.delete(NAME)
    laptop.run(10).deploy("2").until_stable("2").run(4)
    record = verify(laptop.home, 1)
    assert (list(record.mismatched), record.confirmed) == ([], len(record.replay))
