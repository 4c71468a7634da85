"""Killing processes during a rollout: what is preserved and what recovers.

The tests share one rollout until its candidate is killed.
"""

import os
import signal
import time
from contextlib import suppress

import httpx
import pytest
from sluice_core.message import get_code
from support.cli.printed import find_line
from support.eventually import eventually
from support.local.world import WATCHED_HALF, canary, is_alive
from support.messages import assert_message

pytestmark = pytest.mark.stress

STEADY = {
    "strategy": canary({"setWeight": 50}, {"pause": {}}, {"setWeight": 100}, ungated=True),
}
"""Half of the traffic and no gate, so only an unresponsive candidate is rolled back."""


def trying(laptop, users=None):
    """Give a candidate half of the traffic. Return the stable and candidate names and routes."""
    stable, candidate = laptop.try_candidate(WATCHED_HALF)
    if users is not None:
        users.come_anew()
        eventually(lambda: len(users.of(candidate)) > 5)
    return stable, candidate, {stable: 50, candidate: 50}


def recorded_samples(laptop):
    """Return the first gate's sample count from the record of the current attempt."""
    gates = [gate for status in decisions(laptop)[-1:] for gate in status.gates.values()]
    return gates[0].evidence.samples if gates else 0


def decisions(laptop):
    """Return every status of the current attempt in order, each verified by replay."""
    replay = list(laptop.home.replay("loans", laptop.view()["attempt"]))
    assert all(replayed.equal for replayed in replay)
    return [replayed.decision.status for replayed in replay]


def test_envoy_restarts_with_the_routes_of_the_rollout(laptop):
    with laptop.users() as users:
        _, candidate, half = trying(laptop, users)
        samples = laptop.view()["gates"][0]["samples"]
        old = laptop.kill("envoy")
        eventually(lambda: (pid := laptop.processes().get("envoy")) and pid != old)
        laptop.until(lambda seen: (seen["observed"] or {}).get("weights") == half)
        laptop.until(lambda seen: seen["gates"][0]["samples"] > samples + 20)
    seen = laptop.view()
    assert (seen["phase"], seen["candidate"], seen["weight"]) == ("Progressing", candidate, 50)
    assert {status.phase for status in decisions(laptop)} == {"Preparing", "Progressing"}


def test_a_killed_stable_restarts_and_does_not_affect_the_verdict(laptop):
    """Stable's errors prove neither that the candidate is safe nor that it is harmful."""
    with laptop.users() as users:
        stable, candidate, half = trying(laptop, users)
        old = laptop.kill(stable)
        laptop.until(lambda seen: stable not in seen["ready"])
        laptop.until(lambda seen: stable in seen["ready"])
        assert laptop.processes()[stable] != old
        answered = len(users.of(stable))
        eventually(lambda: [a.is_good for a in users.of(stable)[answered:]].count(True) > 10)
    seen = laptop.view()
    assert (seen["phase"], seen["candidate"]) == ("Progressing", candidate)
    assert seen["observed"]["weights"] == half
    assert {status.weight for status in decisions(laptop)} == {0, 50}
    assert seen["gates"][0]["eSafe"] < 5  # counting its errors would give millions
    users.check_only_fails(stable)


def test_a_dead_envoy_is_reported_with_the_location_of_its_log(laptop):
    _, _, half = trying(laptop)

    def killed_until_seen():
        """Kill it until that is observed, because it restarts within a second and may be missed."""
        with suppress(KeyError, ProcessLookupError):
            laptop.kill("envoy")
        told = laptop.view()["error"]
        return told if "SIGKILL" in told else ""

    told = eventually(killed_until_seen, within=60, every=0.1)
    find_line(told, "Envoy", "http://127.0.0.1:", laptop.home.root / "logs" / "envoy.log")
    seen = laptop.until(lambda seen: (seen["observed"] or {}).get("weights") == half)
    assert (seen["phase"], seen["error"]) == ("Progressing", "")


