"""Keeps the findings of one deployment up to date, and handles ledger failures.

Checks are scheduled by how fast the deployment's rows arrive and change.
"""

import logging
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from math import inf
from typing import Final

from sluice_core.api.monitor import Monitor
from sluice_ledger.errors import LedgerError
from sluice_ledger.interface import Ledger

from sluice_monitor.assessment import Assessment, assess_time, assess_unknown
from sluice_monitor.column_drift import MIN_ROWS
from sluice_monitor.deployment import Deployment, list_ledger_revisions
from sluice_monitor.servers import advise_on_server
from sluice_monitor.silence import judge_silence
from sluice_monitor.state import MonitorState
from sluice_monitor.tracker import Tracker

RENEWAL_SECONDS: Final = 900
"""The interval between checkpoints and between status writes while no verdict changes."""

_log = logging.getLogger(__name__)

MAX_POLLS: Final = 10
"""The maximum number of passes for which new data waits."""
MAX_PASSES_PER_POLL: Final = 6
"""Limits the load that short intervals cause, because each pass lists all deployments."""
CALM_SHARE: Final = 0.1
"""New data may wait for this fraction of the time since the last change."""
NOTICEABLE_IMPACT: Final = 0.01


@dataclass(frozen=True, slots=True, kw_only=True)
class Poll:
    """The data that all deployments share in one pass."""

    now: datetime
    uptime: float
    """Seconds for which the monitor has run, excluding clock jumps and sleep."""
    activity: Mapping[str, int]
    error: str = ""
    """Why the ledger cannot be read."""


class Watcher:
    """Checks one deployment whenever a check is due."""

    def __init__(self, ledger: Ledger, poll_seconds: float) -> None:
        self._ledger, self._cadence = ledger, Cadence(poll_seconds=poll_seconds)
        self._tracker: Tracker | None = None
        self._tracked: object = None
        self._found = Assessment(findings=())
        self._activity: list[int] | None = None
        self._polled_at = self._saved_at = 0.0
        self._bug, self._due_at = "", inf

    @property
    def state(self) -> MonitorState | None:
        """The monitor state, or None while it cannot be read."""
        return self._tracker.state if self._tracker else None

    def list_earlier(self) -> list[str]:
        """Return the ledger names of the replaced revisions whose labels are still read."""
        earlier = self.state.earlier if self.state else ()
        return [name for one in earlier for name in list_ledger_revisions(one)]

    def pop_due_time(self) -> float:
        """Return the uptime at which the last pass needs another, for a backlog or `interval`."""
        due, self._due_at = self._due_at, inf
        return due

    def assess(self, deployment: Deployment, poll: Poll) -> Assessment:
        """Return the current assessment. Unchecked signals are unknown, with a reason."""
        passed, self._polled_at = poll.uptime - self._polled_at, poll.uptime
        if not deployment.stable.name:
            return assess_unknown("NoRevision", "The monitor has not checked a stable revision yet")
        if poll.error:
            return assess_unknown("LedgerUnavailable", poll.error)
        try:
            return self._assess(deployment, poll, passed)
        except LedgerError as error:
            return assess_unknown("LedgerUnavailable", str(error))
        except Exception as error:  # noqa: BLE001 - a stale verdict must not look current
            if self._bug != repr(error):
                _log.exception("%s: unexpected error during the check", deployment.name)
            self._tracker, self._bug = None, repr(error)
            return assess_unknown(
                "MonitorFailed", f"The check failed; see the monitor's log: {error!r}"
            )

    def save(self) -> None:
        """Try to write a checkpoint. If that fails, more data has to be read again later."""
        with suppress(LedgerError):
            if self._tracker and not self._tracker.save():
                self._tracker = None
            self._saved_at = self._polled_at

    def hurry(self) -> None:
        """Make the next `assess` read the ledger, even if no check is due."""
        self._activity = None

    def stop(self) -> None:
        """Save a checkpoint and stop tracking until `assess` is called again."""
        self.save()
        self._tracker = None

    def _assess(self, deployment: Deployment, poll: Poll, passed: float) -> Assessment:
        spec, wanted = deployment.spec, (deployment.stable.name, deployment.spec, deployment.logged)
        if self._tracker is None or wanted != self._tracked:
            self.stop()
            self._tracker, self._tracked = Tracker(self._ledger, deployment), wanted
            self._activity, passed = None, 0
        tracker, before = self._tracker, self._found
        names = (*list_ledger_revisions(deployment.stable.name), *self.list_earlier())
        activity = [poll.activity.get(one, 0) for one in names]
        if deployment.logged:  # logs have no summaries, which `poll.activity` counts
            activity = [self._ledger.last_arrival()]
        has_news = activity != self._activity
        tracker.state.pauses = tracker.state.pauses.wait(passed)
        is_urgent = (
            self._activity is None
            or tracker.is_behind
            or (has_news and judge_silence(tracker.state.pauses, spec).alarm is not False)
        )
        if is_urgent or self._cadence.is_due(spec, poll.uptime, has_news=has_news):
            rows = tracker.state.rows
            self._found, self._activity = tracker.check(poll.now), activity
            self._cadence.note_check(before, self._found, tracker.state.rows - rows, poll.uptime)
        is_old = poll.uptime - self._saved_at >= RENEWAL_SECONDS
        if is_old or self._found.verdicts != before.verdicts:
            self.save()
        self._due_at = (
            poll.uptime if tracker.is_behind else self._cadence.find_due_time(spec, poll.uptime)
        )
        found = assess_time(self._found, tracker.state, spec, poll.now, tracker.terms)
        return advise_on_server(found, deployment.stable.server)


@dataclass(slots=True, kw_only=True)
class Cadence:
    """The check schedule of one deployment. Times are seconds of monitor uptime."""

    poll_seconds: float
    checked_at: float = 0
    changed_at: float = 0
    interval: float = 0

    def is_due(self, spec: Monitor, now: float, *, has_news: bool) -> bool:
        """Return whether a check is due. Without new data only KPIs change, as they mature."""
        if not (has_news or spec.kpis):
            return False
        interval = spec.interval.total_seconds() if spec.interval else self.interval
        return now - self.checked_at >= interval

    def find_due_time(self, spec: Monitor, now: float) -> float:
        """Return when a fixed interval ends, which may be between two regular passes."""
        due = self.checked_at + (spec.interval.total_seconds() if spec.interval else inf)
        return max(due, now + self.poll_seconds / MAX_PASSES_PER_POLL) if due > now else inf

    def note_check(self, before: Assessment, after: Assessment, rows: int, now: float) -> None:
        """Set the next interval, which grows if rows are scarce or nothing has changed."""
        has_moved = abs(after.impact - before.impact) >= NOTICEABLE_IMPACT
        if has_moved or after.verdicts != before.verdicts:
            self.changed_at = now
        until_enough = (now - self.checked_at) * MIN_ROWS / rows if rows else 0
        calm = CALM_SHARE * (now - self.changed_at)
        self.interval = min(max(until_enough, calm), MAX_POLLS * self.poll_seconds)
        self.checked_at = now
