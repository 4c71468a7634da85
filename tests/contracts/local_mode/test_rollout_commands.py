"""The commands with which users control a rollout."""

import json
import time

import httpx
from sluice.services.history.source import DIFFERS
from sluice_cli.history import ALL_EQUAL
from sluice_core.message import get_code
from sluice_kube.resources import ROLLOUT_RUN
from sluice_operator.controller.journal_blocks import compress, decompress
from support.cli.printed import find_line, find_numbers
from support.cli.terminal import Screen
from support.eventually import eventually
from support.local.world import (
    DEFAULT_ERRORS,
    ERRORS,
    WATCHED_HALF,
    canary,
    is_alive,
    is_analysing_half,
)

ANALYSIS = {"analysis": {"gates": ["errors"], "minDuration": "10m", "maxDuration": "1h"}}
STEPS = (
    *({"setWeight": 50}, ANALYSIS),
    *({"setWeight": 60}, {"approval": {}}),
    *({"setWeight": 80}, ANALYSIS),
)
PLAN = {"strategy": canary(*STEPS), "gates": [ERRORS], "rollback": {"bake": "10m"}}
"""No step ends without a command, so that one rollout serves the tests of all commands."""


def routes(laptop):
    return laptop.until(lambda seen: seen["observed"])["observed"]["weights"]


def test_get_reports_the_observed_routes_in_json(laptop):
    laptop.rest()
    seen = json.loads(laptop.sluice("rollout", "get", "loans", "-o", "json"))
    assert seen["phase"] in {"Healthy", "RolledBack"}
    assert seen["observed"]["weights"] == {seen["stable"]: 100}
    assert seen["ready"] == [seen["stable"]]
    ready = next(c for c in seen["conditions"] if c["type"] == "Ready")
    assert ready["status"] is True


def test_a_paused_rollout_keeps_its_weight_until_it_is_resumed(laptop):
    stable, candidate = laptop.try_candidate(PLAN)
    half = {stable: 50, candidate: 50}

    laptop.sluice("rollout", "pause", "loans", "-m", "lunch")
    paused = laptop.until_phase("Paused")
    assert "lunch" in paused["message"]
    assert routes(laptop) == half

    laptop.sluice("rollout", "resume", "loans")
    laptop.until_phase("Progressing")
    assert routes(laptop) == half


def test_ctrl_c_ends_the_watch_and_not_the_rollout(laptop):
    _, candidate = laptop.try_candidate(PLAN)
    with Screen(laptop.command("rollout", "watch", "loans")) as screen:
        screen.until_it_shows(candidate)
        screen.ctrl_c()
        assert screen.command.wait(timeout=30) == 130
    assert "Traceback" not in screen.text
    assert laptop.view()["phase"] == "Progressing"
    assert candidate in routes(laptop)


def test_an_abort_ends_the_watch_and_moves_pinned_users_until_a_retry(laptop):
    stable, candidate = laptop.try_candidate(PLAN)
    assert laptop.ask(x_sluice_route=candidate).headers["x-sluice-route"] == candidate

    with Screen(laptop.command("rollout", "watch", "loans")) as screen:
        screen.until_it_shows("Progressing")
        assert screen.command.poll() is None
        laptop.sluice("rollout", "abort", "loans", "-m", "seen enough")
        screen.until_it_shows("RolledBack")
        assert screen.command.wait(timeout=30) == 0
    assert "seen enough" in screen.text

    seen = laptop.until_phase("RolledBack")
    assert seen["observed"]["weights"] == {stable: 100}
    assert "seen enough" in seen["history"][-1]["cause"]
    assert laptop.ask(x_sluice_route=candidate).headers["x-sluice-route"] == stable

    laptop.sluice("rollout", "retry", "loans")
    again = laptop.until(is_analysing_half)
    assert (again["candidate"], again["attempt"]) == (candidate, seen["attempt"] + 1)


