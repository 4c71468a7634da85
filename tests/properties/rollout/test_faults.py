"""The state machine finds the faults of earlier rules, and the guard stops a faulty rule."""

import pytest
from sluice_operator.rollout import findings, guard
from sluice_operator.rollout.decide import RULES
from support.rollout.machine.search import (
    describe_violations,
    explore,
    insert_faulty_rule,
    play,
    use_rules,
)

FIRST_RULES = 1
START, WAIT, PROCEED, FINISH = ("start",), ("wait",), ("proceed",), ("finish",)
PROMOTE, UNDO, BAKE = ("ask", "Promote"), ("ask", "Undo"), ("wait", 31)
TRADE_OFF, REQUESTS = ("send_pairs", "trade-off"), ("send_requests",)
FAULTS = {
    "an edit skips the shadow": (
        ("2 steps", "analysis"),
        [("package", "default"), START, ("edit", "delete step", 0), WAIT, REQUESTS, WAIT],
    ),
    "an edit skips an approval": (
        ("2 steps", "approval"),
        [("logs", "named"), START, PROCEED, ("edit", "delete step", 0), WAIT],
    ),
    "an approval waives the objective": (
        ("1 objectives", "quality"),
        [("logs", "unawaited objective"), START, REQUESTS, WAIT, PROMOTE, WAIT],
    ),
    "an approval accepts unseen harm": (
        ("5 findings", "Harm"),
        [("logs", "trade-off"), START, PROCEED, PROMOTE, TRADE_OFF, WAIT],
    ),
    "a waiting rollout cannot be paused": (
        ("6 manual pause", "refused"),
        [
            *(("logs", "trade-off"), START, ("wait", 601)),
            *(("ask", "Pause"), WAIT, ("send_pairs", "better"), WAIT),
        ],
    ),
    "suspend blocks an undo": (
        ("7 undo", "suspended"),
        [("package", "named"), START, FINISH, BAKE, ("edit", "suspend"), UNDO, WAIT, BAKE],
    ),
    "failed attempts erase the undo target": (
        ("8 undo", ""),
        [("package", "named"), START, FINISH, *[START, ("ask", "Abort"), WAIT] * 9, UNDO, WAIT],
    ),
}
"""How the oracle reports each fault of the rules before holds, and a history that shows it."""
RARE_HISTORIES = {
    "a harmful server is resumed while it replaces an unavailable one": [
        *(("server", "canary"), START, ("fail", "stable"), WAIT, ("wait", 31)),
        *(("send_requests", "failing"), PROCEED),
    ],
    "the backtest step is deleted after its finding": [
        *(("package", "default", "built-in"), START, ("backtest", "trade-off"), WAIT),
        *(("edit", "delete step", 0), WAIT),
    ],
    "a restart loses a finding while the ledger is down": [
        *(("package", "trade-off"), START, PROCEED, TRADE_OFF, WAIT),
        *(("fail", "metrics"), ("restart", 2), WAIT, PROMOTE, WAIT),
    ],
    "an awaited gate is removed before its first request": [
        *(("package", "preview"), START, PROCEED),
        *(("replace_plan", "required backtest"), FINISH),
    ],
    "a gate only observes after an edit has reset its proof": [
        *(("package", "default", "defaults"), START, PROCEED),
        *(("tighten", "require more samples", 0), ("edit", "only observe", 0), FINISH),
    ],
    "a gate only observes when labels overturn its proof": [
        *(("logs", "trade-off", "defaults"), START, ("send_pairs", "better"), BAKE),
        *(("send_pairs", "worse"), ("edit", "only observe", 0), FINISH),
    ],
    "an edit makes the running step equal to a later one": [
        *(("package", "default", "built-in"), START, ("backtest", "better")),
        *(("send_pairs", "better", "unlabelled"), ("edit", "await only slo", 0), WAIT),
        *(("edit", "delete gate", 0), PROCEED),
    ],
    "a shadow of batches drops the idle gate of a postponed step": [
        *(("package", "unawaited objective", "built-in"), START),
        *(("tighten", "add named approval", 0), ("replace_plan", "guardrail")),
        *(("send_pairs", "suspicious"), FINISH),
    ],
    "the model changes and returns during a manual pause": [
        *(("package", "canary"), START, ("ask", "Pause"), ("release",), WAIT),
        *(("restart",), ("reapply", 1), WAIT, BAKE),
    ],
    "a policy withdraws and clears a model during a manual pause": [
        *(("package", "canary"), START, ("ask", "Pause"), WAIT),
        *(("set_policy", "Stop"), WAIT, ("set_policy", "cleared"), WAIT, BAKE),
    ],
}
"""Histories that the short search is unlikely to draw."""


