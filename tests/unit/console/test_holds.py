"""The terminal, Python and the console show the same holds, and release only those they showed."""

import sys
from pathlib import Path

import pytest
import sluice
from sluice.services.installation.target import Target
from sluice.services.overview.attention import Inspection
from sluice.services.rollouts.actions import request_action
from sluice.services.rollouts.snapshot import Snapshot
from sluice.services.rollouts.summary import summarize_rollout
from sluice_cli.main import app
from sluice_core.phase import Phase
from sluice_core.types import ActionVerb
from sluice_operator.local_mode.lock import hold_lock
from support.cli.terminal import Screen
from support.console.client import Html, open_console
from support.console.rollouts import ADDRESS, ERRORS, find_links, reconcile_in_background, start
from support.console.situations import wait_for_approval
from support.local.paired import DETECTION, STEPS, build_pairs, start_shadow, use_pairs
from support.local.simulated import HEALTHY, NAME, SimulatedLaptop, revision_name
from support.rollout.screens import read_status
from typer.testing import CliRunner

pytestmark = pytest.mark.slow
APPROVAL = [{"setWeight": 10}, {"approval": {}}, {"setWeight": 50}, {"pause": {}}]


@pytest.fixture
def console(tmp_path):
    with open_console(Target(home=tmp_path)) as client:
        yield client


@pytest.fixture
def waiting(tmp_path):
    laptop = SimulatedLaptop.at(tmp_path).wants("1").until(Phase.HEALTHY)
    return start(laptop, "2", HEALTHY, APPROVAL, [ERRORS]).until(Phase.PROGRESSING).run(2)


@pytest.fixture
def before_finding(tmp_path):
    """A shadow that waits for approval, a few seconds before its gate finds a trade-off."""
    pairs = build_pairs(threshold=0.3)
    pairs.times[:] += 3
    laptop = use_pairs(SimulatedLaptop.at(tmp_path), pairs).wants("1").until(Phase.HEALTHY)
    start(laptop, "2", HEALTHY, [STEPS[0], {"approval": {}}, *STEPS[1:]], [DETECTION])
    assert list_kinds(laptop.until(Phase.SHADOWING).run(1.5)) == ["Approval"]
    return laptop


def list_kinds(laptop):
    return [one.kind for one in laptop.status.holds if one.blocking]


def run(laptop, command, *options):
    words = ["rollout", command, NAME, *options, "--home", str(laptop.home.root)]
    return " ".join(CliRunner().invoke(app, words, catch_exceptions=False).output.split())


def confirm(console, key):
    (link,) = find_links(console.get(ADDRESS).text, f"/actions/{key}?")
    return console.read(link)


def test_every_front_end_shows_holds_that_coexist(before_finding, console):
    laptop = before_finding.run(12)
    console.submit(confirm(console, "pause"), "confirm", reason="audit")
    assert list_kinds(laptop.run(1)) == ["ManualPause", "Finding", "Approval"]
    with hold_lock(laptop.home):
        page, terminal = console.read(ADDRESS), run(laptop, "get")
        status = sluice.Client(home=laptop.home.root).rollout(NAME).status()
    for hold in status.holds[:3]:
        assert hold.message in page["status"]
        assert hold.message in terminal
    assert "Resume" not in page.main_actions
    assert "abort the rollout. Otherwise, accept it" in terminal.partition("Next:")[2]
    console.submit(confirm(console, "accept"), "confirm", reason="intended")
    assert list_kinds(laptop.run(1)) == ["ManualPause", "Approval"]
    with hold_lock(laptop.home):
        assert console.read(ADDRESS).main_actions == ["Resume"]
        assert "sluice rollout resume" in run(laptop, "get").partition("Next:")[2]


def test_a_confirmation_does_not_release_a_later_finding(before_finding, console):
    page = confirm(console, "promote")
    assert "waits for approval" in page["released"]
    before_finding.run(12)
    assert "Gate quality" in Html(console.submit(page, "confirm", reason="ok"))["stale-action"]
    assert not before_finding.home.rollouts.actions(NAME)


