"""Selects what a log reports while a rollout runs."""

from typing import Final

from sluice.services.rollouts.snapshot import Snapshot
from sluice.services.rollouts.summary import RolloutSummary

REPEAT_SECONDS: Final = 15.0
"""When a waiting gate is first reported again. The interval then doubles."""


class ProgressLog:
    """Reports each state once, and a waiting gate at growing intervals."""

    def __init__(self) -> None:
        self._state: tuple[object, ...] = ()
        self._since, self._due = 0.0, 0.0

    def select_lines(self, snapshot: Snapshot, summary: RolloutSummary) -> list[str]:
        """Return a headline and its details, or nothing if there is no news."""
        now = snapshot.now.timestamp()
        gates = [(one.name, one.label, one.remedy) for one in summary.gates if one.tone == "warn"]
        headlines = (*summary.outcome[:1], *snapshot.wait.list_details())
        state = (summary.state, headlines, len(summary.alerts), summary.blockers, gates)
        if state != self._state:
            self._state, self._since = state, now
        elif now < self._due or not summary.timeout:
            return []
        self._due = now + max(REPEAT_SECONDS, now - self._since)
        return list_progress(summary)


def list_progress(summary: RolloutSummary) -> list[str]:
    """Return the state and outcome, followed by the gates and requirements that hold it."""
    first, *rest = (*summary.alerts, *summary.outcome) or ("",)
    gates = (one for one in summary.gates if one.tone not in {"good", "plain"})
    lines = (f"{one.name}: {one.text}" for one in gates)
    return [
        f"{summary.state}: {first}",
        *rest,
        *lines,
        *filter(None, [summary.estimate]),
        *summary.blockers,
    ]
