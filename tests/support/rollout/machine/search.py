"""The Hypothesis state machine, which draws histories and collects their violations."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from itertools import count
from random import Random

import hypothesis
import pytest
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, rule, run_state_machine_as_test
from sluice_core.types import ActionVerb, Observation
from sluice_operator.rollout import decide, reconcile
from sluice_operator.rollout.rules.promotion import finish_promotion, start_promotion

from support.rollout.machine.deployment import INTERFACES, OUTAGES, POLICIES, SIGN_OFFS, Deployment
from support.rollout.machine.evidence import BATCHES, RELABELLINGS, REQUESTS
from support.rollout.machine.manifests import (
    GATE_EDITS,
    KINDS,
    OTHER_EDITS,
    PACKAGE,
    PLANS,
    STEP_EDITS,
)
from support.rollout.machine.report import Move, Report, ViolationError

_PLACES, _CLIENTS = range(6), ("current", "current", "released", "kubectl")
_TIGHTENINGS = ("add approval", "add named approval", "tighten margin", "require more samples")
_TIGHTENINGS += ("make objective",)
_VERBS = [one.value for one in ActionVerb]
SEQUELS: list[list[Move]] = [
    *[[]] * 4,
    *[[("reconcile",)]] * 3,
    *[[("wait",)]] * 3,
    [("wait",), ("wait", 31)],
    [("wait",), ("wait", 601)],
    *[[("proceed",)]] * 2,
    [("wait",), ("recover",), ("send_requests",), ("send_pairs", "better"), ("wait", 31)],
    [("ask", "Promote"), ("wait",)],
    [("wait",), ("fail", "metrics"), ("restart", 2), ("wait",), ("proceed",), ("recover",)],
    [("wait",), ("follow_advice",)],
    [("wait",), ("follow_advice",), ("finish",)],
    *[[("finish",)]] * 2,
    [("send_requests", "failing"), ("send_pairs", "worse"), ("wait",)],
    [("ask", "Abort"), ("wait",)],
    [("finish",), ("wait", 31), ("ask", "Undo"), ("wait",)],
    [("ask", "Abort"), ("wait",), ("ask", "Retry"), ("wait",), ("wait", 5)],
]
"""What follows an event. Without a pass, the operator sees several events at once."""
_START, _PROCEED, _WAIT = ("start",), ("proceed",), ("wait",)
_LAPSE = [("relabel", "tied"), _WAIT, ("relabel", "true"), _WAIT]
"""Corrected labels cause a finding, and a second correction removes it."""
_PROMOTED = (_START, ("finish",), ("wait", 31), _WAIT)
_UNLABELLED = (("send_requests",), ("send_pairs", "better", "unlabelled"), ("wait", 31), _WAIT)
SITUATIONS: list[tuple[str, list[Move]]] = [
    *((plan, [_START]) for plan in PLANS),
    *((plan, [_START, _PROCEED]) for plan in PLANS),
    ("guardrail", [_START, _PROCEED, _PROCEED]),
    ("guardrail", [_START, _PROCEED, ("relabel", "tied")]),
    ("guardrail", [_START, _PROCEED, _PROCEED, *_LAPSE[:2]]),
    ("guardrail", [_START, _PROCEED, _PROCEED, *_LAPSE, *_LAPSE]),
    ("unawaited objective", [_START, ("send_requests",), _WAIT]),
    ("trade-off", [_START, ("wait", 601)]),
    ("trade-off", [_START, _PROCEED, ("send_pairs", "trade-off")]),
    ("trade-off", [_START, _PROCEED, ("fail", "router_deaf"), _PROCEED, ("recover",)]),
    ("default", [_START, ("backtest", "trade-off"), _WAIT]),
    ("default", [_START, ("backtest", "better"), ("send_pairs", "better", "unlabelled"), _WAIT]),
    ("default", [_START, ("check_refit", "Routine"), _WAIT, *_UNLABELLED]),
    ("default", [_START, ("check_refit", "Routine"), _WAIT, *_UNLABELLED * 3]),
    ("default", [_START, ("check_refit", "Unusual"), _WAIT, *_UNLABELLED]),
    ("guardrail", [_START, ("send_pairs", "suspicious"), _WAIT]),
    ("canary", [_START, ("fail", "stable"), _WAIT, ("wait", 31)]),
    ("canary", [("wait", 5), ("release",), _WAIT, ("show_interface", "unknown"), ("wait", 5)]),
    ("canary", [_START, ("fail", "both"), _WAIT]),
    ("canary", [_START, ("ask", "Pause"), ("release",), _WAIT, ("reapply", 1)]),
    ("canary", [_START, ("finish",)]),
    ("guardrail", [*_PROMOTED, ("send_pairs", "worse")]),
    ("guardrail", [*_PROMOTED, ("send_pairs", "worse"), ("release",), _WAIT]),
    (
        "guardrail",
        [*_PROMOTED, ("edit", "report late harm"), _WAIT, ("send_pairs", "worse"), _WAIT],
    ),
    ("guardrail", [*_PROMOTED, ("relabel", "stable"), _WAIT]),
    ("canary", [_START, ("finish",), ("wait", 31), ("ask", "Undo")]),
    ("timeouts", [_START, ("finish",), ("wait", 31), ("ask", "Undo"), _WAIT]),
]
"""Plans, and moves to a state that chance alone would rarely reach. Events then disturb it."""
_GATES = ("own", "defaults", "defaults", "built-in")


class RolloutMachine(RuleBasedStateMachine):
    """A violation ends its history but not the search, so that one run finds every fault.

    Hypothesis draws the rules and a seed for their arguments, which is cheaper than drawing each.
    """

    def __init__(self, report: Report, batch: str) -> None:
        super().__init__()
        self.report, self.batch, self.deployment = report, batch, None

    @initialize(seed=st.integers())
    def deploy(self, seed: int) -> None:
        self.random = Random(f"{self.batch}/{seed}/{self.report.counts['passes']}")
        self.sequels = self.random.sample(SEQUELS, 6)
        counts, choose = self.report.counts, self.random.choice
        plan, self.opening = choose(SITUATIONS)
        self.history = [(kind := choose((PACKAGE, *KINDS)), plan, choose(_GATES))]
        self.deployment = Deployment(self.report, *self.history[0])
        counts[kind] += 1
        self._play([*choose(([], [], [("edit", "shorten history")])), *self.opening])

    @rule()
    def edit_steps(self) -> None:
        self._happen(("edit", STEP_EDITS, _PLACES))

    @rule()
    def rearrange_steps(self) -> None:
        edits = ("delete step", "duplicate step", "swap steps", "move step", "add approval")
        self._happen(("edit", edits, _PLACES), ("edit", STEP_EDITS, _PLACES))

    @rule()
    def edit_other_fields(self) -> None:
        gates, others = ("edit", GATE_EDITS, _PLACES), ("edit", OTHER_EDITS, _PLACES)
        self._happen(gates, gates, others, others, ("edit", ["suspend"]))

    @rule()
    def apply_manifest(self) -> None:
        self._happen(
            ("edit", STEP_EDITS, _PLACES),
            ("tighten", _TIGHTENINGS, _PLACES),
            ("replace_plan", PLANS),
            ("reapply", (1, 1, 2, 5)),
            ("release", range(3)),
        )

    @rule()
    def request_action(self) -> None:
        timely, late = ("ask", _VERBS, _CLIENTS), ("ask", _VERBS, _CLIENTS, (2, 3, 6))
        self._happen(timely, timely, timely, late, ("ask", ["Pause"]))

    @rule()
    def review_model(self) -> None:
        policy, backtest = ("set_policy", POLICIES), ("backtest", BATCHES)
        others = ("sign_off", SIGN_OFFS), ("show_interface", INTERFACES)
        self._happen(policy, policy, backtest, ("check_refit", ("Routine", "Unusual")), *others)

    @rule()
    def add_evidence(self) -> None:
        pairs = ("send_pairs", BATCHES, ("labelled", "labelled", "unlabelled"))
        self._happen(pairs, pairs, ("relabel", RELABELLINGS), ("send_requests", REQUESTS))

    @rule()
    def disrupt(self) -> None:
        others = ("recover", "restart", "lose_status", "abort_without_storage", "rest")
        self._happen(*[("fail", OUTAGES)] * 4, ("restart", (2, 3)), *zip(others))

    def teardown(self) -> None:
        self._play([("rest",), ("delete",)])

    def _happen(self, *kinds: tuple) -> None:
        """Make one kind of move, given as a method and the choices for each of its arguments."""
        choose = self.random.choice
        if self.deployment and not self.deployment.status.on_trial:
            plan, moves = choose(SITUATIONS)
            other = [("recover",), ("replace_plan", plan), *moves]
            self._play(choose(([], [], self.opening, other, other)))
        method, *choices = choose(kinds)
        self._play([(method, *(choose(list(one)) for one in choices)), *choose(self.sequels)])

    def _play(self, moves: list[Move]) -> None:
        for move in moves if self.deployment else ():
            self.history.append(move)
            self.report.counts["moves"] += 1
            if failure := _make_move(self.deployment, move):
                self.report.add_violation(failure, self.history)
                self.deployment = None
                return


def explore(
    passes: int, seed: int = 0, until: Callable[[Report], object] = lambda _: False, batch: int = 20
) -> Report:
    """Draw histories until they have this many reconcile passes, or a condition holds.

    Both are checked after each batch of histories.
    """
    report = Report()
    settings = hypothesis.settings(
        max_examples=batch,
        stateful_step_count=25,
        deadline=None,
        database=None,
        phases=[hypothesis.Phase.generate],
        suppress_health_check=list(hypothesis.HealthCheck),
    )
    names = (f"{seed}/{number}" for number in count())
    while report.counts["passes"] < passes and not until(report):
        name = next(names)
        factory = hypothesis.seed(name)(partial(RolloutMachine, report, name))
        run_state_machine_as_test(factory, settings=settings)
    return report


def describe_violations(report: Report, *names: str) -> str:
    """Return a short history for each violation of these properties, or of any."""
    found = (one for one in report.violations.items() if not names or one[0][0] in names)
    return "\n".join(f"{failure}: play({shorten(history)})" for failure, history in found)


def _make_move(deployment: Deployment, move: Move) -> tuple[str, str] | None:
    try:
        getattr(deployment, move[0])(*move[1:])
    except ViolationError as error:
        return error.args
    except Exception as error:  # noqa: BLE001 - a crash needs a short history too
        return "crash", repr(error)[:200]
    return None


def play(history: list[Move]) -> tuple[str, str] | None:
    """Return the first violation in a history."""
    deployment = Deployment(Report(), *history[0])
    return next(filter(None, (_make_move(deployment, move) for move in history[1:])), None)


def shorten(history: list[Move]) -> list[Move]:
    """Remove the moves that the violation does not need."""
    failure = play(history)
    for size in (32, 16, 8, 4, 2, 1, 1):
        for start in range(len(history) - size, 0, -size):
            shorter = history[:start] + history[start + size :]
            history = shorter if play(shorter) == failure else history
    return history


@contextmanager
def _replace(module: object, name: str, value: object) -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(module, name, value)
        yield


def always_promote(spec, status, seen):
    """A faulty rule, which proposes the next stage of a promotion whenever there is a candidate."""
    if not (status.stable and status.candidate):
        return None
    return finish_promotion(spec, status, seen) or start_promotion(status, seen.now)


def insert_faulty_rule(position: int) -> AbstractContextManager:
    rules = (*decide.RULES[:position], always_promote, *decide.RULES[position:])
    return _replace(decide, "RULES", rules)


def use_rules(version: int) -> AbstractContextManager:
    """Let an earlier version of the rules decide each pass."""
    return _replace(reconcile, "Observation", partial(Observation, rules=version))