def test_an_approval_in_the_terminal_accepts_no_finding(before_finding):
    with reconcile_in_background(before_finding.run(12)):
        target, shown = Target(home=before_finding.home.root), []
        approval = request_action(target, NAME, "Promote", "", confirm=shown.extend)
        assert "still held: Gate quality" in approval.summary
        assert not shown
        assert not (before_finding.status.accepted)
        acceptance = request_action(target, NAME, "Accept", "", confirm=shown.extend)
        assert "accepted the findings of quality" in acceptance.summary


@pytest.mark.parametrize(
    ("job_control", "answer", "is_accepted"),
    [("-m", "n", False), ("-m", "y", True), ("+m", "", False)],
)
def test_only_a_typed_command_asks_before_it_accepts_a_finding(
    before_finding, job_control, answer, is_accepted
):
    laptop, program = before_finding.run(12), Path(sys.executable).with_name("sluice")
    line = f"{program} rollout skip {NAME} --home {laptop.home.root}; echo exit=$?"
    with Screen(["bash", job_control, "-c", line]) as screen:
        if answer:
            screen.until_it_shows("anyway?", within=30)
            assert "Gate quality found a trade-off" in screen.text
            screen.type(f"{answer}\n")
        screen.until_it_shows("exit=")
    assert ("exit=0" in screen.text) == (answer != "n")
    assert "Traceback" not in screen.text
    assert bool(laptop.run(1).status.accepted) == is_accepted


def test_a_script_accepts_only_the_findings_that_it_names(before_finding):
    with reconcile_in_background(laptop := before_finding.run(12)):
        for words in (["accept"], ["skip"], ["promote"], ["promote", "--full"]):
            assert "add `--findings quality/FlagsMoved`" in run(laptop, *words)
        assert not laptop.home.rollouts.actions(NAME)
        assert "ignored" in run(laptop, "promote", "--full", "--findings", "none")
        assert "Gate quality" in run(laptop, "accept", "--findings", "ranking,quality/Harm")
        assert "still held" in run(laptop, "skip", "--findings", "none")
        assert not laptop.status.accepted
        run(laptop, "accept", "--findings", "ranking, quality/FlagsMoved")
    assert laptop.status.accepted == ("quality/FlagsMoved",)


def test_promote_needs_a_confirmation_to_end_a_paused_analysis(before_finding):
    target, shown = Target(home=before_finding.home.root), []
    for verb in ("Promote", "Pause", "Promote"):
        assert not shown
        request_action(target, NAME, verb, "", confirm=shown.extend)
        before_finding.run(0.5)
    assert any("waits for a verdict from" in one for one in shown)


def test_python_releases_only_the_given_holds(before_finding):
    rollout = sluice.Client(home=before_finding.home.root).rollout(NAME)
    earlier = rollout.status().holds
    with reconcile_in_background(before_finding.run(12)):
        with pytest.raises(sluice.RolloutError, match="Gate quality"):
            rollout.promote(full=True, holds=earlier)
        for act in (rollout.accept, rollout.skip, rollout.promote):
            with pytest.raises(sluice.RolloutError, match=r"findings=\['quality/FlagsMoved'\]"):
                act()
        with pytest.raises(sluice.InvalidInputError, match="only one"):
            rollout.accept(holds=earlier, findings="quality")
        with pytest.raises(sluice.InvalidInputError, match="holds"):
            rollout.accept(holds="Finding")
        rollout.accept(holds=rollout.status().holds)
    assert before_finding.status.accepted == ("quality/FlagsMoved",)


def test_a_suspended_rollout_offers_no_action_that_advances(waiting, console):
    start(waiting, "2", HEALTHY, APPROVAL, [ERRORS], suspend=True).run(1)
    with hold_lock(waiting.home):
        page = console.read(ADDRESS)
    assert page["actions"] == "Pause Abort"
    assert "Remove spec.suspend" in page["advice"]


def test_edited_steps_are_confirmed_with_resume(waiting, console):
    start(waiting, "2", HEALTHY, [APPROVAL[0], *APPROVAL[2:]], [ERRORS]).run(1)
    with hold_lock(waiting.home):
        assert "because its steps were edited" in run(waiting, "get")
        assert console.read(ADDRESS).main_actions == ["Resume"]
    console.submit(confirm(console, "resume"), "confirm")
    assert waiting.run(2).status.weight == 50


