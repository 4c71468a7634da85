"""Describes the monitor's findings in plain words, for the terminal and for pages."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Final

from sluice_core.api.incident import Incident, IncidentState, IncidentStatus
from sluice_core.api.modelmonitor import (
    DATA_SIGNALS,
    INFORMATIONAL,
    NOT_PROVEN,
    ColumnStatus,
    FigureStatus,
    Measurement,
    MonitorStatus,
    Signal,
    SkewShares,
    rank_column,
)
from sluice_core.text import format_count

if TYPE_CHECKING:
    from sluice_monitor.finding import Finding

Row = tuple[str, ...]
ALARM, SUSPECTED, INFO, OK, UNKNOWN = "alarm", "suspected", "info", "ok", "unknown"
SIGNAL_HEAD = ("signal", "state", "finding")
COLUMN_HEAD = ("column", "state", "drift", "importance", "largest difference")
FIGURE_HEAD = ("metric", "value (90% interval)", "expected", "rows", "as of")
SEGMENT_HEAD = ("column", "segment", "state", "measured", "hold-out", "labels", "note")
EARLIER_HEAD = ("earlier model", "state", "served until", "labels", "finding")
SKEW_HEAD = ("revision", "feature", "equal", "lag", "unknown", "wrong", "rows")
SKEW_EXAMPLE_HEAD = ("revision", "wrong feature", "key", "at", "served", "offline")
TIMELINE_HEAD = ("when", "who", "what", "message")
_STATES = {"True": ALARM, "Unknown": UNKNOWN, "False": OK}
STATES_BY_REASON = {NOT_PROVEN: SUSPECTED, INFORMATIONAL: INFO}
_URGENCY = (ALARM, SUSPECTED, INFO, UNKNOWN, OK)
_WHOLE_FROM = 1000

SIGNAL_TITLES: Final[dict[str, str]] = {
    Signal.APPROVAL_LAPSED: "Approval",
    Signal.OVERRIDE: "Emergency override",
    Signal.OVERTURNED: "Promotion",
    Signal.DECAY: "Prediction quality",
    Signal.KPI_DECLINE: "Business metrics",
    Signal.FEATURE_SKEW: "Feature skew",
    Signal.REFUSED_ROWS: "Rejected rows",
    Signal.LABEL_SHIFT: "Label shift",
    Signal.INPUT_DRIFT: "Input drift",
    Signal.ANSWER_DRIFT: "Prediction drift",
    Signal.SILENCE: "Traffic",
    Signal.STALE: "Model age",
}
QUALITY_SIGNALS: Final = frozenset({Signal.REFUSED_ROWS, Signal.SILENCE})
_ALARMS: Final[dict[str, str]] = {
    Signal.APPROVAL_LAPSED: "The serving model is no longer approved.",
    Signal.OVERRIDE: "An emergency override is in effect.",
    Signal.OVERTURNED: "Late labels contradict the last promotion.",
    Signal.DECAY: "Predictions have become worse.",
    Signal.KPI_DECLINE: "A business metric has declined.",
    Signal.FEATURE_SKEW: "Served features differ from those in training.",
    Signal.REFUSED_ROWS: "Requests have invalid rows.",
    Signal.LABEL_SHIFT: "The labels differ from what the predictions imply.",
    Signal.ANSWER_DRIFT: "Predictions have drifted.",
    Signal.SILENCE: "Requests have stopped arriving.",
    Signal.STALE: "The model is older than its maximum age.",
}
_HARMS: Final = (
    Signal.DECAY,
    Signal.OVERTURNED,
    Signal.KPI_DECLINE,
    Signal.REFUSED_ROWS,
    Signal.FEATURE_SKEW,
)
"""The signals that show that clients get worse predictions, or none."""
_EFFECTS: Final = {
    ALARM: ", and predictions have become worse.",
    SUSPECTED: ", and predictions may have become worse.",
    OK: ", but the labels so far do not prove that predictions are worse.",
}
_UNDECIDED: Final = {
    "Unverified": "There is no alarm, but the labels do not verify prediction quality.",
    "Waiting": "There is not enough data to assess this model yet.",
    "Outdated": "These findings are out of date.",
    "Unwatched": "This deployment is not being monitored.",
}
_GAP_BINS: Final = {"(missing)": "Missing values", "(new)": "New categories"}
_MAX_NAMES: Final = 3


def format_time(moment: datetime | None) -> str:
    """Format a time in UTC, to the minute."""
    return f"{moment.astimezone(UTC):%Y-%m-%d %H:%M} UTC" if moment else "-"


def format_number(value: float | None) -> str:
    """Format a number to three significant digits, or as an integer if it is large."""
    if value is None:
        return "-"
    return f"{value:,.0f}" if abs(round(value, 0)) >= _WHOLE_FROM else f"{value:.3g}"


def format_traffic(status: MonitorStatus) -> str:
    """Describe the traffic that the findings are based on."""
    last = f", latest at {format_time(status.last_row_at)}" if status.last_row_at else ""
    if status.last_event_time:
        last += f" (event time {format_time(status.last_event_time)})"
    return f"{format_count(status.rows, 'row')}{last}; checked {format_time(status.checked_at)}"


def format_signals(status: MonitorStatus, *, is_outdated: bool) -> list[Row]:
    """Return one row per signal, alarms first. A signal without a condition is unknown, not OK."""
    rows: dict[str, Row] = {one.value: (one.value, UNKNOWN, "not checked") for one in DATA_SIGNALS}
    if not status.kpis:
        del rows[Signal.KPI_DECLINE]
    del rows[Signal.FEATURE_SKEW]  # only a model with feature views has this condition
    for one in status.conditions:
        state = STATES_BY_REASON.get(one.reason, _STATES[one.status])
        rows[one.type] = (one.type, state, one.message or one.reason)
    ranked = sorted(rows.values(), key=lambda row: _URGENCY.index(row[1]))
    return [(name, f"was {state}" if is_outdated else state, text) for name, state, text in ranked]


def format_findings(findings: Iterable["Finding"]) -> list[Row]:
    """Return one row per signal of a batch."""
    states = {True: ALARM, None: UNKNOWN, False: OK}
    return [
        (one.signal.value, STATES_BY_REASON.get(one.reason, states[one.alarm]), one.message)
        for one in findings
    ]


def rank_columns(columns: Iterable[ColumnStatus]) -> list[ColumnStatus]:
    """Sort columns with an alarm first, then by change times importance."""
    return sorted(columns, key=rank_column)


def format_inputs(columns: Iterable[ColumnStatus]) -> list[Row]:
    """Return one row per input, in order. Equal importances mean unknown, and are not shown."""
    columns = list(columns)
    is_known = len({column.importance for column in columns}) > 1 or len(columns) == 1
    return [
        _format_column(column, f"{100 * column.importance:.0f}%" if is_known else "-")
        for column in columns
    ]


def format_answers(columns: Iterable[ColumnStatus]) -> list[Row]:
    """Return one row per output. Outputs have no importance."""
    return [_format_column(column, "-") for column in columns]


def name_state(column: ColumnStatus) -> str:
    """Return the state of a column, which is unknown if it has no rows."""
    if not column.rows:
        return UNKNOWN
    calm = INFO if column.informational else OK
    return "ignored" if column.ignored else ALARM if column.alarm else calm


def _format_column(column: ColumnStatus, importance: str) -> Row:
    """Format a column. Without rows, its change is unknown rather than 0%."""
    if not column.rows:
        return (column.name, UNKNOWN, "-", importance, column.message or "too few rows")
    state = name_state(column)
    return (column.name, state, f"{100 * column.change:.1f}%", importance, column.message)


def list_figures(status: MonitorStatus) -> list[FigureStatus]:
    """Return the objective's measures, the accuracy or error, and the business metrics."""
    return [figure for figure in (*status.measures, status.performance, *status.kpis) if figure]


