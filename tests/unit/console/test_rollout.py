"""The rollout screen shows what the CLI shows, in every phase and with an incomplete record."""

import shutil
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest
from sluice.services.history.explain import decisions_to_dict, select_decisions
from sluice.services.history.source import load_attempt
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target
from sluice.services.rollout_page import series
from sluice.services.rollout_page.page import build_attempt_page, read_attempt, read_rollout_page
from sluice.services.rollout_page.record import build_record, explain_moment
from sluice_core.phase import Phase
from sluice_core.types import ActionVerb
from sluice_kube.resources import MODEL_DEPLOYMENT, ROLLOUT_RUN
from sluice_operator.controller import journal as operator_journal
from sluice_operator.controller import recorder
from sluice_operator.local_mode.lock import hold_lock
from sluice_operator.simulation.behaviour import Behaviour
from sluice_ui.formats import format_evidence, format_number
from support.console.client import open_console
from support.console.rollouts import ADDRESS, ERRORS, LATENCY, find_links, start
from support.local.simulated import FAILING, HEALTHY, NAME, SimulatedLaptop, revision_name
from support.rollout.screens import read_view

WAIT = [{"setWeight": 20}, {"analysis": {"gates": ["errors"], "minDuration": "30m"}}]


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    folder = tmp_path_factory.mktemp("home")
    with open_console(Target(home=folder)) as client:
        yield folder, client


@pytest.fixture
def console(served):
    return served[1]


@pytest.fixture
def laptop(served):
    shutil.rmtree(served[0])
    return SimulatedLaptop.at(served[0])


@pytest.fixture
def serving(laptop):
    with hold_lock(laptop.home):
        yield laptop.wants("1").until(Phase.HEALTHY)


def read_page(laptop, attempt=0):
    return read_rollout_page(Target(home=laptop.home.root), NAME, attempt)


def change_status(laptop, **fields):
    body = laptop.home.rollouts.find(NAME)
    laptop.home.objects.replace_status(MODEL_DEPLOYMENT, body | {"status": body["status"] | fields})


@pytest.mark.slow
def test_the_headline_follows_a_deployment_through_its_phases(laptop, console):
    def read():
        return console.read(ADDRESS)["status"]

    console.read(ADDRESS, 404)
    laptop.wants("0", Behaviour(broken="<b>no model file</b>"))
    assert "Sluice is not running" in read()
    with hold_lock(laptop.home):
        assert "has not processed" in read()
        laptop.until(Phase.FAILED)
        assert "<b>no model file</b>" in read()
        laptop.wants("1").until(Phase.INITIALIZING)
        assert "churn/1 is starting as the first model" in read()
        laptop.until(Phase.HEALTHY)
        assert read().startswith("churn/1 serves all requests.")
        corrected = read_page(laptop).attempt.record
        assert (corrected.number, corrected.is_first_model) == (2, True)
        steps = [{"mirror": {"percent": 50}}, {"approval": {}}, {"setWeight": 100}]
        start(laptop, "2", HEALTHY, steps, [ERRORS], rollback={"bake": "3s"})
        assert "has not processed" in read()
        laptop.until(Phase.PREPARING)
        assert read().startswith("churn/2 is starting. churn/1 serves all requests.")
        laptop.until(Phase.SHADOWING).run(4)
        assert "approve" in read()
        assert "50% mirrored" in console.read(ADDRESS)["revision-candidate"]
        laptop.ask(ActionVerb.PROMOTE, "2")
        laptop.until(Phase.BAKING)
        assert read().startswith(
            "churn/2 was promoted, and its gates can still roll it back. churn/2 serves all"
        )
        laptop.ask(ActionVerb.UNDO, "2")
        laptop.until(Phase.ROLLED_BACK)
        assert read().startswith("churn/2 was rolled back by a user. churn/1 serves")
        assert "churn/2 had already been promoted" in read()
        assert read_page(laptop).attempt.steps[-1].state == "Stopped here"
        laptop.wants("1").until(Phase.HEALTHY)
        assert "Undo by jo" in read()
    assert "unknown" in console.read(ADDRESS)["revision-stable"]
    console.read(f"{ADDRESS}?attempt=4", 404)  # the broken first model had an attempt of its own


@pytest.mark.slow
def test_numbers_equal_the_cli_and_survive_the_next_attempt(serving, console):
    start(serving, "2", FAILING, WAIT, [LATENCY, ERRORS]).until(Phase.ROLLED_BACK)
    view = read_view(serving.home.rollouts.find(NAME))
    page = console.read(ADDRESS)
    assert "Gate “errors” proved harm" in page["status"]
    assert page["gates"].startswith("Gates errors")
    for gate in view["gates"]:
        text = page[f"gate-{gate['name']}"]
        values = (gate["samples"], *gate["effect"].values())
        assert all(f"{format_evidence(gate[key])} (proof" in text for key in ("eHarm", "eSafe"))
        assert all(format_number(one) in text for one in values if one is not None)
        assert gate["verdict"] in text
        assert gate["explanation"] in text

    start(serving, "3", HEALTHY, WAIT, [ERRORS | {"margin": "3"}]).run(5)
    assert "churn/2 in attempt 2" in console.read(ADDRESS)["last-rollback"]
    earlier = console.read(f"{ADDRESS}?attempt=2")
    assert (earlier["gates"], earlier["steps"]) == (page["gates"], page["steps"])

    serving.home.objects.delete(ROLLOUT_RUN, "default", f"{NAME}-2")
    pruned = console.read(f"{ADDRESS}?attempt=2")
    assert "revisionHistoryLimit" in pruned["record-notes"]
    assert "Gate errors: harm proven" in pruned["status"]