@pytest.mark.parametrize("fault", FAULTS)
def test_only_the_earlier_rules_have_a_known_fault(fault):
    violation, history = FAULTS[fault]
    assert play(history) is None
    with use_rules(FIRST_RULES):
        assert play(history) == violation


@pytest.mark.parametrize("name", RARE_HISTORIES)
def test_a_rare_history_breaks_no_invariant(name):
    assert play(RARE_HISTORIES[name]) is None


def test_two_edits_cannot_remove_the_running_step_without_confirmation():
    postpone, remove = ("edit", "add timed pause", 3), ("edit", "delete step", 4)
    assert (
        play([("package", "named"), START, PROCEED, postpone, WAIT, remove, ("wait", 31)]) is None
    )


def test_a_resumed_step_can_drop_a_gate_that_it_has_proven():
    resumed = [("server", "canary", "defaults"), START, ("edit", "remove all steps", 5), WAIT]
    renamed = [("finish",), ("edit", "rename gate", 1), WAIT, ("follow_advice",)]
    assert play([*resumed, *renamed]) is None


def test_only_a_safe_backtest_refutes_the_finding_of_an_earlier_one(monkeypatch):
    found = [("package", "default", "built-in"), START, ("backtest", "trade-off"), WAIT]
    assert play([*found, ("backtest", "better"), WAIT, FINISH]) is None
    assert play([*found, ("backtest", "unclear"), WAIT]) is None
    monkeypatch.setattr(findings, "_has_safe_backtest", lambda _: True)
    assert play([*found, ("backtest", "unclear"), WAIT]) == ("9 holds", "Finding")


def test_harm_is_listed_while_the_stable_server_is_down():
    failover = [("server", "canary"), START, ("fail", "stable"), WAIT, ("wait", 31)]
    assert play([*failover, ("send_requests", "failing"), WAIT]) is None


@pytest.mark.slow
def test_the_search_finds_the_known_faults_in_the_earlier_rules():
    wanted = {violation for violation, _ in FAULTS.values()}
    with use_rules(FIRST_RULES):
        report = explore(30_000, until=lambda found: wanted <= found.violations.keys())
    assert wanted <= report.violations.keys()


@pytest.mark.slow
@pytest.mark.parametrize("position", range(len(RULES) + 1))
def test_a_rule_that_always_promotes_breaks_no_invariant(position):
    with insert_faulty_rule(position):
        report = explore(1000, position, lambda found: found.counts["1 wanted model"] >= 5, batch=2)
        assert not report.violations, describe_violations(report)
    assert report.counts["1 wanted model"] >= 5


def test_without_the_guard_that_rule_breaks_an_invariant(monkeypatch):
    monkeypatch.setattr(guard, "list_holds", lambda *_: ())
    with insert_faulty_rule(0):
        assert play([("package", "default"), START]) == ("2 steps", "analysis")


@pytest.mark.slow
def test_without_the_guard_the_search_finds_unearned_traffic(monkeypatch):
    def has_found(report):
        return any(
            name in {"1 objectives", "3 proofs", "5 findings"} for name, _ in report.violations
        )

    monkeypatch.setattr(guard, "_find_broken", lambda *_: ())
    assert has_found(explore(20_000, until=has_found, batch=5))