def format_figures(status: MonitorStatus) -> list[Row]:
    """Return rows with the latest value of each metric."""
    rows = [_format_latest(one.name, one.measured, one.expected) for one in status.measures]
    if figure := status.performance:
        rows.append(_format_latest(f"{figure.name}, measured", figure.measured, figure.expected))
        rows.append(_format_latest(f"{figure.name}, estimated", figure.estimated, figure.expected))
    return rows + [_format_latest(kpi.name, kpi.measured, kpi.expected) for kpi in status.kpis]


def format_segments(status: MonitorStatus) -> list[Row]:
    """Return the accuracy or error of each listed segment, the most urgent first."""
    return [
        (
            *(one.column, one.segment, one.state.lower()),
            *(format_number(one.measured), format_number(one.expected)),
            *(f"{one.rows:,}", one.message),
        )
        for one in status.segments
    ]


def format_earlier(status: MonitorStatus) -> list[Row]:
    """Return what labels show about each replaced revision, newest first."""
    return [
        (
            one.model or one.revision,
            one.state.lower(),
            format_time(one.until),
            f"{one.labels:,}",
            one.message,
        )
        for one in status.earlier_revisions
    ]


def format_skew(status: MonitorStatus) -> list[Row]:
    """Return the skew of each revision's rows, followed by that of its features."""
    rows = list[Row]()
    for skew in (one for one in status.skew if one.rows):
        rows.append((skew.revision, "(all)", *_format_shares(skew), f"{skew.rows:,}"))
        rows += [("", one.name, *_format_shares(one), "") for one in skew.features]
    return rows


