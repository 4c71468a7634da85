"""Adjust the times in a status after a backward clock change or a gap between passes."""

from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

from sluice_operator.rollout.status import Status

_TIMERS = (
    *("since", "step_since", "blind_since", "unready_since"),
    *("stable_silent_since", "drift_since", "steady_since"),
)
"""The fields of a status that hold the start of a timer."""


def shift_times(status: Status, lost: timedelta) -> Status:
    """Move the status's timers forward by a period without reconcile passes.

    While a machine sleeps or is too busy to reconcile, there is no evidence that a server is down
    or that a step or bake has lasted long enough. Timers therefore resume where they stopped.
    """

    def later(moment: datetime | None) -> datetime | None:
        return None if moment is None else moment + lost

    pause = status.pause and replace(status.pause, since=status.pause.since + lost)
    gates = {
        name: replace(state, blind_since=later(state.blind_since))
        for name, state in status.gates.items()
    }
    held = status.interruption
    return replace(
        status,
        interruption=held and replace(held, since=held.since + lost),
        pause=pause,
        gates=gates,
        since=later(status.since),
        step_since=later(status.step_since),
        blind_since=later(status.blind_since),
        unready_since=later(status.unready_since),
        stable_silent_since=later(status.stable_silent_since),
        drift_since=later(status.drift_since),
    )


def clamp_times(status: Status, now: datetime) -> Status:
    """Set future times in the status to now, after the clock was set back.

    Those timers restart, so they may run longer than intended but never shorter. Without this, they
    would be extended by the full clock error.
    """
    if not any(moment and moment > now for moment in _list_times(status)):
        return status
    pause = status.pause and replace(status.pause, since=min(status.pause.since, now))
    gates = {
        name: replace(
            state,
            blind_since=_clamp(state.blind_since, now),
            seen_at=_clamp(state.seen_at, now),
        )
        for name, state in status.gates.items()
    }
    times: dict[str, Any] = {name: _clamp(getattr(status, name), now) for name in _TIMERS}
    return replace(status, pause=pause, gates=gates, **times)


def _list_times(status: Status) -> list[datetime | None]:
    return [
        status.pause.since if status.pause else None,
        *(getattr(status, name) for name in _TIMERS),
        *(time for state in status.gates.values() for time in (state.blind_since, state.seen_at)),
    ]


def _clamp(moment: datetime | None, now: datetime) -> datetime | None:
    return None if moment is None else min(moment, now)
