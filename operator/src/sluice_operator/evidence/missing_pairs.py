"""Finds out why Paired gates get no pairs."""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace

from sluice_core.api.metric import TALLY_METRICS
from sluice_core.api.v1alpha1 import Comparison
from sluice_core.tally import Unpaired
from sluice_core.types import GateQuery, Window
from sluice_judge.pairs.unpaired import has_labels
from sluice_ledger.errors import LedgerError
from sluice_ledger.interface import Ledger
from sluice_ledger.label_diagnostics import Pairing
from sluice_ledger.queries import PairedPredictionsQuery, PairingQuery, PredictedClassesQuery

from sluice_operator.rollout.status import ALL_TRAFFIC

CHECK_SECONDS = 15.0
"""The time between checks. Two in a row must agree, because a label can overtake its prediction."""
MIN_LABELS = 10
"""Fewer labels could be strays."""

MIN_EXPECTED, MIN_SHARE = 50, 0.5
"""Each result covers at least so many mirrored rows, of which this share needs a prediction."""
SAMPLE_SECONDS = 3600.0
"""If only a sample is mirrored, each result covers this long, as a request can have many rows."""


@dataclass(slots=True, kw_only=True)
class _Attempt:
    rollout: tuple[str, str]
    query: PairingQuery
    due: float
    is_paired: bool = False
    suspected: Unpaired | None = None
    confirmed: Unpaired | None = None


class PairingChecks:
    """Adds the cause to windows. The gates of a deployment share each check."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._attempts: dict[tuple[str, bool], _Attempt] = {}

    def explain(self, ledger: Ledger, name: str, gate: GateQuery, window: Window) -> Window:
        """Return the window, with the cause if labels arrive but do not pair."""
        needs_pairs = gate.comparison == Comparison.PAIRED and gate.metric in TALLY_METRICS
        if not (needs_pairs and gate.is_mirrored and (gate.only_copies or gate.is_split)):
            return window
        attempt = self._find_attempt(name, gate, window)
        attempt.is_paired |= _has_labelled_pairs(window)
        if not attempt.is_paired and self._clock() >= attempt.due:
            attempt.due = self._clock() + CHECK_SECONDS
            with suppress(LedgerError):  # the counts are valid without an explanation
                found = ledger.query(attempt.query)
                is_mirrored = gate.only_copies or attempt.suspected is Unpaired.DIFFERENT_IDS
                cause = _find_cause(found, is_mirrored=is_mirrored)
                attempt.confirmed = cause if cause is attempt.suspected else None
                attempt.suspected, attempt.is_paired = cause, bool(found.paired)
        return window if attempt.is_paired else replace(window, unpaired=attempt.confirmed)

    def _find_attempt(self, name: str, gate: GateQuery, window: Window) -> _Attempt:
        """Only a tally stores its start, so after a restart other gates check only new labels."""
        key, rollout = (name, window.tally is None), (gate.rollout, gate.candidate)
        known = self._attempts.get(key)
        if known is None or known.rollout != rollout or not gate.cursor:
            query = PairingQuery(
                deployment=name,
                stable=gate.stable,
                candidate=gate.candidate,
                cursor=window.tally.since if window.tally else int(window.cursor),
                since=window.tally.since if window.tally else 0,
            )
            due = self._clock() + CHECK_SECONDS
            known = self._attempts[key] = _Attempt(rollout=rollout, query=query, due=due)
        return known


def _has_labelled_pairs(window: Window) -> bool:
    if window.tally:
        return has_labels(window.tally)
    return bool((window.pairs and window.pairs.total) or (window.worth and window.worth[0].count))


def _find_cause(found: Pairing, *, is_mirrored: bool) -> Unpaired | None:
    own = found.earlier + found.single
    if own + found.unmatched < MIN_LABELS:
        return None
    if is_mirrored and found.has_stable and found.has_candidate and not found.has_pairs:
        return Unpaired.DIFFERENT_IDS
    if own < MIN_LABELS:
        return Unpaired.UNMATCHED if found.unmatched > own + found.others else None
    if found.single < MIN_LABELS:
        return Unpaired.EARLIER
    return Unpaired.NOT_MIRRORED if found.has_candidate else Unpaired.NO_SHADOW


@dataclass(frozen=True, slots=True, kw_only=True)
class _Period:
    terms: tuple[str, int]
    cursor: int
    since: float
    had_gap: bool = False
    """The result of the period before."""


class ScoringGaps:
    """Compares the pairs with stable's predictions. A restarted operator starts again."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._periods: dict[tuple[str, str], _Period] = {}

    def explain(self, ledger: Ledger, name: str, gate: GateQuery, window: Window) -> Window:
        """Return the window, marked as unpaired if most mirrored rows lack a prediction."""
        key, terms, now = (name, gate.gate), (gate.rollout, gate.mirror_percent), self._clock()
        period = self._periods.get(key)
        if period is None or period.terms != terms:
            period = _Period(terms=terms, cursor=ledger.last_arrival(), since=now)
        elif gate.mirror_percent == ALL_TRAFFIC or now - period.since >= SAMPLE_SECONDS:
            served = ledger.query(
                PredictedClassesQuery(
                    deployment=name, revision=gate.candidate, cursor=period.cursor
                )
            )
            rows = served.rest + sum(count for _, count in served.counts)
            if (expected := rows * gate.mirror_percent / ALL_TRAFFIC) >= MIN_EXPECTED:
                pairs = ledger.query(
                    PairedPredictionsQuery(
                        deployment=name,
                        stable=gate.stable,
                        candidate=gate.candidate,
                        cursor=period.cursor,
                    )
                )
                has_gap = pairs.same + pairs.different < MIN_SHARE * expected
                period = _Period(terms=terms, cursor=served.cursor, since=now, had_gap=has_gap)
        self._periods[key] = period
        return replace(window, unpaired=Unpaired.NO_SHADOW) if period.had_gap else window