def test_a_stopped_installation_shows_the_last_rollback_and_its_own_start_command(laptop):
    laptop.wants("1").until(Phase.HEALTHY)
    start(laptop, "2", FAILING, WAIT, [ERRORS]).until(Phase.ROLLED_BACK)
    target = Target(home=laptop.home.root, workspace=Path("models"))
    page = read_rollout_page(target, NAME)
    rollback, _, cause = page.headline.details
    assert rollback.startswith("Last status: churn/2 was rolled back, because")
    assert cause.startswith("Gate “errors” proved harm.")
    assert page.advice.command == f"sluice up --workspace models --home {target.home}"
    assert choose_installation(target).find_workspace() == Path("models")


@pytest.mark.slow
def test_each_decision_opens_the_explanation_that_the_cli_gives(serving, console):
    serving.wants("2", FAILING).until(Phase.ROLLED_BACK)
    target = Target(home=serving.home.root)
    replayed, record = load_attempt(target, NAME, 2), read_attempt(target, NAME, 2)
    expected = decisions_to_dict(replayed, select_decisions(replayed, ""))["decisions"]
    moments = dict.fromkeys(one.at for one in record.decisions)
    found = [one for at in moments for one in explain_moment(record, at)]
    assert [one | {"number": 0} for one in found] == [one | {"number": 0} for one in expected]
    links = find_links(console.get(ADDRESS).text, "/decision?")
    assert len(links) == len(record.decisions)
    assert "What if" in console.read(links[1])["explanation"]
    console.read(f"{ADDRESS}/decision?attempt=2&at=2020-01-01T00:00:00Z", 404)


@pytest.mark.slow
def test_a_long_record_is_refined_in_parts_and_its_gaps_stay_gaps(serving, console, monkeypatch):
    monkeypatch.setattr(operator_journal, "FULL_CHARACTERS", 7500)
    monkeypatch.setattr(recorder, "MOST_PAGES", 1)
    monkeypatch.setattr(series, "REPLAY_BYTES", 2000)
    start(serving, "2", HEALTHY, WAIT, [ERRORS]).run(3)
    serving.pass_time(timedelta(seconds=20))
    serving.run(26).pass_time(timedelta(minutes=5))
    outage = serving.now.timestamp() - 100
    serving.restart()
    serving.run(2)

    first = read_page(serving).attempt
    last = next(one for _ in range(50) if not (one := read_page(serving).attempt).record.is_partial)
    points = last.record.series.gates["errors"]
    assert len(first.record.series.gates["errors"]) < len(points)
    pruned, restart = last.record.series.gaps
    assert pruned[0] == last.record.decisions[0].at.timestamp()
    assert restart[0] < outage < restart[1]
    for line in (last.tiles[0].chart.lines[0], last.traffic.lines[0]):
        assert [value for at, value in line.points if restart[0] < at < restart[1]] == [None]

    whole = build_attempt_page(build_record(NAME, 2, tuple(serving.home.replay(NAME, 2))))
    assert whole.record.series.gaps == [restart]
    exact = whole.record.series.gates["errors"]
    shared = [at for at in points if at in exact]
    assert len(shared) > 5
    assert [points[at].e_harm for at in shared] == pytest.approx(
        [exact[at].e_harm for at in shared], rel=1e-5
    )
    oldest = find_links(console.get(ADDRESS).text, "/decision?")[-1]
    assert "cannot be replayed" in console.read(oldest)["explanation"]


def test_a_verdict_comes_from_the_status_and_not_from_the_evidence(serving):
    start(serving, "2", HEALTHY, WAIT, [ERRORS | {"margin": "9", "minSamples": 10**6}]).run(7)
    (tile,) = read_page(serving).attempt.tiles
    _, safety = tile.bars
    assert (safety.fraction, safety.colour, tile.is_awaited) == (1, "muted", True)
    goal = "must prove that the candidate has a rate of errors below 9 times that of stable"
    assert goal in tile.sentence
    assert "of 1,000,000 requests in this step" in read_page(serving).headline.details[0]
    assert replace(safety, value=0.0).fraction == 0


def test_a_held_model_links_to_its_approval_and_a_stream_shows_its_lag(serving, console):
    held = {"name": revision_name("2"), "uri": "models:/churn/2"}
    governance = dict.fromkeys(("policy", "riskClass", "digest", "policyDigest"), "") | {
        "requirements": [
            {"name": "OwnerApproval", "met": False, "message": "needs <i>an owner</i>"}
        ],
        "waiting": {"revision": held, "since": serving.now.isoformat()},
    }
    lagging = {"type": "StreamLagging", "status": "True", "reason": "Lag", "message": "9m behind"}
    conditions = [*serving.home.rollouts.find(NAME)["status"]["conditions"], lagging]
    change_status(serving, governance=governance, conditions=conditions)
    page = console.read(ADDRESS)
    assert page["status"].startswith("churn/2 is waiting for approval. churn/1 serves all")
    assert "<i>an owner</i>" in page["status"]
    assert find_links(console.get(ADDRESS).text, "/approval") == [f"{ADDRESS}/approval"] * 2
    assert "9m behind" in page["stream"]