def format_skew_examples(status: MonitorStatus) -> list[Row]:
    """Return one row per wrong value."""
    return [
        (skew.revision, one.feature, one.key, format_time(one.at), one.served, one.offline)
        for skew in status.skew
        for one in skew.examples
    ]


def list_skew_notes(status: MonitorStatus) -> list[str]:
    """Return why the features of a revision are not checked, or are partly unknown."""
    return [
        f"{skew.revision}: {'features are not checked' if skew.problem else 'unknown rows'}: {note}"
        for skew in status.skew
        if (note := skew.problem or skew.message)
    ]


def _format_shares(shares: SkewShares) -> Row:
    return tuple(f"{getattr(shares, name):.2%}" for name in SkewShares.model_fields)


def format_facts(incident: Incident) -> str:
    """Format an incident's severity, owner and times, omitting those that are not set."""
    status = incident.status
    facts = {
        "severity": status.severity,
        "signals": ", ".join(status.signals),
        "owner": status.owner,
        "opened": status.opened_at and format_time(status.opened_at),
        "decay detected": status.decay_joined_at and format_time(status.decay_joined_at),
        "quiet since": status.quiet_since and format_time(status.quiet_since),
        "closed": status.closed_at and f"{format_time(status.closed_at)} as {status.resolution}",
    }
    return "; ".join(f"{name} {value}" for name, value in facts.items() if value)


def format_timeline(incident: Incident) -> list[Row]:
    """Return the timeline, followed by the actions that the monitor has not processed yet."""
    status = incident.status
    return [
        *((format_time(e.at), e.by or "monitor", e.reason, e.message) for e in status.timeline),
        *(
            ("pending", a.by, a.verb, a.reason)
            for a in incident.spec.actions[status.actions_seen :]
        ),
    ]


def _format_latest(name: str, points: Sequence[Measurement], expected: float | None) -> Row:
    if not points:
        return (name, UNKNOWN, format_number(expected), "-", "-")
    last = points[-1]
    value = format_number(last.value)
    if last.lower is not None and last.upper is not None:
        value += f" ({format_number(last.lower)} to {format_number(last.upper)})"
    return (
        name,
        value,
        format_number(expected),
        f"{last.rows:,}",
        format_time(last.event_time or last.at),
    )


@dataclass(frozen=True, slots=True)
class Conclusion:
    """One or two sentences, with the tone of `sluice_ui` in which to show them."""

    tone: str
    text: str


