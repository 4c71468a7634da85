"""Tests whether a business metric (KPI) has declined compared with its own history."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

import numpy as np
from pydantic import BaseModel, ConfigDict
from sluice_core.api.modelmonitor import NOT_PROVEN, FigureStatus, Signal
from sluice_core.api.monitor import Direction, Monitor, MonitoredKpi
from sluice_ledger.records import WorthOutcomes
from sluice_package.shares import Floats
from sluice_package.variation import DAY

from sluice_monitor.finding import Finding
from sluice_monitor.performance.alarm import (
    MINOR_FACTOR,
    MONTH,
    Alarm,
    AlarmState,
    Comparison,
    compute_means,
    select_alarming,
    share_variance,
)
from sluice_monitor.performance.history import INTERVAL_ERRORS, MAX_DAYS, MIN_ROWS, History
from sluice_monitor.performance.scores import MAX_NUMBER

ROWS, VALUE, SQUARES, PERIODS = range(4)
"""Window columns. A baseline holds means in them, followed by its independent hours and days."""
LEARNING_SECONDS: Final = 9 * DAY
"""Until a weekend has passed, a decline may be part of a cycle."""
MAX_CYCLE: Final = 0.4
"""A larger decline is not minor, even during `LEARNING_SECONDS`."""


class KpiState(BaseModel):
    """The stored state of one business metric."""

    model_config = ConfigDict(frozen=True)

    definition: str = ""
    """Identifies how the metric is computed. A change resets the state."""
    history: History = History()
    usual: History = History()
    """The same windows as `history`, without the predictions made during alarms."""
    decline: AlarmState = AlarmState()
    suspect: Alarm | None = None
    """A large decline that is not yet proven."""
    past: tuple[float, ...] = ()
    """The baseline, frozen during an alarm so that a lasting decline never becomes the norm."""
    anchor: tuple[float, ...] = ()
    """The best baseline of a full history, so that a slow decline never becomes the norm."""
    is_unreadable: bool = False
    """Whether the latest values were too large to sum."""


def update_kpi(
    state: KpiState, kpi: MonitoredKpi, outcomes: WorthOutcomes, now: float, false_alarms: float
) -> KpiState:
    """Add newly mature predictions. `false_alarms` is this metric's monthly budget."""
    definition = f"{kpi.maturity} {kpi.lowest} {kpi.highest} {kpi.better}"
    if state.definition != definition:
        state = KpiState(definition=definition)
    if not outcomes.count:
        return state
    sums = np.array([[outcomes.count, outcomes.total, outcomes.squares]], dtype=np.float64)
    if not (np.abs(sums) < MAX_NUMBER**2).all():
        return state.model_copy(update={"is_unreadable": True})
    answered_at = now - kpi.maturity.total_seconds()
    times = np.array([answered_at])
    history = state.history.discard_future(answered_at).add(times, sums)
    usual = _get_usual(state).discard_future(answered_at).add(times, sums * (not state.past))
    pasts = np.array([state.past]) if state.past else _list_pasts(usual)
    anchor = state.anchor
    if not state.past:
        anchor, pasts = _apply_anchor(anchor, pasts, usual, kpi)
    comparison = _compare(history, pasts, kpi, false_alarms)
    decline, kept = comparison.update(state.decline), usual.sums.copy()
    past, suspect = state.past if decline.alarm else (), None
    if not decline.alarm:
        is_healthy = history.starts >= decline.cleared_at
        kept[is_healthy] = history.sums[is_healthy]
        suspect = comparison.find_suspect(decline, MAX_CYCLE * np.abs(pasts[:, [VALUE]]))
    elif not past:
        count = len(select_alarming(history, decline.alarm).rows)
        past, kept[:count] = pasts[count - 1].tolist(), 0
    return KpiState(
        definition=definition,
        history=history,
        usual=usual.model_copy(update={"sums": kept}),
        decline=decline,
        suspect=suspect,
        past=past,
        anchor=anchor,
    )