def test_no_request_is_lost_while_the_controller_is_killed_and_restarted(laptop):
    with laptop.users() as users:
        _, candidate, half = trying(laptop, users)
        before, processes, began = laptop.view(), laptop.processes(), time.monotonic()
        os.kill(controller := laptop.controller(), signal.SIGKILL)
        eventually(lambda: not is_alive(controller))
        moment = time.monotonic()
        eventually(lambda: len(users.of(candidate, sent_after=moment)) > 10)
        shown = laptop.run("rollout", "get", "loans").out
        assert "nothing is judged" in " ".join(shown.split())
        assert "no requests are served" not in shown
        laptop.up()
        moment = time.monotonic()
        eventually(lambda: len(users.of(candidate, sent_after=moment)) > 10)
    assert not users.failures(sent_after=began)
    assert laptop.processes() == processes
    served = before["gates"][0]["samples"] + len(users.of(candidate, sent_after=began))
    after = laptop.until(lambda seen: seen["gates"][0]["samples"] >= served - 5, within=20)
    assert (after["attempt"], after["observed"]["weights"]) == (before["attempt"], half)
    assert "unattended" not in after
    labels = f"http://127.0.0.1:{laptop.port}/v1/labels"
    records = [{"request_id": "r", "label": "1", "at": 1}]
    assert httpx.post(labels, json={"records": records}, trust_env=False).is_success
    assert {status.weight for status in decisions(laptop)} == {0, 50}

    old = laptop.kill("envoy")  # an adopted process is supervised like any other
    eventually(lambda: laptop.processes().get("envoy") not in {None, old})
    laptop.until(lambda seen: (seen["observed"] or {}).get("weights") == half)


def test_down_after_a_crash_leaves_no_process_and_the_rollout_resumes(laptop):
    _, candidate, half = trying(laptop)
    with laptop.users(per_second=40) as users:
        eventually(lambda: len(users.of(candidate)) > 20)
    before = laptop.until(lambda seen: seen["gates"][0]["samples"] > 20)
    # the record lags the status, and unrecorded samples are lost with Envoy's counters
    eventually(lambda: recorded_samples(laptop) >= before["gates"][0]["samples"], 60, every=0.5)
    pids = list(laptop.processes().values())
    assert len(pids) == 3
    controller = laptop.controller()

    os.kill(controller, signal.SIGKILL)

    eventually(lambda: not is_alive(controller))
    assert "has stopped" in laptop.sluice("down")
    assert not any(map(is_alive, pids))
    assert "no requests are served" in laptop.view()["message"]
    laptop.up()
    after = laptop.until(lambda seen: (seen["observed"] or {}).get("weights") == half)
    assert (after["attempt"], after["phase"]) == (before["attempt"], "Progressing")
    assert after["gates"][0]["samples"] >= before["gates"][0]["samples"]
    with laptop.users():  # responses are not counted until stable is observed to be ready
        laptop.until(lambda seen: seen["gates"][0]["samples"] > before["gates"][0]["samples"] + 5)
    assert {status.attempt for status in decisions(laptop)} == {before["attempt"]}


def test_a_candidate_killed_under_traffic_is_rolled_back(laptop):
    with laptop.users(per_second=40) as users:
        stable, candidate, _ = trying(laptop, users)
        laptop.kill(candidate)
        seen = laptop.until_phase("RolledBack")
        # whichever happens first: proof of harm, or the timeout for a dead process
        cause = seen["history"][-1]["cause"]
        code = get_code(laptop.home.status("loans").history[-1].cause)
        assert (code == "GateHarm" and "errors" in cause) or (
            code == "NotReadyWithTraffic" and candidate in cause and "10s" in cause
        )
        assert seen["observed"]["weights"] == {stable: 100}
        moment = time.monotonic()
        eventually(lambda: len(users.of(stable, sent_after=moment)) > 20)
        assert not users.failures(sent_after=moment)
    users.check_only_fails(candidate)
    assert max(status.weight for status in decisions(laptop)) == 50


def test_a_candidate_that_stops_responding_under_traffic_is_rolled_back(laptop):
    laptop.rest()
    stable, candidate = laptop.view()["stable"], laptop.apply(laptop.package(), **STEADY)
    laptop.until(lambda seen: (seen["observed"] or {}).get("weights", {}).get(candidate) == 50)
    frozen = laptop.kill(candidate, signal.SIGSTOP)
    seen = laptop.until_phase("RolledBack")
    assert_message(seen["history"][-1]["cause"], candidate, 10, mask=[candidate])
    assert seen["observed"]["weights"] == {stable: 100}
    assert laptop.ask(x_sluice_route=candidate).headers["x-sluice-route"] == stable
    os.kill(frozen, signal.SIGCONT)
    eventually(lambda: not is_alive(frozen), within=30)