def conclude(state: str, signals: Sequence[Row], inputs: Sequence[ColumnStatus]) -> Conclusion:
    """Return which inputs have drifted and whether it matters. `inputs` must be ranked."""
    states = {name: found for name, found, _ in signals}
    if state == "Alarm":
        return Conclusion("bad", _describe_alarms(states, inputs))
    if state == "Suspected":
        return Conclusion("warn", "A problem is suspected, but it is not proven yet.")
    if state != "Ok":
        return Conclusion("unknown", _UNDECIDED.get(state, "The state of this model is unknown."))
    is_verified = states.get(Signal.DECAY) == OK
    tone = "good" if is_verified else "unknown"
    if harmless := _name_drifted(inputs, INFO):
        doubt = "" if is_verified else " Prediction quality is not verified."
        return Conclusion(tone, f"{harmless}, with little or no effect on predictions.{doubt}")
    if is_verified:
        return Conclusion(tone, "No input has drifted, and no check has raised an alarm.")
    return Conclusion(tone, "No input has drifted, but prediction quality is not verified.")


def conclude_batch(signals: Sequence[Row], inputs: Sequence[ColumnStatus]) -> Conclusion:
    """Return the conclusion for a batch, which has no labels."""
    states = {name: found for name, found, _ in signals}
    if ALARM in states.values():
        return conclude("Alarm", signals, inputs)
    if states.get(Signal.INPUT_DRIFT) in {OK, INFO}:
        return conclude("Ok", signals, inputs)
    return Conclusion("unknown", "The drift of this batch could not be assessed.")


def describe_client_harm(status: IncidentStatus) -> str:
    """Return how an incident harms clients now, or "". An acknowledgement does not end harm."""
    if status.state is IncidentState.CLOSED or status.severity == INFO or status.quiet_since:
        return ""
    active = set(status.signals) - status.ended_signals
    return next((_ALARMS[one] for one in _HARMS if one in active), "")


def list_gaps(inputs: Sequence[ColumnStatus]) -> list[Row]:
    """Return the columns with more missing values or new categories than expected."""
    return [
        (column.name, _GAP_BINS[name], f"{expected:.1%}", f"{observed:.1%}")
        for column in inputs
        for name, expected, observed in zip(
            column.bins, column.expected, column.observed, strict=False
        )
        if name in _GAP_BINS and round(observed, 3) > round(expected, 3)
    ]


def _describe_alarms(states: dict[str, str], inputs: Sequence[ColumnStatus]) -> str:
    alarms = [name for name in _ALARMS if states.get(name) == ALARM]
    drifted = _name_drifted(inputs, ALARM) if states.get(Signal.INPUT_DRIFT) == ALARM else ""
    if not drifted:
        return " ".join(_ALARMS[name] for name in alarms[:2]) or "The monitor has raised an alarm."
    unknown = ". The effect on prediction quality is not known."
    effect = _EFFECTS.get(states.get(Signal.DECAY, ""), unknown)
    implied = {Signal.DECAY, Signal.ANSWER_DRIFT}
    implied |= {Signal.LABEL_SHIFT} if Signal.DECAY in alarms else set()
    others = [_ALARMS[one] for one in alarms if one not in implied]
    return " ".join([drifted + effect, *others[:1]])


def _name_drifted(inputs: Sequence[ColumnStatus], state: str) -> str:
    names = [f"`{one.name}`" for one in inputs if name_state(one) == state]
    if len(names) <= 1:
        return f"The input {names[0]} has drifted" if names else ""
    # The status lists only the first columns, so the number of others may be unknown.
    *first, last = [*names[:_MAX_NAMES], "others"] if names[_MAX_NAMES:] else names
    return f"The inputs {', '.join(first)} and {last} have drifted"


def describe_subsided(name: str) -> str:
    """Describe an open incident whose alarms have all ended."""
    return f"The alarms of incident {name} have ended. It closes automatically unless they return."
