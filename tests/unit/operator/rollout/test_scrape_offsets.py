"""What the rules and the status make of windows whose revisions were scraped at other moments."""

from dataclasses import replace
from datetime import timedelta

import pytest
from sluice_core.api.server import Server
from sluice_core.types import Arm, ScrapeOffset, Window
from sluice_judge.pair_evidence import Concern
from sluice_operator.controller.status import gate_to_dict
from sluice_operator.rollout.gates import create_gate_states
from sluice_operator.rollout.shared_outage import is_outage_shared
from sluice_operator.rollout.status_update import update_status
from support.rollout.screens import describe_gate
from support.rollout.specs import CANDIDATE, NOW, sight, spec, status

SPEC = spec(
    gates=[
        {"name": "errors", "metric": "ErrorRate", "margin": "2"},
        {"name": "slo", "metric": "ErrorRate", "comparison": "Absolute", "margin": "0.02"},
    ],
    strategy={"type": "Canary", "steps": [{"setWeight": 10}, {"pause": {}}]},
)
NONE = (0, 0)


def window(stable, candidate, gate="errors", offset=None):
    old, new = (Arm(total=total, bad=bad) for total, bad in (stable, candidate))
    return Window(gate=gate, cursor="next", stable=old, candidate=new, offset=offset)


def show(*windows):
    current = status(gates=create_gate_states(SPEC))
    for one in windows:
        current = update_status(SPEC, current, sight(one)).status
    return gate_to_dict(SPEC.gate("errors"), current.gates["errors"])


def test_a_gate_that_could_compare_no_failure_reports_that():
    apart = (window((3000, 0), NONE), window(NONE, (200, 60)))
    shown = show(*apart)
    assert shown.get("warningCode") == "NoCommonPeriod"
    assert "no evidence so far" in shown["message"]
    assert "no common period" in describe_gate(shown).text
    assert "warningCode" not in show(*apart, window((900, 2), (100, 1)))


def test_a_gate_without_failures_explains_its_missing_verdict_without_a_warning():
    shown = show(window((9000, 0), (1000, 0)))
    assert "nothing to compare until a request is bad" in shown["message"]
    assert "warningCode" not in shown
    assert "nothing to compare" not in show(window(NONE, NONE))["message"]


def test_an_unsteady_window_counts_against_safety_but_not_for_it():
    unsteady = ScrapeOffset(is_unsteady=True)
    good, bad = ((9000, 900), (1000, 5)), ((9000, 9), (1000, 5))
    assert show(window(*good))["eSafe"] > 1 >= show(window(*good, offset=unsteady))["eSafe"]
    assert show(window(*bad, offset=unsteady))["eSafe"] == show(window(*bad))["eSafe"] < 1


@pytest.mark.parametrize(("bad", "is_shared"), [(900, True), (9, False)])
def test_an_outage_is_shared_before_the_relative_gate_has_counted_it(bad, is_shared):
    waiting = window(NONE, NONE, offset=ScrapeOffset(latest=Arm(total=900, bad=bad)))
    seen = replace(sight(waiting, window(NONE, (100, 100), "slo")), max_outages=3)
    assert is_outage_shared(SPEC, status(), seen) == is_shared


@pytest.mark.parametrize(("bad", "doubt"), [(1800, Concern.SHARED_FAILURES), (9, None)])
def test_own_servers_share_failures_before_the_relative_gate_has_counted_them(bad, doubt):
    candidate = replace(CANDIDATE, server=Server(version="2", url="http://churn"))
    before = status(candidate=candidate, gates=create_gate_states(SPEC))
    waiting = window(NONE, NONE, offset=ScrapeOffset(latest=Arm(total=9000, bad=bad)))
    after = update_status(SPEC, before, sight(waiting, window(NONE, (1000, 200), "slo"))).status
    assert after.gates["slo"].doubt is doubt


@pytest.mark.parametrize(("seconds", "verdict"), [(100, "Inconclusive"), (200, "Harm")])
def test_an_incident_excuses_more_failures_only_while_the_weight_changes(seconds, verdict):
    gates = {name: replace(one, seen_at=NOW) for name, one in create_gate_states(SPEC).items()}
    before = status(gates=gates, steady_since=NOW - timedelta(seconds=seconds))
    counted = window((9000, 200), (1000, 200), offset=ScrapeOffset(step_bad=(1800,)))
    after = update_status(SPEC, before, sight(replace(counted, age=120.0))).status
    assert after.gates["errors"].evidence.verdict == verdict
