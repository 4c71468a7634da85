"""Stable serves all requests while a finding waits for a user."""

from dataclasses import replace

import pytest
from sluice_judge.pair_evidence import Concern
from sluice_operator.controller.status import StatusView
from sluice_operator.rollout.decide import decide
from support.rollout.machine.deployment import Deployment
from support.rollout.machine.report import Report


def play(canary, *moves):
    for name, *arguments in moves:
        getattr(canary, name)(*arguments)
        canary.wait()
    return canary


def share(canary):
    """Return the percentage that the router sends to the candidate."""
    return canary.last.seen.serving.routes.weights.get(canary.status.candidate.name, 0)


@pytest.fixture(params=["package", "server"])
def canary(request):
    """A canary that has passed its shadow, and waits for an approval at 30%."""
    found = play(Deployment(Report(), request.param, "guardrail"), ["start"], *[["proceed"]] * 2)
    assert share(found) == 30
    return found


DOUBT, CLEAR = ("relabel", "tied"), ("relabel", "true")


def test_a_finding_takes_the_traffic_until_it_is_accepted(canary):
    assert share(play(canary, DOUBT, ("wait", 30 * 86_400), ["restart"])) == 0
    view = StatusView(spec=canary.last.spec, status=canary.status, seen=canary.last.seen)
    traffic = view.to_dict({"metadata": {}})["traffic"]
    assert (traffic["desiredWeight"], traffic["withheldWeight"]) == (0, 30)
    assert share(play(canary, ("ask", "Resume"))) == 0
    assert share(play(canary, ("ask", "Accept"))) == 30


def test_every_kind_of_finding_takes_the_traffic(canary):
    for concern in Concern:
        status = replace(canary.status, kept_findings=(f"removed/{concern}",))
        decision = decide(canary.last.spec, status, canary.last.seen)
        assert decision.routing.routes.weights == {status.stable.name: 100}, concern
        assert decision.events[-1].reason == "TrafficWithheld"


@pytest.mark.parametrize(
    ("pause", "end"),
    [(("ask", "Pause"), ("ask", "Resume")), (("edit", "suspend"), ("edit", "suspend"))],
)
def test_another_pause_neither_keeps_nor_returns_the_traffic(canary, pause, end):
    assert share(play(canary, pause)) == 30
    assert share(play(canary, DOUBT)) == 0
    assert share(play(canary, ("ask", "Accept"))) == 0
    assert share(play(canary, end)) == 30


def test_traffic_returns_automatically_only_once(canary):
    moves = (DOUBT, CLEAR, DOUBT, CLEAR, ["restart"], DOUBT, CLEAR)
    assert [share(play(canary, one)) for one in moves] == [0, 30, 0, 0, 0, 0, 0]
    assert "no longer reported" in canary.status.holds[0].message
    assert share(play(canary, ("ask", "Accept"))) == 30


def test_a_candidate_with_a_finding_takes_over_from_stable_only_once_it_is_accepted(canary):
    assert share(play(canary, DOUBT, ("fail", "stable"), ("wait", 60))) == 0
    assert share(play(canary, ("ask", "Accept"))) == 100


def test_labels_for_the_earlier_clients_still_count(canary):
    play(canary, DOUBT)
    assert not any(one.only_copies for one in canary.last.queries)
