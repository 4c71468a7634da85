"""Checks the validity of the latest labels and predictions, and adds the results to a window."""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, replace
from itertools import compress
from math import sqrt

import numpy as np
from sluice_core.api.metric import Metric
from sluice_core.tally import ModelObjective
from sluice_core.types import GateQuery, Window
from sluice_judge.pair_evidence import Concern
from sluice_judge.pairs.rows import is_present
from sluice_judge.validity.flaws import check_labels, doubt_server
from sluice_judge.validity.latest_pairs import LatestPairs
from sluice_judge.validity.rows import LabelledRows, count_distinct
from sluice_ledger.interface import Ledger
from sluice_ledger.label_diagnostics import MAX_LABELS, LatestLabels
from sluice_ledger.queries import FitQuery, PairLogQuery, PredictedClassesQuery

from sluice_operator.evidence.ledger_pairs import PairLog, to_numbers, to_texts
from sluice_operator.rollout.doubts import BOTH, SCORES

RECHECK_SECONDS = 15.0
"""How often all labels are read again. Corrections move no cursor."""
_MIN_RECENT = 500
_NO_ROWS = LabelledRows(to_texts(()), to_texts(()), np.zeros(0))

MIN_MISSING, MIN_DEVIATIONS = 5, 5
MAX_REQUESTS_PER_ROW = 200
COMPLETE_SHARE = 0.9
MAX_LOSS, MAX_LOSS_WITH_GAPS = 0.1, 0.5
"""Shares of a class's pairs. The rows of a gap may have had another mix of classes."""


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


class ClassCoverage:
    """Counts stable's rows and the pairs after a cursor, by the class that stable predicted.

    It finds a class whose rows a shadow fails to predict. Quality gates see only pairs, and the
    failures on a rare class stay below the limit for errors.
    """

    def __init__(self, name: str, stable: str, candidate: str, since: int) -> None:
        self.start = self._query = PairLogQuery(
            deployment=name, stable=stable, candidate=candidate, cursor=since, since=since
        )
        self._cursor, self._rows, self._pairs = since, Counter[str](), Counter[str]()

    def skip(self, position: int) -> str:
        """Leave out the rows up to a position in the ledger, and describe any earlier gap."""
        self._cursor, self._query = position, replace(self._query, cursor=position, since=position)
        return describe_gap(self._rows, self._pairs)

    def find_gap(self, ledger: Ledger, requests: int = 0) -> str:
        """Read the new rows, and describe a class with far fewer pairs than the others, if any."""
        new = ledger.query(
            PredictedClassesQuery(
                deployment=self.start.deployment, revision=self.start.stable, cursor=self._cursor
            )
        )
        self._rows.update(dict(new.counts))
        self._cursor, has_more = new.cursor, True
        while has_more:
            page = ledger.query(self._query)
            self._pairs.update(compress(page.stable, page.is_new))
            self._query, has_more = replace(self._query, cursor=page.cursor), page.has_more
        if 0 < self._rows.total() * MAX_REQUESTS_PER_ROW < requests:
            return (
                f"stable has recorded almost none of {requests:,} requests; check that each has its"
                " own ID, in x-request-id or request.id, because a repeated ID counts once,"
                " and that the ledger is writable"
            )
        return describe_gap(self._rows, self._pairs)


def describe_gap(rows: Counter[str], pairs: Counter[str]) -> str:
    """Compare each class with the others, so that sampling and delays are no finding."""
    all_rows, all_pairs = rows.total(), (pairs & rows).total()
    for name, count in sorted(rows.items()):
        if pairs[name] >= count or (others := all_rows - count) < MIN_MISSING:
            continue
        share, pooled = (all_pairs - pairs[name]) / others, all_pairs / all_rows
        noise = sqrt(count * pooled * (1 - pooled) * all_rows / others)
        allowed = count * share * (MAX_LOSS if share >= COMPLETE_SHARE else MAX_LOSS_WITH_GAPS)
        if count * share - pairs[name] >= max(MIN_MISSING, MIN_DEVIATIONS * noise, allowed):
            return (
                f"the candidate has no prediction for {count - pairs[name]:,} of the {count:,} rows"
                f" for which stable predicts {name!r}, compared with {1 - share:.0%} of the other"
                " rows; fix its failures, and apply it as a new version"
            )
    return ""
