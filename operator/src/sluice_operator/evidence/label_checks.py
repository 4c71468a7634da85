"""Runs the judge's checks of validity on the latest labels, and adds their results to a window."""

from collections.abc import Callable
from dataclasses import dataclass, replace

import numpy as np
from sluice_core.api.metric import Metric
from sluice_core.tally import ModelObjective
from sluice_core.types import GateQuery, Window
from sluice_judge.pair_evidence import Concern
from sluice_judge.pairs.rows import is_present
from sluice_judge.validity.copies import count_distinct
from sluice_judge.validity.fit import doubt_server
from sluice_judge.validity.flaws import check_labels
from sluice_judge.validity.latest_pairs import LatestPairs
from sluice_judge.validity.rows import LabelledRows
from sluice_ledger.fit import MAX_LABELS, LatestLabels
from sluice_ledger.interface import Ledger
from sluice_ledger.queries import FitQuery

from sluice_operator.evidence.ledger_pairs import PairLog, to_numbers, to_texts
from sluice_operator.rollout.doubts import BOTH, SCORES

RECHECK_SECONDS = 15.0
"""How often all labels are read again. Corrections move no cursor."""
_MIN_RECENT = 500
_NO_ROWS = LabelledRows(to_texts(()), to_texts(()), np.zeros(0))


@dataclass(slots=True)
class _Served:
    cursor: int = 0
    rows: LabelledRows = _NO_ROWS
    due: float = 0.0


def read_rows(found: LatestLabels) -> LabelledRows:
    """Return the rows that have a valid label and prediction."""
    convert = to_numbers if found.is_numeric else to_texts
    labels, predictions = convert(found.labels), convert(found.predictions)
    rows = LabelledRows(labels, predictions, np.array(found.confidences, dtype=float))
    return rows.take(np.flatnonzero(is_present(labels) & is_present(predictions)))


class LabelChecks:
    """The labelled rows of one attempt. A restarted operator reads them again."""

    def __init__(self, rollout: str, clock: Callable[[], float]) -> None:
        self.rollout, self._clock = rollout, clock
        self._served: dict[str, _Served] = {}
        self._pairs: dict[tuple[str, int, ModelObjective], LatestPairs] = {}
        self._found: dict[str, tuple[GateQuery, Concern | None, int]] = {}

    def explain(
        self, ledger: Ledger, name: str, gate: GateQuery, window: Window, log: PairLog
    ) -> Window:
        """Call this after reading the window, so that the checks include the window's labels."""
        assert gate.objective
        if gate.checks_stable not in {"", BOTH}:
            self._read(ledger, name, gate.stable)
        if not (window.tally and gate.tally):
            self._read(ledger, name, gate.candidate)
        doubt, distinct = self._check_served(ledger, name, gate, gate.objective)
        if not (window.tally and gate.tally):
            return replace(window, doubt=doubt.value if doubt else "", distinct=distinct)
        key = gate.stable, window.tally.since, gate.objective
        pairs = self._pairs.setdefault(key, LatestPairs(window.tally.since, gate.objective))
        is_behind = pairs.read(log.open(ledger, name, gate, {}))
        # A default label means that only unusual outcomes are reported.
        has_all_outcomes = gate.tally.default_label is None
        found = pairs.list_concerns(checks_fit=bool(gate.checks_stable)) * has_all_outcomes
        doubt = doubt or next(iter(found), None)
        tally = replace(
            window.tally,
            repeats=pairs.repeats,
            ranking_loss=pairs.ranking_loss if gate.metric == Metric.RANKING else 0.0,
            is_partial=window.tally.is_partial or is_behind,
        )
        return replace(window, doubt=doubt.value if doubt else "", tally=tally)

    def _check_served(
        self, ledger: Ledger, name: str, gate: GateQuery, objective: ModelObjective
    ) -> tuple[Concern | None, int]:
        """Return the doubt about the rows that clients received, and their `count_distinct`."""
        query = replace(gate, cursor="", review=None, copies=None)
        if (known := self._found.get(gate.gate)) and known[0] == query:
            return known[1:]
        doubt, distinct = None, 0
        if gate.checks_stable not in {"", BOTH}:
            rows = self._served[gate.stable].rows
            unknown = np.full(len(rows.labels), np.nan)
            doubt = doubt_server(
                rows if gate.checks_stable == SCORES else rows._replace(confidences=unknown)
            )
        if not gate.tally:
            rows = self._served[gate.candidate].rows
            distinct = count_distinct([rows])
            if not doubt and gate.checks_stable and check_labels([rows, rows], objective):
                # Stable's older labels say nothing about those of this attempt.
                count = max(len(rows.labels), _MIN_RECENT)
                stable = self._read(ledger, name, gate.stable).take(slice(count))
                flaw = check_labels([stable, rows], objective)
                doubt = flaw.concern if flaw else None
        self._found[gate.gate] = query, doubt, distinct
        return doubt, distinct

    def _read(self, ledger: Ledger, name: str, revision: str) -> LabelledRows:
        """Return a revision's latest labelled rows. Many are read again only when that is due."""
        served = self._served.setdefault(revision, _Served())
        is_due = self._clock() >= served.due
        if is_due or len(served.rows.labels) < MAX_LABELS // 2:
            cursor = 0 if is_due else served.cursor
            found = ledger.query(FitQuery(deployment=name, revision=revision, cursor=cursor))
            if found.labels:
                served.rows = read_rows(found)
                served.cursor, served.due = found.cursor, self._clock() + RECHECK_SECONDS
                self._found.clear()
        return served.rows