def test_a_candidate_is_skipped_approved_promoted_and_undone_without_a_failed_request(laptop):
    stable, candidate = laptop.try_candidate(PLAN)

    def await_step(title, weight):
        laptop.until(lambda seen: (seen["step"]["title"], seen["weight"]) == (title, weight))
        split = {stable: 100 - weight, candidate: weight}
        laptop.until(lambda seen: (seen["observed"] or {}).get("weights") == split)

    with laptop.users() as users:
        said = laptop.sluice("rollout", "skip", "loans", "-m", "seen enough")
        assert "SkipStep" in said  # done, or still pending on a slow machine
        await_step("approval", 60)
        eventually(lambda: has_manual_step(laptop, "seen enough"), every=0.5)

        laptop.sluice("rollout", "promote", "loans")
        await_step("analysis", 80)

        laptop.sluice("rollout", "promote", "loans", "--full", "-m", "it is urgent")
        baking = laptop.until_phase("Baking")
        assert (baking["stable"], baking["history"][-1]["outcome"]) == (candidate, "Promoted")
        eventually(lambda: routes(laptop) == {candidate: 100} and users.of(candidate))
        eventually(lambda: has_manual_step(laptop, "it is urgent"), every=0.5)

        laptop.sluice("rollout", "undo", "loans", "-m", "users complain")
        seen = laptop.until_phase("RolledBack")
    assert (seen["stable"], seen["observed"]["weights"]) == (stable, {stable: 100})
    assert candidate in seen["rejected"]
    assert users.of(stable)
    assert not users.failures()


def has_manual_step(laptop, reason):
    """Return whether the record has a manual step with the reason and the gate left unproven."""
    replay = laptop.home.replay("loans", laptop.view()["attempt"])
    events = [event for replayed in replay for event in replayed.decision.events]
    messages = [event.message for event in events if event.reason == "SteppedByHand"]
    return any(reason in message and "errors" in message for message in messages)


def test_every_decision_of_an_attempt_can_be_replayed(laptop):
    replay = list(laptop.home.replay("loans", 1))
    said = laptop.sluice("rollout", "replay", "loans", "--attempt", "1")
    assert find_numbers(find_line(said, ALL_EQUAL)) == [len(replay), 1]
    find_line(said, "the audit log confirms")

    objects = laptop.home.objects
    record = next(run for run in laptop.home.rollouts.runs("loans") if run["spec"]["attempt"] == 1)
    lines = [
        line.replace(b'"ready":["', b'"ready":["o-') for line in decompress(journal_of(record))
    ]
    forged = {**record["status"], "journal": compress(lines)}
    objects.replace_status(ROLLOUT_RUN, {**record, "status": forged})
    refused = laptop.run("rollout", "replay", "loans", "--attempt", "1")
    assert refused.code == 1
    assert "Traceback" not in refused.err
    assert 1 <= find_numbers(find_line(refused.out, DIFFERS))[0] <= len(replay)


def journal_of(record):
    return record["status"]["journal"]


def test_a_candidate_that_fails_requests_is_rolled_back_automatically(laptop):
    laptop.rest()
    stable, attempt = laptop.view()["stable"], laptop.view()["attempt"]
    with laptop.users(per_second=40, region="rare") as users:
        policy = WATCHED_HALF | {"gates": [DEFAULT_ERRORS]}
        candidate = laptop.apply(laptop.package(knows_rare=False), **policy)
        laptop.until(lambda seen: seen["attempt"] > attempt and seen["peakWeight"] == 50)
        users.come_anew()  # users who arrived while it started stay with stable
        seen = laptop.until(lambda seen: seen["history"][-1]["revision"] == candidate)
        assert seen["phase"] == "RolledBack"
        assert get_code(laptop.home.status("loans").history[-1].cause) == "GateHarm"
        assert "errors" in seen["history"][-1]["cause"]
        moment = time.monotonic()
        eventually(lambda: len(users.of(stable, sent_after=moment)) > 20)
        assert not users.of(candidate, sent_after=moment)
    users.check_only_fails(candidate)


def test_a_deleted_deployment_is_gone_with_its_servers(laptop):
    revision = laptop.serve_first(name="fraud")
    pid = laptop.processes()[revision]
    assert laptop.ask("fraud").status_code == httpx.codes.OK

    laptop.sluice("delete", "fraud")

    eventually(lambda: laptop.ask("fraud").status_code == httpx.codes.NOT_FOUND)
    eventually(lambda: not is_alive(pid), within=30)
    assert laptop.run("rollout", "get", "fraud").code == 1
    assert laptop.ask().status_code == httpx.codes.OK


def test_deployments_are_served_again_after_down_and_up(laptop):
    laptop.rest()
    before = laptop.view()
    laptop.sluice("down")
    laptop.up()
    stable = {before["stable"]: 100}
    seen = laptop.until(
        lambda seen: (seen["observed"] or {}).get("weights") == stable and seen["ready"]
    )
    assert (seen["phase"], seen["attempt"]) == (before["phase"], before["attempt"])
    assert laptop.ask().headers["x-sluice-route"] == before["stable"]