def report_kpis(
    states: Mapping[str, KpiState], spec: Monitor
) -> tuple[Finding, tuple[FigureStatus, ...]]:
    """Return one finding for all KPIs, and the status of each. `states` is keyed by name."""
    if not spec.kpis:
        return _report_gap("NoKpis", "No business metric is configured in `monitor.kpis`."), ()
    known = [(states.get(kpi.name) or KpiState(), kpi) for kpi in spec.kpis]
    findings = [_judge(state, kpi) for state, kpi in known]
    worst = (
        [one for one in findings if one.alarm]
        or [one for one in findings if one.is_suspected]
        or [one for one in findings if one.alarm is None]
        or findings
    )
    together = replace(
        worst[0],
        message=" ".join(one.message for one in worst),
        causes={name: size for one in worst for name, size in one.causes.items()},
        is_minor=all(one.is_minor for one in worst),
    )
    return together, tuple(
        _build_figure(state, kpi, found)
        for (state, kpi), found in zip(known, findings, strict=True)
    )


def _get_usual(state: KpiState) -> History:
    return state.usual if len(state.usual.rows) else state.history


def _list_pasts(usual: History) -> Floats:
    """Return the baseline before each stretch. An empty one gets 1 row, too few to test."""
    has_rows = usual.rows > 0
    rising = usual.select(np.flatnonzero(has_rows)[::-1])
    means = compute_means(rising)[:, VALUE:]
    pasts = np.column_stack([np.cumsum(rising.rows), means, rising.count_periods()])
    earlier = has_rows.sum() - np.cumsum(has_rows)
    pasts = pasts[earlier - 1]
    pasts[earlier == 0, ROWS] = 1
    return np.asarray(pasts)


