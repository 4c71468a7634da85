"""Detects a previous model that records no predictions for its mirrored requests."""

from collections.abc import Callable
from dataclasses import dataclass, replace

from sluice_core.tally import Unpaired
from sluice_core.types import GateQuery, Window
from sluice_ledger.interface import Ledger
from sluice_ledger.queries import PairedPredictionsQuery, PredictedClassesQuery

from sluice_operator.rollout.status import ALL_TRAFFIC

MIN_EXPECTED, MIN_SHARE = 50, 0.5
"""Each result covers at least so many mirrored rows, of which this share needs a prediction."""
SAMPLE_SECONDS = 3600.0
"""If only a sample is mirrored, each result covers this long, as a request can have many rows."""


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
