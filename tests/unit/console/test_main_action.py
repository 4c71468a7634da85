"""Each page leads with the harm to clients, and with the one action that its state calls for."""

import json
import re
from contextlib import contextmanager
from datetime import timedelta

import pytest
from sluice.services.installation.target import Target
from sluice.services.monitor.wording import conclude, describe_client_harm
from sluice.services.rollout_page.record import build_record
from sluice_cli.main import app
from sluice_core.api.incident import IncidentStatus
from sluice_core.types import ActionVerb
from support.console.client import open_console
from support.console.governed import PAGE
from support.console.rollouts import ADDRESS, find_links
from support.console.situations import RARE_SITUATIONS, SITUATIONS, USUAL
from support.local.simulated import NAME, uri
from typer.testing import CliRunner


@contextmanager
def enter(name, folder):
    with (
        (SITUATIONS | RARE_SITUATIONS)[name].open(folder) as laptop,
        open_console(Target(home=laptop.home.root)) as console,
    ):
        yield laptop, console


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "actions", "text"),
    [
        ("waiting", [], "until the promotion. No action is needed."),
        ("stopped", ["Copy"], "Start Sluice: sluice up"),
        ("approval", ["Approve"], "better on accuracy"),
        ("outage", ["Copy"], "controller.log"),
        ("scaling", [], "The model servers cannot scale up. the quota"),
        ("unpaired", [], "To get a verdict, check that request_id"),
        ("settings", ["Open the approval"], "The change to outputs is not in effect"),
        ("recent-loss", ["Abort"], "worse on recent labels"),
        ("weights", [], "is waiting for weights or a backtest"),
    ],
)
def test_a_page_has_the_main_action_of_its_state(tmp_path, name, actions, text):
    with enter(name, tmp_path) as (_, console):
        page = console.read((SITUATIONS | RARE_SITUATIONS)[name].page)
        is_calm = "all-clear" in console.read("/")
    assert page.main_actions == actions
    assert text in page["content"]
    assert not re.search("sluice (approve|rollout (accept|abort))", page["content"])
    assert ("No action is needed" in page["content"]) is is_calm is (name == "waiting")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "facts"),
    [
        ("stopped", ["errors Waiting"]),
        ("preview", ["x-sluice-user: ", "Testers: "]),
        ("rollback", ["-17.1 points"]),
        ("decay", ["are affected now"]),
        ("approval", ["churn/1 keeps serving", "gap in false_positive_rate", "changed from"]),
        ("trade-off", ["recall from", "precision from"]),
    ],
)
def test_the_terminal_and_the_console_show_the_same_facts(tmp_path, name, facts):
    with enter(name, tmp_path) as (laptop, console):
        page = console.read(SITUATIONS[name].page)["content"]
        words = [*SITUATIONS[name].command.split(), "--home", str(laptop.home.root)]
        output = CliRunner().invoke(app, words).stdout
    terminal = " ".join(output.split())
    assert terminal.count("Next:") == 1
    if SITUATIONS[name].page == ADDRESS:
        assert output.splitlines()[1] in page  # the conclusion
    for fact in facts:
        assert fact in page
        assert fact in terminal


@pytest.mark.slow
def test_a_preview_offers_its_sign_off_form(tmp_path):
    with enter("preview", tmp_path) as (_, console):
        assert console.read(ADDRESS).main_actions == ["Sign off as tester"]
        (link,) = find_links(console.get(ADDRESS).text, "/approval/approve")
        assert console.read(link)["decision"].startswith("Approve churn/2 as tester")


@pytest.mark.slow
def test_waiting_for_a_tester_leaves_no_gap_in_the_record(tmp_path):
    with enter("preview", tmp_path) as (laptop, console):
        for _ in range(20):
            laptop.run(0.5).pass_time(timedelta(seconds=4))
        laptop.home.ask(NAME, ActionVerb.SKIP_STEP, laptop.status.candidate.name, "tried")
        assert laptop.run(5).status.weight
        assert "record-notes" not in console.read(ADDRESS)
    assert not build_record(NAME, 2, tuple(laptop.home.replay(NAME, 2))).series.gaps


@pytest.mark.slow
def test_a_harmless_rollback_does_not_suggest_undoing_the_good_model(tmp_path):
    with enter("rollback", tmp_path) as (_, console):
        page = console.read(ADDRESS)
    assert "No client was affected" in page["status"]
    assert page.main_actions == ["See why it was rolled back"]
    assert "Undo promotion of churn/2" in page["other-actions"]
    assert "Quality of churn/3: gate quality proved" in page["revisions"]


@pytest.mark.slow
def test_live_harm_comes_before_a_harmless_rollback(tmp_path):
    with enter("decay", tmp_path) as (_, console):
        overview, rollout = console.read("/"), console.read(ADDRESS)
    assert overview["findings"].startswith("Degraded churn: Clients of churn/1 are affected now.")
    assert "Clients affected" in overview["rows"]
    assert "43.50%" in rollout["alert-churn-1"]
    assert overview.main_actions == rollout.main_actions == ["Investigate"]