def _apply_anchor(
    anchor: tuple[float, ...], pasts: Floats, usual: History, kpi: MonitoredKpi
) -> tuple[tuple[float, ...], Floats]:
    """Return the new anchor, and the baselines with it for stretches of a month or more."""
    sign = 1 if kpi.better is Direction.HIGHER else -1
    is_full = len(np.unique(usual.starts // DAY)) >= MAX_DAYS and pasts[0, ROWS] >= MIN_ROWS
    if is_full and (not anchor or _bound(pasts[0], sign) > _bound(np.array(anchor), sign)):
        anchor = tuple(pasts[0].tolist())
    if not anchor:
        return anchor, pasts
    is_long = usual.starts <= usual.ends[0] - MONTH
    is_better = sign * (anchor[VALUE] - pasts[:, VALUE]) > 0
    return anchor, np.where((is_long & is_better)[:, None], anchor, pasts)


def _bound(past: Floats, sign: int) -> float:
    """Return a baseline's worse confidence limit, which one huge value cannot improve."""
    error = np.sqrt(_compute_variances(past[None]).item() / past[ROWS])
    return float(sign * past[VALUE] - INTERVAL_ERRORS * error)


def _compare(history: History, pasts: Floats, kpi: MonitoredKpi, false_alarms: float) -> Comparison:
    means, rows, usual = compute_means(history), pasts[:, [ROWS]], pasts[:, [VALUE]]
    seen, before = _compute_variances(means), _compute_variances(pasts)
    correlations = history.measure_correlations(
        history.sums[:, [VALUE]], history.sums[:, [SQUARES]]
    )
    shared = share_variance(correlations, pasts[:, PERIODS:])
    sign = -1 if kpi.better is Direction.HIGHER else 1
    return Comparison(
        history=history,
        excess=np.where(rows >= MIN_ROWS, sign * (means[:, [VALUE]] - usual), 0),
        margins=max(kpi.min_change, 1e-9) * np.abs(usual),  # rounding is not a decline
        variances=seen,
        expected_variances=before,
        baseline_errors=np.sqrt(np.maximum(seen, before) / rows + before * shared),
        correlations=correlations,
        false_alarms=false_alarms,
        is_baseline_fixed=False,
    )


def _compute_variances(means: Floats) -> Floats:
    return np.asarray(np.maximum(means[:, [SQUARES]] - means[:, [VALUE]] ** 2, 0))


def _judge(state: KpiState, kpi: MonitoredKpi) -> Finding:
    history, name = state.history, repr(kpi.name)
    if state.decline.alarm:
        return _describe_decline(state, kpi, select_alarming(history, state.decline.alarm))
    if state.is_unreadable:
        advice = "Set `lowest` and `highest` for it in `monitor.kpis`."
        return _report_gap("UnreadableValues", f"Values of {name} are too large to sum. {advice}")
    if history.rows.sum() - history.select_latest(MIN_ROWS).rows.sum() < MIN_ROWS:
        count = f"predictions older than its `maturity`: {history.rows.sum():,.0f}"
        return _report_gap(
            "TooFewAnswers", f"{name} has too little history for a baseline ({count})."
        )
    if not history.sums[:, SQUARES].any():
        advice = "Check the name, and send events to the ledger's `/v1/events`."
        return _report_gap("NoEvents", f"No {name} event was recorded for any prediction. {advice}")
    if state.suspect:
        rows, total, _ = select_alarming(history, state.suspect).sums.sum(axis=0)
        return _report_gap(
            NOT_PROVEN,
            f"Not yet proven: {name} is {total / rows:.4g} per prediction over the latest"
            f" {rows:,.0f} predictions, but is usually {_find_usual(state):.4g}. That may be a bad"
            " day or a cycle.",
        )
    message = f"{name} is not proven worse than its usual {_find_usual(state):.4g} per prediction."
    return Finding(signal=Signal.KPI_DECLINE, alarm=False, reason="NoDecline", message=message)


def _describe_decline(state: KpiState, kpi: MonitoredKpi, since: History) -> Finding:
    (rows, total, _), usual = since.sums.sum(axis=0).tolist(), _find_usual(state)
    size = abs(total / rows / usual - 1) if usual else 1.0
    may_be_cycle = float(np.ptp(state.history.ends)) < LEARNING_SECONDS and size < MAX_CYCLE
    message = (
        f"{kpi.name!r} is {total / rows:.4g} per prediction over the latest {rows:,.0f}"
        f" predictions, and was {usual:.4g}"
        f" before{'; its daily and weekly cycles are not known yet' * may_be_cycle}."
    )
    return Finding(
        signal=Signal.KPI_DECLINE,
        alarm=True,
        reason="Declined",
        message=message,
        causes={kpi.name: size},
        is_minor=may_be_cycle or size < MINOR_FACTOR * kpi.min_change,
    )


def _find_usual(state: KpiState) -> float:
    if state.past:
        return state.past[VALUE]
    usual = _get_usual(state)
    is_before = usual.ends < (state.suspect.since if state.suspect else np.inf)
    sums = usual.sums[is_before if usual.rows[is_before].any() else slice(None)].sum(axis=0)
    return float(sums[VALUE] / sums[ROWS])


def _build_figure(state: KpiState, kpi: MonitoredKpi, found: Finding) -> FigureStatus:
    points, message = state.history.merge_to_points(), found.message * (found.alarm is None)
    if not len(points.rows):
        return FigureStatus(name=kpi.name, message=message)
    means = points.sums / points.rows[:, None]
    half = INTERVAL_ERRORS * np.sqrt(_compute_variances(means)[:, 0] / points.rows)
    values = means[:, VALUE]
    return FigureStatus(
        name=kpi.name,
        expected=_find_usual(state),
        measured=points.to_measurements(values, values - half, values + half),
        message=message,
    )


def _report_gap(reason: str, message: str) -> Finding:
    return Finding(signal=Signal.KPI_DECLINE, alarm=None, reason=reason, message=message)
