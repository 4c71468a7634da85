"""Builds a gate's tally from counts of each kind of row, so that any number of pairs is cheap."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import lru_cache
from math import ceil
from typing import Any

import numpy as np
from sluice_core.api.gate import Gate
from sluice_core.api.metric import (
    FLAG_METRICS,
    NUMBER_METRICS,
    SCORE_METRICS,
    WEIGHTED_METRICS,
    Metric,
)
from sluice_core.tally import Tally, TallyQuery
from sluice_judge.e_values import FloatArray
from sluice_judge.pairs import table
from sluice_judge.pairs.measures import MEASURES
from sluice_judge.pairs.reader import REFERENCE_PAIRS
from sluice_judge.pairs.rows import PairPage, PairRows, build_reference

from sluice_operator.simulation.behaviour import Behaviour
from sluice_operator.simulation.population import (
    POSITIVE,
    PRECISION,
    PREVALENCE,
    SIMILAR,
    ClassFigures,
    Classifiers,
    Population,
    Regressors,
    Rows,
    Scorers,
    describe_detectors,
)

GROWTH = 1.15
SIZES = (0, *(round(100 * GROWTH**step) for step in range(135)))
"""The numbers of labelled pairs at which a simulated tally is judged, up to ten billion."""
_MATURE = 2**40
"""An age in seconds that exceeds any maturity."""
_ASSUMED_SETTINGS: Mapping[str, Mapping[str, Any]] = {
    Metric.PINBALL_LOSS: {"quantile": 0.5},
    Metric.TOP_PRECISION: {"capacity": PREVALENCE},
    Metric.CUSTOM_LOSS: {"custom_loss": "prediction != label"},
    **{one: {"weight": "weight", "weighted_metric": Metric.ACCURACY} for one in WEIGHTED_METRICS},
}
"""A rehearsal has no objective, and its rows have no weights."""


class TallyBuilder:
    """Holds what one labelled row of each kind adds to a tally."""

    def __init__(self, metric: str, query: TallyQuery, population: Population) -> None:
        self._measure, self._rows = MEASURES[metric], population.build_rows()
        self._is_numeric = isinstance(population, Regressors)
        self.shares = self._rows.shares
        query = replace(query, is_numeric=self._is_numeric, is_multiclass=False, positive=POSITIVE)
        query = replace(query, **_ASSUMED_SETTINGS.get(metric, {}))
        pages = _split_rows(self._rows, replace(query, default_label=None))
        tallies = (table.tally_page(self._measure, one, 0, Tally()) for one in pages)
        self._sums = np.array([sums for one in tallies for sums in one.cohorts.values()])

    def build(self, counts: FloatArray) -> Tally:
        """Return a tally that replaces all earlier ones, with the rows in one mature cohort."""
        labels, classes = self._rows.labels, {}
        for name in np.unique(labels[counts > 0]).tolist() if self._measure.by_class else ():
            losses = ((counts * (labels == name)) @ self._sums[:, table.LOSSES]).tolist()
            classes[name] = {0: (losses[0], *losses)}
        return Tally(
            now=_MATURE,
            cohorts={0: tuple((counts @ self._sums).tolist())} if counts.any() else {},
            groups={table.CLASSES: classes} if classes else {},
            is_numeric=self._is_numeric,
            is_recount=True,
        )

    def sample(self, level: int, seed: int) -> Tally:
        """Return the tally of the first `SIZES[level]` rows of a random sequence."""
        return self.build(_sample_counts(self, seed)[level])


get_builder = lru_cache(maxsize=256)(TallyBuilder)


@lru_cache(maxsize=32)
def _sample_counts(builder: TallyBuilder, seed: int) -> FloatArray:
    added = np.random.default_rng((seed, 98)).multinomial(np.diff(SIZES, prepend=0), builder.shares)
    return added.cumsum(axis=0, dtype=np.float64)


def _split_rows(rows: Rows, query: TallyQuery) -> Iterator[PairRows]:
    """Yield pages in which each row has a cohort of its own."""
    usual = rows.shares.cumsum().searchsorted((np.arange(REFERENCE_PAIRS) + 0.5) / REFERENCE_PAIRS)
    reference = build_reference(query, rows.predictions[:, usual], rows.confidences[:, usual])
    for start in range(0, len(rows.shares), table.MAX_COHORTS):
        part = slice(start, start + table.MAX_COHORTS)
        count = len(rows.shares[part])
        page = PairPage(
            cursor=0,
            now=0,
            times=np.arange(count) * table.SHORTEST_COHORT_SECONDS,
            delays=np.zeros(count, dtype=np.intp),
            is_new=np.ones(count, dtype=bool),
            predictions=rows.predictions[:, part],
            confidences=rows.confidences[:, part],
            previous_labels=np.full(count, np.nan if query.is_numeric else ""),
            labels=rows.labels[part],
        )
        yield PairRows(page, query, reference)


def get_gate_builder(gate: Gate, population: Population) -> TallyBuilder:
    """Return the builder for a gate's metric, costs and error cap."""
    costs = (gate.costs.false_positive, gate.costs.false_negative) if gate.costs else None
    query = TallyQuery(costs=costs, error_cap=gate.error.highest if gate.error else None)
    return get_builder(gate.metric, query, population)


def choose_population(metric: str, stable: Behaviour, candidate: Behaviour) -> Population:
    """Return the rows on which a metric compares two simulated models."""
    if metric in NUMBER_METRICS:
        return Regressors((stable.mean_error, candidate.mean_error), SIMILAR.spread)
    if metric in SCORE_METRICS:
        return Scorers(stable.prevalence, (stable.auc, candidate.auc), SIMILAR.correlation)
    if metric in FLAG_METRICS:
        loss = stable.recall - candidate.recall
        return describe_detectors(stable.prevalence, stable.recall, PRECISION, SIMILAR, loss)
    half = ClassFigures(0.5, 1 - stable.wrong, candidate.worse, candidate.better)
    return Classifiers((half, half))


def find_usable_seconds(elapsed: float, maturity: float) -> float:
    """Return the length of the cohorts that are mature after a shadow has run for `elapsed`."""
    length = table.find_cohort_length(int(elapsed))
    return max(elapsed - maturity, 0.0) // length * length


def find_verdict_seconds(collecting: float, delay: float, maturity: float, span: int = 1) -> float:
    """Return when a gate can use the pairs of a shadow's first `collecting` seconds.

    With a maturity, pairs count in groups of `span` whole cohorts, which grow with the shadow.
    """
    seconds = collecting + max(delay, maturity)
    while maturity:
        length = span * table.find_cohort_length(int(seconds))
        if (mature := ceil(collecting / length) * length + maturity) <= seconds:
            break
        seconds = mature
    return seconds
