"""Draws whole days or groups from a table, and judges them as a backtest or as a shadow."""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import NamedTuple

import numpy as np
from real_models import DAY, Traffic
from scipy.special import stdtrit
from shadow_rollout import SimulatedPairLog, SimulatedPairs
from sluice_core.tally import Tally
from sluice_core.types import GateQuery, Verdict, Window
from sluice_judge.e_values import FloatArray
from sluice_judge.evidence import Evidence
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.pair_evidence import Concern
from sluice_judge.pairs.rows import Places
from sluice_judge.pairs.update import update_pairs
from sluice_judge.tables import PairTable
from sluice_judge.update import update
from sluice_ledger.pair_log import USER_BUCKETS

HOUR, SHADOW_DAYS = 3_600, 28
CONSECUTIVE, RANDOM, INDEPENDENT = LAYOUTS = ("consecutive", "random", "independent")
_LOOK_DAYS = (*range(1, 11), 12, 14, 17, 21, 24, SHADOW_DAYS)
LOOK_HOURS = sorted((0.5, 1, 2, 3, 5, 8, 12, 18, 36, *(24 * day for day in _LOOK_DAYS)))


class Draw(NamedTuple):
    """The rows of one run."""

    rows: Places
    units: Places
    """Each row's day or group, counted from 0."""
    times: Places | None


class Outcome(NamedTuple):
    """The first verdict of one run."""

    verdict: Verdict
    hours: float = 0.0
    pause_hours: float = np.inf
    """When the gate first had a concern that pauses a rollout."""


def list_units(traffic: Traffic) -> list[Places]:
    """Return the rows of each day or group."""
    keys = traffic.groups if traffic.times is None else traffic.times // DAY
    assert keys is not None
    return np.split(np.argsort(keys, kind="stable"), np.bincount(keys - keys.min()).cumsum()[:-1])


def draw_rows(traffic: Traffic, units: list[Places], layout: str, size: int, seed: int) -> Draw:
    """Draw units with replacement. Consecutive days wrap around, so all rows are equally likely."""
    rng = np.random.default_rng([seed, size])
    chosen = rng.integers(len(units), size=size)
    start = chosen[0]
    if traffic.times is not None:
        days = start + np.arange(size)
        chosen = days % len(units) if layout == CONSECUTIVE else chosen // 7 * 7 + days % 7
    rows = np.concatenate([units[one] for one in chosen])
    keys, times = np.arange(size).repeat([len(units[one]) for one in chosen]), None
    if traffic.times is None:
        order = np.argsort(rows, kind="stable")
        rows, keys = rows[order], keys[order]
    else:
        times = (traffic.times[0] // DAY + start + keys) * DAY + traffic.times[rows] % DAY
    if layout == INDEPENDENT:
        rows = rng.integers(len(traffic.truth), size=len(rows))
    return Draw(rows, keys, times)


def tally_table(traffic: Traffic, model: str, draw: Draw) -> Tally:
    """Return the sums of a backtest."""
    labels, predictions, confidences = traffic.select(model, draw.rows)
    table = PairTable(
        labels=labels,
        predictions=predictions,
        confidences=confidences,
        hashes=np.random.default_rng(0).integers(2**64, size=len(labels), dtype=np.uint64),
        times=None if draw.times is None else draw.times.astype(float),
        groups=(draw.units + 1).astype(np.uint64) if draw.times is None else None,
    )
    return table.tally(traffic.metric, traffic.query)


def read_windows(traffic: Traffic, model: str, draw: Draw, seed: int) -> Iterator[Window]:
    """Yield the window of each look at a shadow whose labels arrive immediately.

    It starts at a random row of the first day. Rows without times are spread evenly over 28 days.
    """
    rng, rows, users = np.random.default_rng(seed), draw.rows, None
    if draw.times is None:
        times = np.arange(len(rows)) * SHADOW_DAYS * DAY // len(rows)
        users = rng.integers(USER_BUCKETS, size=draw.units.max() + 1)[draw.units] + 1
    else:
        first = rng.integers((draw.units == draw.units[0]).sum())
        rows, times = rows[first:], draw.times[first:] - draw.times[first]
    labels, predictions, confidences = traffic.select(model, rows)
    pairs = SimulatedPairs(
        times=times,
        predictions=predictions,
        confidences=confidences,
        labels=labels,
        delays=np.zeros(len(rows)),
        users=users,
    )
    query = GateQuery(
        gate="quality",
        metric=traffic.metric,
        comparison="Paired",
        stable="stable",
        candidate=model,
        tally=traffic.query,
        since=0,
    )
    log = SimulatedPairLog(pairs)
    for hours in LOOK_HOURS:
        window = log.window(query, int(hours * HOUR))
        assert window.tally, window.error
        query = replace(query, cursor=window.cursor)
        yield window


def judge_table(test: GateHypotheses, tally: Tally) -> Outcome:
    """Return the verdict of a backtest."""
    evidence = update_pairs(test, Evidence(), tally, 0.0)
    return Outcome(evidence.verdict, pause_hours=0.0 if _is_paused(evidence) else np.inf)


def judge_shadow(test: GateHypotheses, windows: Iterable[Window]) -> Outcome:
    """Return the first verdict of a shadow. Mirroring continues during a pause."""
    evidence, pause_hours = Evidence(), np.inf
    for hours, window in zip(LOOK_HOURS, windows, strict=True):
        evidence = update(test, evidence, window)
        if _is_paused(evidence):
            pause_hours = min(pause_hours, hours)
        if evidence.verdict is not Verdict.INCONCLUSIVE:
            return Outcome(evidence.verdict, hours, pause_hours)
    return Outcome(Verdict.INCONCLUSIVE, np.inf, pause_hours)


def _is_paused(evidence: Evidence) -> bool:
    return evidence.paired is not None and evidence.paired.concern not in {None, Concern.SUSPECTED}


def run_t_test(test: GateHypotheses, losses: FloatArray, draw: Draw) -> Outcome:
    """Return the verdict of t-tests on the sums of days or groups, with the gate's limits."""
    extra, scale = (np.bincount(draw.units, one[draw.rows]) for one in losses)
    count = len(extra)
    for verdict, sums, alpha in (
        (Verdict.HARM, extra - test.tolerance * scale, test.alpha_harm),
        (Verdict.SAFE, test.margin * scale - extra, test.alpha_safe),
    ):
        if count > 1 and sums.mean() * count**0.5 > stdtrit(count - 1, 1 - alpha) * sums.std(
            ddof=1
        ):
            return Outcome(verdict)
    return Outcome(Verdict.INCONCLUSIVE)
