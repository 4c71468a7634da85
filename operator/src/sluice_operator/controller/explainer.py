"""Finds where a candidate is worse, in the background. No pass or rule depends on it."""

import logging
import threading
from collections.abc import Callable, Generator, Iterable
from contextlib import closing, contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from queue import SimpleQueue
from typing import Final

from sluice_core.api.metric import NUMBER_METRICS, Metric
from sluice_core.api.status import MAX_EXPLANATIONS, ExplanationStatus, NotificationStatus
from sluice_core.api.v1alpha1 import Comparison, Gate, Spec
from sluice_core.controller.log import log_fields
from sluice_core.message import get_code
from sluice_core.phase import PauseReason, Phase
from sluice_core.types import GateQuery, Verdict
from sluice_judge.explain.losses import has_row_losses
from sluice_judge.explain.result import Explanation
from sluice_kube.interface import Plain
from sluice_ledger.interface import Ledger

from sluice_operator.controller.audit.sender import OpenLedger
from sluice_operator.controller.workqueue import Key
from sluice_operator.evidence.explained_rows import AttemptRows, explain_failures
from sluice_operator.rollout.concerns import get_concern
from sluice_operator.rollout.follow_up import LATE_HARM, OVERTURNED, find_contradictions
from sluice_operator.rollout.gates import find_harmful_gate, get_verdict
from sluice_operator.rollout.queries import build_queries
from sluice_operator.rollout.scoring import find_scored_harm
from sluice_operator.rollout.status import Status

NOTIFICATION_SECONDS: Final = 5.0
"""How long a notification waits for its explanation."""
_CAUSES: Final = frozenset({"GateHarm", "Inconclusive"})
_LATE: Final = frozenset({OVERTURNED, LATE_HARM})
_PAUSES: Final = frozenset({PauseReason.TRADE_OFF, PauseReason.INCONCLUSIVE, PauseReason.UNPROVEN})

_log = logging.getLogger(__name__)
_Search = tuple[int, Callable[[], Explanation | None]]
"""The number of an attempt, and the function that explains it."""


@dataclass(slots=True, kw_only=True)
class _Results:
    """The explanations of one deployment, by attempt."""

    uid: str
    found: dict[int, ExplanationStatus] = field(default_factory=dict)
    due: _Search | None = None
    """The search to start once a rollback is complete."""
    overturned: int = 0
    """The latest attempt whose promotion late labels have contradicted."""
    done: threading.Event = field(default_factory=threading.Event)
    """Set when the latest search has ended."""


class Explainer:
    """Explains the rollbacks, pauses and overturned promotions that labels or errors cause."""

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
        """Start a search after a pause, a complete rollback, or a finding of late labels."""
        if (results := self._results.get(key)) is None:
            return
        retreat = None if before.phase is Phase.ROLLING_BACK else after.retreat
        cause, late = get_code(retreat.cause) if retreat else "", after.follow_up
        is_paused = after.pause and after.pause.reason in _PAUSES and after.pause != before.pause
        if cause in _CAUSES or (is_paused and not after.retreat):
            results.due = after.attempt, partial(self._explain, key, spec, after)
        elif cause == LATE_HARM and before.phase is Phase.BAKING:
            results.overturned = before.attempt  # the undo has dropped the follow-up
            results.due = before.attempt, partial(self._explain_late, key, spec, before)
        elif late and _get_finding(before, late.attempt) != late.overturned:
            results.overturned = late.attempt
            results.due = late.attempt, partial(self._explain_late, key, spec, after)
        if after.phase is Phase.ROLLING_BACK:
            return  # the search must not take processor time from the rollback
        due, results.due = results.due, None
        if due and (jobs := self._jobs):
            done = results.done = threading.Event()
            jobs.put(partial(self._serve, key, due, results, done))

    def add_summary(self, key: Key, entry: NotificationStatus) -> NotificationStatus:
        """Return a notification with its explanation. Only a receiver's thread may wait for it."""
        if entry.reason not in _CAUSES | _PAUSES | _LATE or not (results := self._results.get(key)):
            return entry
        results.done.wait(NOTIFICATION_SECONDS)
        attempt = results.overturned if entry.reason in _LATE else entry.attempt
        if not (found := results.found.get(attempt)):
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

    def _serve(self, key: Key, due: _Search, results: _Results, done: threading.Event) -> None:
        attempt, search = due
        try:
            if why := search():
                shown = ExplanationStatus(
                    attempt=attempt, summary=why.summary, details=why.to_json()
                )
                kept = [*results.found.items()][1 - MAX_EXPLANATIONS :]
                results.found = dict(kept) | {attempt: shown}
                self._notify(key)
        except Exception as error:  # noqa: BLE001 - an explanation is optional
            text = "%s/%s: cannot explain attempt %d: %s"
            _log.warning(text, *key, attempt, error, extra=log_fields(key))
        finally:
            done.set()

    def _explain(self, key: Key, spec: Spec, status: Status) -> Explanation | None:
        harmful = find_harmful_gate(spec, status)
        if harmful and harmful.metric is Metric.ERROR_RATE and status.candidate:
            name = status.candidate.name
            return self._read(key, lambda ledger: explain_failures(ledger, key[1], name))
        if (gate := _choose_gate(spec, status)) is None:
            return None
        state = status.gates[gate.name]
        if state.backtest and (state.rests_on_backtest or not state.evidence.samples):
            return Explanation.from_json(state.backtest.facts.explanation)
        if not state.evidence.samples:
            return None
        judging = replace(status, phase=Phase.SHADOWING, preview=None)
        query = next(one for one in build_queries(spec, judging) if one.gate == gate.name)
        return self._explain_query(key, query)

    def _explain_late(self, key: Key, spec: Spec, status: Status) -> Explanation | None:
        """Explain the gate that contradicts a promotion, from the rows that it has judged."""
        assert status.follow_up
        names = find_contradictions(spec, status)[0]
        queries = {name: one.query for name, one in status.follow_up.gates.items()}
        is_undone = status.phase is Phase.BAKING and not names  # the status lacks the last pass
        if status.scoring and (is_undone or find_scored_harm(status)):
            queries = {name: one.query for name, one in status.scoring.gates.items()}
        elif status.is_following:
            queries = {one.gate: one for one in build_queries(spec, status, {})}
        found = (queries[one] for one in (*names, *queries) if one in queries)
        query = next((one for one in found if has_row_losses(one.metric)), None)
        return self._explain_query(key, query) if query else None

    def _explain_query(self, key: Key, query: GateQuery) -> Explanation | None:
        if query.comparison is Comparison.PAIRED and query.tally is None:
            return None
        is_numeric = query.metric in NUMBER_METRICS
        rows = partial(AttemptRows, deployment=key[1], gate=query, is_numeric=is_numeric)
        return self._read(key, lambda ledger: rows(ledger=ledger).explain())

    def _read(self, key: Key, read: Callable[[Ledger], Explanation | None]) -> Explanation | None:
        if self._open_ledger is None:
            return None
        with closing(self._open_ledger(key[0])) as ledger:
            return read(ledger)


def _get_finding(status: Status, attempt: int) -> str:
    late = status.follow_up
    return late.overturned if late and late.attempt == attempt else ""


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
