"""States the monitor's findings in plain words, for the top of a page."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from sluice_core.api.incident import IncidentState, IncidentStatus
from sluice_core.api.modelmonitor import ColumnStatus, Signal

from sluice.services.monitor.wording import ALARM, INFO, OK, SUSPECTED, Row, name_state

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
