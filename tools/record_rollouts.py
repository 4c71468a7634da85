"""Record the rollout decisions of a release, so that later releases can test their replay.

This is a pytest plugin. Run it in a checkout of the release, on the tests of the rollout rules:

    PYTHONPATH=tools .venv/bin/pytest -p record_rollouts --passes=passes.jsonl.xz \
        tests/scenarios tests/properties/rollout tests/unit/operator/rollout

It keeps the first pass of each kind, and the last pass in which each test changed its evidence.
Each line of the file has a complete journal entry, its events and the name of its test.
"""

import json
import lzma
from collections.abc import Hashable
from pathlib import Path

import pytest
from sluice_core.api.v1alpha1 import Spec
from sluice_core.message import get_code
from sluice_core.rules_version import CURRENT_RULES
from sluice_core.types import Observation
from sluice_operator.rollout import decide, reconcile
from sluice_operator.rollout.digest import compute_digest
from sluice_operator.rollout.replay import entry_from_dict, entry_to_dict, replay_entries
from sluice_operator.rollout.status import GateState, Status

MAX_LINE_BYTES = 100_000
Pass = tuple[Spec, Status, Observation, decide.Decision]


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the option that names the output file."""
    parser.addoption("--passes", type=Path, required=True, help="the file to append to")


def pytest_configure(config: pytest.Config) -> None:
    """Start recording."""
    config.pluginmanager.register(Recorder(config.getoption("passes")))


class Recorder:
    """Observes every decision of a test run."""

    def __init__(self, path: Path) -> None:
        self._path, self._apply_rules = path, decide.apply_rules
        self._known: set[Hashable] = set()
        self._passes: dict[Hashable, Pass] = {}
        self._lines: list[str] = []
        for module in (decide, reconcile):
            vars(module)["apply_rules"] = self._record

    def _record(self, spec: Spec, before: Status, seen: Observation) -> decide.Decision:
        decision = self._apply_rules(spec, before, seen)
        if seen.rules != CURRENT_RULES:
            return decision
        if (kind := _classify(before, seen, decision)) not in self._known:
            self._known.add(kind)
            self._passes[kind] = spec, before, seen, decision
        elif any(one.tally or one.pairs for one in seen.windows) and decision.status.gates:
            self._passes["last"] = spec, before, seen, decision
        return decision

    def pytest_runtest_logfinish(self, nodeid: str) -> None:
        """Keep the passes of a test that replay. Some tests replace a rule or skip validation."""
        passes, known = self._passes, set(self._known)
        self._passes = {}
        for spec, before, seen, decision in passes.values():
            entry = entry_to_dict(before, spec, seen, compute_digest(decision.status)[:12])
            events = [event.reason for event in decision.events]
            one = {"test": nodeid.rpartition("/")[2][:160], "events": events, "entry": entry}
            line = json.dumps(one, separators=(",", ":"))
            if len(line) <= MAX_LINE_BYTES and _replays(line):
                self._lines.append(line + "\n")
        self._passes, self._known = {}, known
        if len(self._lines) > 500:  # noqa: PLR2004
            self.pytest_sessionfinish()

    def pytest_sessionfinish(self) -> None:
        """Append the passes to the file."""
        with lzma.open(self._path, "at") as file:
            file.writelines(self._lines)
        self._lines = []


def _replays(line: str) -> bool:
    try:
        return next(replay_entries([entry_from_dict(json.loads(line)["entry"])])).equal
    except ValueError:
        return False


def _classify(before: Status, seen: Observation, decision: decide.Decision) -> Hashable:
    after = decision.status
    return (
        before.phase,
        after.phase,
        after.is_external,
        get_code(after.message),
        tuple((event.reason, get_code(event.message)) for event in decision.events),
        tuple(one.verb for one in seen.actions[-1:]),
        frozenset(one.kind for one in after.holds),
        frozenset(filter(None, map(_find_finding, after.gates.values()))),
    )


def _find_finding(state: GateState) -> Hashable:
    paired, past = state.evidence.paired, state.backtest
    concern = state.doubt or (paired and paired.concern) or (past and past.concern)
    return (state.test.metric, state.evidence.verdict, concern) if concern else None
