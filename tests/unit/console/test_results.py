"""A result claims only what has happened, and a headline agrees with the rest of its page."""

import json
import os
from contextlib import contextmanager
from datetime import timedelta

import pytest
import sluice
from sluice.services.installation.target import Target
from sluice.services.rollout_page.page import read_rollout_page
from sluice_cli.main import app
from sluice_core.phase import Phase
from sluice_core.types import ActionVerb
from sluice_operator.local_mode import controller
from sluice_operator.local_mode.lock import hold_lock
from sluice_operator.simulation.behaviour import Traffic
from support.console import situations
from support.console.client import Html, open_console
from support.console.rollouts import (
    ADDRESS,
    LATENCY,
    QUALITY,
    find_links,
    reconcile_in_background,
    start,
)
from support.local import paired
from support.local.simulated import HEALTHY, NAME
from typer.testing import CliRunner


@contextmanager
def serve(laptop, running=None):
    laptop.home.endpoint.write_text(json.dumps({"port": 1, "pid": os.getpid()}))
    with running or hold_lock(laptop.home), open_console(Target(home=laptop.home.root)) as console:
        yield console


def confirm(console, key):
    return console.read(find_links(console.get(ADDRESS).text, f"/actions/{key}?")[0])


def run(laptop, *words):
    result = CliRunner().invoke(app, [*words, "--home", str(laptop.home.root)])
    return " ".join(result.stdout.split())


def suspect_trade_off(folder):
    """Too few labels arrive to prove that the candidate trades precision for recall."""
    laptop = paired.use_pairs(situations.create(folder, 15), paired.build_pairs(0.4, rows=4000))
    analysis = {"gates": ["quality"], "minDuration": "3s", "maxDuration": "8s"}
    steps = [paired.STEPS[0], {"analysis": analysis}, paired.STEPS[2]]
    start(laptop.wants("1").until(Phase.HEALTHY), "2", HEALTHY, steps, [paired.DETECTION])
    return laptop.run(14)


@pytest.mark.slow
def test_a_form_whose_action_was_executed_and_reversed_is_out_of_date(tmp_path):
    laptop = situations.start_canary(tmp_path)
    with serve(laptop, reconcile_in_background(laptop)) as console:
        form = confirm(console, "pause")
        console.submit(form, "confirm")
        assert "already requested" in Html(console.submit(form, "confirm"))["notice"]
        console.submit(confirm(console, "resume"), "confirm")
        response = console.submit(form, "confirm")
    assert (response.status_code, laptop.status.pause) == (409, None)
    assert "has changed since" in Html(response)["stale-action"]


@pytest.mark.slow
def test_done_is_shown_above_the_state_that_the_action_has_caused(tmp_path, monkeypatch):
    laptop = situations.roll_back_shadow(tmp_path)
    monkeypatch.setattr(controller, "MAX_PASSES", 1)  # so that the passes are apart
    with serve(laptop, reconcile_in_background(laptop, pause=0.5)) as console:
        page = Html(console.submit(confirm(console, "retry"), "confirm"))
    assert page["notice"].startswith("Done")
    assert "was rolled back" not in page["status"]


@pytest.mark.slow
def test_an_accepted_suspicion_names_the_labels_that_the_gate_still_needs(tmp_path):
    laptop = suspect_trade_off(tmp_path)
    with serve(laptop, reconcile_in_background(laptop)) as console:
        suspicion = console.read(ADDRESS)["gate-quality"]
        done = Html(console.submit(confirm(console, "accept"), "confirm", reason="Intended"))
        page = Html(console.submit(confirm(console, "resume"), "confirm"))
    assert "only by flagging more rows: recall +36%" in suspicion
    assert "still held: Step 2 (analysis) waits for a verdict" in done["notice"]
    assert "358 of about 720 positive labels" in page["status"]
    assert page["advice"].startswith("Send more requests, and submit their labels")


@pytest.mark.slow
def test_an_undo_after_the_bake_is_listed_with_its_user_and_reason(tmp_path):
    laptop = situations.promote_second_model(tmp_path)
    laptop.home.ask(NAME, ActionVerb.UNDO, laptop.status.stable.name, "Complaints")
    with serve(laptop.run(8)) as console:
        page, history = console.read(ADDRESS), console.read(f"{ADDRESS}/history")
        undone = console.read(f"{ADDRESS}?attempt=2")
    attempts = sluice.Client(home=laptop.home.root).rollout(NAME).history()
    assert [one.outcome for one in attempts] == ["Promoted", "Undone", "Restored"]
    for shown in (page, history):
        assert "Undone" in shown["attempt-2"]
        assert f"Undo by {page['user']}: Complaints" in shown["attempt-2"]
        assert "Restored" in shown["attempt-3"]
        assert shown["attempts"].count("Promoted") == 1
    assert "rolled back after its promotion" in undone["status"]


@pytest.mark.slow
def test_an_abort_in_a_preview_mentions_the_testers(tmp_path):
    laptop = situations.wait_for_tester(tmp_path)
    laptop.home.ask(NAME, ActionVerb.ABORT, laptop.status.candidate.name, "Wrong format")
    with serve(laptop.until(Phase.ROLLED_BACK).run(1)) as console:
        texts = [console.read(ADDRESS)["status"], console.read("/")["findings"]]
        texts.append(run(laptop, "rollout", "get", NAME))
        with pytest.raises(sluice.SluiceError) as raised:
            sluice.Client(home=laptop.home.root).rollout(NAME).wait(timeout="1s")
    for text in (*texts, str(raised.value)):
        assert ("Only testers" in text, "No client" in text) == (True, False)


@pytest.mark.slow
def test_the_overview_shows_a_trade_off_instead_of_a_gate_that_is_not_due(tmp_path):
    laptop = paired.use_pairs(situations.create(tmp_path, 15), paired.build_pairs(threshold=0.3))
    later = QUALITY | {"name": "canary-quality", "comparison": "Relative", "margin": "1.1"}
    later["labels"] = {"maturity": "1h"}
    laptop.wants("1").until(Phase.HEALTHY)
    start(laptop, "2", HEALTHY, paired.STEPS, [paired.DETECTION, later]).run(12)
    with serve(laptop) as console:
        assert console.read("/")[f"deployment-default.{NAME}"].count("Trade-off") == 1


@pytest.mark.slow
def test_an_earlier_attempt_shows_its_own_outcome(tmp_path):
    with serve(situations.roll_back_shadow(tmp_path)) as console:
        assert "Promoted Attempt 2" in console.read(f"{ADDRESS}?attempt=2")["content"]


@pytest.mark.slow
def test_a_safe_guardrail_is_not_the_main_chart_while_labels_are_awaited(tmp_path):
    laptop = situations.create(tmp_path, 15).wants("1", situations.USUAL).until(Phase.HEALTHY)
    laptop.world.traffic = Traffic(label_delay=timedelta(days=1))
    laptop.world.task = "Classification"
    laptop.restart()
    start(laptop, "2", situations.USUAL, situations.SHADOW, [QUALITY, situations.SLO, LATENCY])
    laptop.run(12)
    with serve(laptop):
        page = read_rollout_page(Target(home=laptop.home.root), NAME)
    assert page.attempt.main_tile is None