@pytest.mark.slow
def test_approvers_see_that_a_model_was_proven_harmful(tmp_path):
    with enter("harmful", tmp_path) as (laptop, console):
        page = console.read(PAGE)
        assert "harm" in console.read(find_links(console.get(PAGE).text, "/approve?")[0])
        assert "harmful" not in console.read(f"{PAGE}?model=stable")["conclusion"]
        words = ["approvals", NAME, "--home", str(laptop.home.root)]
        text, data = (CliRunner().invoke(app, words + more).stdout for more in ([], ["-o", "json"]))
    assert page["conclusion"].startswith("churn/2 was proven harmful in attempt 2.")
    assert page.main_actions == ["Reject"]
    assert "approvals are still valid" in page["conclusion"]
    assert "sluice reject churn" in text.partition("Next:")[2]
    assert [(one["attempt"], one["isHarm"]) for one in json.loads(data)["verdicts"]] == [(2, True)]


@pytest.mark.parametrize(
    ("changes", "is_harm"),
    [
        ({"state": "Acknowledged"}, True),
        ({"timeline": [{"reason": "DecayEnded"}, {"reason": "Decay"}]}, True),
        ({"timeline": [{"reason": "Decay"}, {"reason": "DecayEnded"}]}, False),
        ({"signals": ["InputDrift"]}, False),
        ({"severity": "info"}, False),
        ({"state": "Closed"}, False),
    ],
)
def test_an_incident_harms_clients_only_while_quality_is_in_alarm(changes, is_harm):
    status = IncidentStatus.model_validate({"severity": "warning", "signals": ["Decay"]} | changes)
    assert bool(describe_client_harm(status)) is is_harm


def test_label_shift_does_not_claim_that_the_labels_have_changed():
    found = conclude("Alarm", [("LabelShift", "alarm", "")], [])
    assert found.text == "The labels differ from what the predictions imply."


@pytest.mark.slow
@pytest.mark.parametrize("name", ["failed-undo", "failed-undo-after-rollback"])
def test_every_screen_reports_a_failed_undo(tmp_path, name):
    with enter(name, tmp_path) as (laptop, console):
        page, overview = console.read(ADDRESS), console.read("/")
        home = ["--home", str(laptop.home.root)]
        terminal = CliRunner().invoke(app, ["rollout", "get", NAME, *home]).stdout
        listing = CliRunner().invoke(app, ["rollout", "list", *home]).stdout
    for text in (page["status"], overview["findings"], terminal):
        assert "The undo to churn/1 failed, so churn/2 still serves all requests." in text
        assert "no environment" in text
    assert "The undo to churn/1 failed" in listing
    assert "Apply a fixed model" not in page["status"]
    assert page.main_actions == ["Repeat the undo"]
    assert f"sluice rollout undo {NAME} --force" in terminal


@pytest.mark.slow
def test_a_repeated_undo_is_not_reported_as_failed(tmp_path):
    with enter("failed-undo", tmp_path) as (laptop, console):
        laptop.wants("2").world.behaviours[uri("1")] = USUAL
        (link,) = find_links(console.get(ADDRESS).text, "/actions/repeat-undo")
        confirmation = console.read(link)
        assert "from churn/2 back to churn/1" in confirmation["effect"]
        assert f"sluice rollout undo {NAME} --force" in confirmation["command"]
        console.submit(confirmation, "confirm")
        assert laptop.run(0.5).status.on_trial
        assert find_links(console.get(ADDRESS).text, "/actions/repeat-undo") == []
        assert "The undo" not in console.read(ADDRESS)["status"] + console.read("/")["content"]
        assert laptop.run(10).status.stable.uri == uri("1")
        assert "The undo" not in console.read(ADDRESS)["status"] + console.read("/")["content"]


@pytest.mark.slow
def test_a_starting_candidate_gets_no_warning_about_missing_data(tmp_path):
    with enter("starting", tmp_path) as (_, console):
        page = console.read(ADDRESS)["content"]
        assert "all-clear" in console.read("/")
    assert "churn/2 is starting" in page
    assert not re.search("not judged|No data", page)


@pytest.mark.slow
def test_a_promoted_model_keeps_the_picture_of_its_comparison(tmp_path):
    with enter("baking", tmp_path) as (_, console):
        assert console.read(ADDRESS)["picture"].startswith("Candidate against stable Gate quality")
        assert "Inconclusive" not in console.read("/")["rows"]


@pytest.mark.slow
@pytest.mark.parametrize("path", ["/audit", f"{ADDRESS}/history"])
def test_a_command_that_repeats_a_page_or_a_button_is_folded(tmp_path, path):
    with enter("rollback", tmp_path) as (_, console):
        text = console.get(path).text
    assert "sluice audit" in text
    assert "sluice audit" not in re.sub(r"(?s)<details.*?</details>", "", text)
