"""The time until a rollout's promotion, and until its step times out. All front ends use this."""

from dataclasses import dataclass
from datetime import datetime
from math import inf
from typing import Final

from sluice_core.api.holds import HoldKind

from sluice.services.messages.durations import format_seconds
from sluice.services.rollouts.holds import Wait

_STOPPING: Final = frozenset({HoldKind.ROUTER, HoldKind.NO_METRICS, HoldKind.SUSPENDED})
"""The holds under which an analysis does not time out, although it is not paused."""
_SETTLING_SECONDS: Final = 30.0
"""Earlier in a step, an estimate is too noisy to ask a user for action."""


@dataclass(frozen=True, slots=True)
class Countdown:
    """The timers of a rollout at one moment."""

    wait: Wait
    now: datetime

    @property
    def spent(self) -> float | None:
        """The seconds for which the step has waited for its gates, if its timer runs."""
        status = self.wait.status
        since = status.step.since
        kinds = {one.kind for one in self.wait.holds if one.blocking}
        is_running = HoldKind.ANALYSIS in kinds and kinds.isdisjoint(_STOPPING)
        return -self._measure(since) if since and is_running and not status.pause else None

    @property
    def until_timeout(self) -> float | None:
        """The seconds until the step stops waiting for its gates, if it waits."""
        waits = (one.wait for one in self.wait.status.gates if one.wait)
        if (first := next(waits, None)) is None or (spent := self.spent) is None:
            return None
        return max(first.timeout_seconds - spent, 0)

    @property
    def until_step_end(self) -> float:
        """The estimated seconds until the step ends. Infinite if unknown, or after its timeout."""
        if (forecast := self.wait.status.forecast) is None:
            return inf
        left, limit = max(self._measure(forecast.step_ends_at), 0), self.until_timeout
        return inf if limit is not None and left > limit + 1 else left

    @property
    def is_too_slow(self) -> bool:
        """Whether data arrives, but so slowly that the step will time out."""
        is_settled = (self.spent or 0) >= _SETTLING_SECONDS
        return is_settled and bool(self.wait.status.forecast) and self.until_step_end == inf

    def describe_estimate(self) -> str:
        """Return when the candidate is expected to be promoted, or "" if that is unknown."""
        if not (forecast := self.wait.status.forecast):
            return ""
        if self.is_too_slow:
            needed = format_seconds(self._measure(forecast.step_ends_at))
            return f"At the recent rate, the gates need {needed}, which is more than this step has."
        if (left := self._measure(forecast.promotion_at)) < 1 or self.until_step_end == inf:
            return ""
        goal = "a recommendation" if self.wait.is_log_only else "the promotion"
        if forecast.is_earliest:
            return f"At least {format_seconds(left)} until {goal}."
        return f"About {format_seconds(left)} until {goal}."

    def describe_timeout(self) -> str:
        """Return when the step stops waiting for its gates, or "" if it does not wait."""
        if (left := self.until_timeout) is None:
            return ""
        return f"Without a verdict, this step times out in {format_seconds(left)}."

    def _measure(self, moment: datetime | None) -> float:
        return (moment - self.now).total_seconds() if moment else inf
