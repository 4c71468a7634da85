"""Finds where a candidate is worse, in the background. No pass or rule depends on it."""

import logging
import threading
from collections.abc import Callable, Generator, Iterable
from contextlib import closing, contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from queue import SimpleQueue
from typing import Final

from sluice_core.api.metric import NUMBER_METRICS
from sluice_core.api.status import MAX_EXPLANATIONS, ExplanationStatus, NotificationStatus
from sluice_core.api.v1alpha1 import Comparison, Gate, Spec
from sluice_core.controller.log import log_fields
from sluice_core.message import get_code
from sluice_core.phase import PauseReason, Phase
from sluice_core.types import Verdict
from sluice_judge.explain.losses import has_row_losses
from sluice_judge.explain.result import Explanation
from sluice_kube.interface import Plain

from sluice_operator.controller.audit.sender import OpenLedger
from sluice_operator.controller.workqueue import Key
from sluice_operator.evidence.explained_rows import AttemptRows
from sluice_operator.rollout.concerns import get_concern
from sluice_operator.rollout.gates import find_harmful_gate, get_verdict
from sluice_operator.rollout.queries import build_queries
from sluice_operator.rollout.status import Status

NOTIFICATION_SECONDS: Final = 5.0
"""How long a notification waits for its explanation."""
_CAUSES: Final = frozenset({"GateHarm", "Inconclusive"})
_PAUSES: Final = frozenset({PauseReason.TRADE_OFF, PauseReason.INCONCLUSIVE, PauseReason.UNPROVEN})

_log = logging.getLogger(__name__)


@dataclass(slots=True, kw_only=True)
class _Results:
    """The explanations of one deployment, by attempt."""

    uid: str
    found: dict[int, ExplanationStatus] = field(default_factory=dict)
    due: tuple[Spec, Status] | None = None
    """The decision to explain once its rollback is complete."""
    done: threading.Event = field(default_factory=threading.Event)
    """Set when the latest search has ended."""


class Explainer:
    """Explains each rollback and pause that labels have caused, or have not prevented."""

    def __init__(
        self, open_ledger: OpenLedger | None = None, notify: Callable[[Key], None] = lambda _: None
    ) -> None:
        self._open_ledger, self._notify = open_ledger, notify
        self._results: dict[Key, _Results] = {}
        self._jobs: SimpleQueue[Callable[[], None] | None] | None = None

    def observe(self, key: Key, uid: str, stored: Plain) -> tuple[ExplanationStatus, ...]:
        """Return the explanations for a deployment's status, given the status that it has."""
        if key not in self._results or self._results[key].uid != uid:
            self._results[key] = _Results(uid=uid)
            self._results[key].done.set()
        earlier = map(ExplanationStatus.model_validate, stored.get("explanations", ()))
        found = {one.attempt: one for one in earlier} | self._results[key].found
        return tuple(found[one] for one in sorted(found)[-MAX_EXPLANATIONS:])

    def forget(self, key: Key) -> None:
        """Drop the results of a deleted deployment."""
        self._results.pop(key, None)

    def note(self, key: Key, spec: Spec, before: Status, after: Status) -> None:
        """Start a search if a rollout has just paused, or if its candidate has lost all traffic."""
        if (results := self._results.get(key)) is None:
            return
        if after.phase is Phase.ROLLING_BACK:
            if after.retreat and before.phase is not Phase.ROLLING_BACK:
                results.due = (spec, after) if get_code(after.retreat.cause) in _CAUSES else None
            return  # the search must not take processor time from the rollback
        if after.pause and after.pause.reason in _PAUSES and after.pause != before.pause:
            results.due = spec, after
        due, results.due = results.due, None
        if due and (jobs := self._jobs):
            done = results.done = threading.Event()
            jobs.put(partial(self._serve, key, *due, results, done))

    def add_summary(self, key: Key, entry: NotificationStatus) -> NotificationStatus:
        """Return a notification with its explanation. Only a receiver's thread may wait for it."""
        if entry.reason not in _CAUSES | _PAUSES or not (results := self._results.get(key)):
            return entry
        results.done.wait(NOTIFICATION_SECONDS)
        if not (found := results.found.get(entry.attempt)):
            return entry
        return entry.model_copy(update={"message": f"{entry.message.rstrip('.')}. {found.summary}"})

    @contextmanager
    def run(self) -> Generator[None]:
        """Work in the background for the duration of the block."""
        jobs = self._jobs = SimpleQueue()
        work = iter(jobs.get, None)
        threading.Thread(target=_run_all, args=(work,), name="explainer", daemon=True).start()
        try:
            yield
        finally:
            self._jobs = None
            jobs.put(None)

    def _serve(
        self, key: Key, spec: Spec, status: Status, results: _Results, done: threading.Event
    ) -> None:
        try:
            if why := self._explain(key, spec, status):
                shown = ExplanationStatus(
                    attempt=status.attempt, summary=why.summary, details=why.to_json()
                )
                kept = [*results.found.items()][1 - MAX_EXPLANATIONS :]
                results.found = dict(kept) | {status.attempt: shown}
                self._notify(key)
        except Exception as error:  # noqa: BLE001 - an explanation is optional
            text = "%s/%s: cannot explain attempt %d: %s"
            _log.warning(text, *key, status.attempt, error, extra=log_fields(key))
        finally:
            done.set()

    def _explain(self, key: Key, spec: Spec, status: Status) -> Explanation | None:
        if (gate := _choose_gate(spec, status)) is None:
            return None
        state = status.gates[gate.name]
        if state.backtest and (state.rests_on_backtest or not state.evidence.samples):
            return Explanation.from_json(state.backtest.facts.explanation)
        if self._open_ledger is None or not state.evidence.samples:
            return None
        judging = replace(status, phase=Phase.SHADOWING, preview=None)
        query = next(one for one in build_queries(spec, judging) if one.gate == gate.name)
        if gate.comparison is Comparison.PAIRED and query.tally is None:
            return None
        with closing(self._open_ledger(key[0])) as ledger:
            is_numeric = gate.metric in NUMBER_METRICS
            rows = AttemptRows(ledger=ledger, deployment=key[1], gate=query, is_numeric=is_numeric)
            return rows.explain()


def _run_all(jobs: Iterable[Callable[[], None]]) -> None:
    for job in jobs:
        job()


def _choose_gate(spec: Spec, status: Status) -> Gate | None:
    """Return the gate on labels that has a finding, or else an undecided one."""
    harmful = find_harmful_gate(spec, status)
    gates = [
        one
        for one in ([harmful] if harmful else spec.gates)
        if has_row_losses(one.metric) and one.name in status.gates
    ]
    return min(
        gates,
        key=lambda one: (
            get_concern(one, status.gates[one.name]) is None,
            not (status.gates[one.name].evidence.samples or status.gates[one.name].backtest),
            get_verdict(status, one.name) is Verdict.SAFE,
        ),
        default=None,
    )