def test_undo_is_offered_while_suspended_and_after_many_failed_attempts(waiting, console):
    waiting.ask(ActionVerb.PROMOTE_FULL, "2")
    waiting.until(Phase.HEALTHY)
    for version in map(str, range(3, 14)):
        waiting.wants(version).until(Phase.PREPARING).ask(ActionVerb.ABORT, version)
        waiting.until(Phase.ROLLED_BACK)
    start(waiting, "2", HEALTHY, APPROVAL, [ERRORS], suspend=True).run(1)
    page = confirm(console, "undo")
    assert "back to churn/1" in page["effect"]
    console.submit(page, "confirm")
    assert waiting.run(6).status.stable.name == revision_name("1")


def test_gates_without_a_finding_share_one_line(tmp_path, console):
    laptop = start_shadow(tmp_path, build_pairs(threshold=0.3))
    with hold_lock(laptop.home):
        page, terminal = console.read(ADDRESS), run(laptop, "get")
    assert "quality Trade-off" in terminal
    assert "ranking" in terminal.partition("Nothing found: ")[2]
    assert page["gate-ranking"] in page["quiet-gates"]
    assert page["gate-quality"] not in page["quiet-gates"]


def test_the_statuses_of_earlier_and_later_operators_have_advice(waiting):
    def summarize(holds):
        body = waiting.home.rollouts.find(NAME)
        body = body | {"status": body["status"] | {"holds": holds}}
        return summarize_rollout(Snapshot(body=body))

    assert summarize([]).action.words == ("rollout", "promote", NAME)
    hold = {"key": "a", "kind": "Budget", "blocking": True, "message": "Spent", "remedy": "Pay"}
    summary = summarize([hold | {"currency": "EUR"}])
    assert (summary.outcome, summary.action.text) == (["churn/2 is held.", "Spent."], "pay")


def test_the_headline_of_a_governed_model_follows_its_holds(tmp_path):
    body = wait_for_approval(tmp_path / "site").home.rollouts.find(NAME)

    def describe(holds):
        changed = body | {"status": body["status"] | {"holds": holds}}
        (finding,) = Inspection(Snapshot(body=changed, is_running=False)).list_findings()
        summary = summarize_rollout(Snapshot(body=changed))
        return summary.outcome[0], finding.sentence

    holds = body["status"]["holds"]
    assert describe(holds) == describe([])
    assert describe(holds)[0] == "churn/2 is waiting for approval."
    rejected = describe([holds[0] | {"subjects": ["NoRejection"]}])
    assert rejected == ("churn/2 was rejected by an approver.", "churn/2 was rejected.")


def test_python_describes_holds_without_the_stored_message(waiting):
    body = waiting.home.rollouts.find(NAME)
    body["status"]["message"] = "Run `sluice rollout abort churn`"
    message = read_status(body).message
    assert message.startswith("Step 2 (approval) waits for approval.")
    assert "`client.rollout('churn').promote()`" in message
    del body["status"]["holds"]
    assert read_status(body).message == "Run `client.rollout('churn').abort()`"


def test_the_page_leads_with_the_chart_of_a_finding(tmp_path, console):
    with hold_lock(start_shadow(tmp_path, build_pairs(threshold=0.3)).home):
        page = console.read(ADDRESS)
    assert page["picture"].startswith("Candidate against stable Gate quality")
    assert all(one in page["picture"] for one in ("Estimate", "Bounds", "Margin"))
    assert "relative to stable" not in page["gate-quality"]


def test_a_promoted_model_has_no_inconclusive_verdict_in_the_overview(waiting, console):
    with hold_lock(waiting.home):
        assert "Inconclusive" in console.read("/")["rows"]
        start(waiting, "2", HEALTHY, APPROVAL, [ERRORS], rollback={"bake": "1h"}).run(1)
        waiting.ask(ActionVerb.PROMOTE_FULL, "2")
        waiting.until(Phase.BAKING).run(1)
        assert "Inconclusive" not in console.read("/")["rows"]
