"""The controller that monitors every ModelDeployment, in local mode and in a cluster."""

import logging
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

from sluice_core.controller.metadata import is_deleted, is_restoring
from sluice_kube.errors import AlreadyExistsError, ConflictError, SluiceError
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import (
    INCIDENT,
    MODEL_DEPLOYMENT,
    TRAINING_RUN,
    Kind,
    Object,
    name_of,
    namespace_of,
    status_of,
)
from sluice_ledger.errors import LedgerError
from sluice_ledger.interface import Ledger

from sluice_monitor.deployment import list_ledger_revisions
from sluice_monitor.incident_log import close_orphan
from sluice_monitor.reconciler import RELIST_POLLS, Reconciler, Watched
from sluice_monitor.retraining.retrainer import Retrainer
from sluice_monitor.runbook import RUNBOOK
from sluice_monitor.skew.skew_watcher import SkewResources
from sluice_monitor.watcher import Poll

__all__ = ["ControllerSettings", "MonitorController", "Watched"]
QUIET_PASSES: Final = 5
MAX_POLLS_APART: Final = 5
"""A longer gap between passes is treated as a clock jump or a suspended machine."""
SKEW_STOP_SECONDS: Final = 5

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class ControllerSettings:
    """Controller settings that differ between installations."""

    namespaces: tuple[str, ...] = ()
    """The namespaces to monitor. Empty means all."""
    poll_seconds: float = 30
    """The interval between passes."""
    idle_seconds: float = 0
    """A longer interval, for when nothing has changed in `QUIET_PASSES` passes."""
    feature_sources: tuple[str, ...] | None = None
    """Prefixes of the locations from which skew checks may read. None allows all."""
    runbook: str = RUNBOOK
    """The runbook for deployments that do not specify one."""


class MonitorController:
    """The monitor loop. Only `snapshot` and `last_pass_at` may be used by other threads."""

    def __init__(
        self,
        api: KubernetesApi,
        ledger: Ledger,
        settings: ControllerSettings,
        retrainer: Retrainer | None = None,
        clock: Callable[[], datetime] = lambda: datetime.now(UTC),
    ) -> None:
        self._api, self._ledger, self._settings = api, ledger, settings
        self._retrainer, self._clock = retrainer, clock
        self._reconcilers: dict[str, Reconciler] = {}
        self._poll = Poll(now=clock(), uptime=0, activity={})
        self._failures: dict[str, str] = {}
        self._seen: object = None
        self._swept: object = None
        self._quiet_passes = 0
        self._stop = threading.Event()
        self._skew = SkewResources(settings.feature_sources)
        self.last_pass_at: datetime | None = None
        """When the last pass over all deployments ended."""

    def run(self, stop: threading.Event) -> None:
        """Run until `stop` is set, then write checkpoints."""
        self._stop = stop
        while not stop.is_set():
            with self._log_failure("Monitor"):
                self.run_once()
            stop.wait(self._choose_pause())
        for reconciler in () if self._poll.error else self._reconcilers.values():
            reconciler.watcher.save()
        self.wait_for_skew(SKEW_STOP_SECONDS)

    def wait_for_skew(self, seconds: float) -> None:
        """Wait for the skew checks that passes have started. The next pass reports them."""
        deadline = time.monotonic() + seconds
        for reconciler in self._reconcilers.values():
            reconciler.skew.wait(max(deadline - time.monotonic(), 0))

    def run_once(self) -> None:
        """Run one pass. A failure in one deployment does not block the others.

        Raises:
            ClusterError: The objects cannot be listed.
        """
        listed = self._list(MODEL_DEPLOYMENT)
        living = {b["metadata"]["uid"]: b for b in listed if not (is_deleted(b) or is_restoring(b))}
        runs = defaultdict(list)
        for run in self._list(TRAINING_RUN):
            runs[namespace_of(run), run["spec"]["deployment"]].append(run)
        self._reconcilers = {
            uid: self._reconcilers.get(uid) or self._start(namespace_of(body))
            for uid, body in living.items()
        }
        self._poll = self._poll_ledger(listed)
        seen = (listed, dict(runs), self._poll.activity)
        self._quiet_passes = self._quiet_passes + 1 if seen == self._seen else 0
        self._seen = seen
        for uid, body in living.items():
            if self._stop.is_set():
                return
            key = namespace_of(body), name_of(body)
            with self._log_failure("/".join(key)):
                self._reconcilers[uid].reconcile(body, runs[key], self._poll)
        with self._log_failure("Incidents of deleted deployments"):
            self._close_orphans({(namespace_of(one), name_of(one)) for one in listed})
        self.last_pass_at = self._clock()

    def snapshot(self) -> tuple[Watched, ...]:
        """Return the latest result for each deployment."""
        return tuple(filter(None, (one.watched for one in self._reconcilers.values())))

    def _close_orphans(self, existing: set[tuple[str, str]]) -> None:
        """List the incidents after each change of the deployments, and at times for new notes."""
        moment = existing, self._poll.uptime // (RELIST_POLLS * self._settings.poll_seconds)
        for body in self._list(INCIDENT) if moment != self._swept else ():
            if (namespace_of(body), body["spec"].get("deployment")) not in existing:
                with self._log_failure(f"Incident {name_of(body)}"):
                    close_orphan(self._api, body, self._poll.now)
        self._swept = moment

    def _choose_pause(self) -> float:
        """Return the seconds until the next pass. A backlog is read without a pause."""
        idle = self._settings.idle_seconds if self._quiet_passes >= QUIET_PASSES else 0
        uptime = self._poll.uptime + (self._clock() - self._poll.now).total_seconds()
        waits = [max(one.watcher.pop_due_time() - uptime, 0) for one in self._reconcilers.values()]
        return min([max(self._settings.poll_seconds, idle), *waits])

    def _start(self, namespace: str) -> Reconciler:
        ledger = self._ledger.in_namespace(namespace)
        settings = self._settings
        return Reconciler(
            self._api, ledger, self._retrainer, settings.poll_seconds, self._skew, settings.runbook
        )

    def _list(self, kind: Kind) -> list[Object]:
        namespaces = self._settings.namespaces or ("",)
        return [body for namespace in namespaces for body in self._api.list(kind, namespace)]

    def _poll_ledger(self, deployments: Sequence[Object]) -> Poll:
        """Find the deployments that have new data, with one ledger request per namespace."""
        now, longest = self._clock(), MAX_POLLS_APART * self._settings.poll_seconds
        uptime = self._poll.uptime + min(max((now - self._poll.now).total_seconds(), 0), longest)
        revisions: dict[str, list[tuple[str, str]]] = defaultdict(list)
        for body in deployments:
            if stable := status_of(body).get("stable"):
                known = self._reconcilers.get(body["metadata"]["uid"])
                earlier = known.watcher.list_earlier() if known else ()
                names = (*list_ledger_revisions(stable["name"]), *earlier)
                revisions[namespace_of(body)] += [(name_of(body), one) for one in names]
        activity: Counter[str] = Counter()  # equal revision names only cause a needless check
        try:
            # Without deployments, the request still reports an outage.
            for namespace, asked in revisions.items() or [("", [])]:
                activity.update(self._ledger.in_namespace(namespace).read_activity(asked))
            return Poll(now=now, uptime=uptime, activity=activity)
        except LedgerError as error:
            if not self._poll.error:
                _log.warning("Monitor: %s", error)
            return Poll(now=now, uptime=uptime, activity={}, error=str(error))

    @contextmanager
    def _log_failure(self, subject: str) -> Iterator[None]:
        """Catch a failure and log it once while it persists. The next pass retries."""
        try:
            yield
        except (AlreadyExistsError, ConflictError):
            _log.debug("%s: write conflict, will retry", subject)
        except Exception as error:  # noqa: BLE001 - keep monitoring the other deployments
            if self._failures.get(subject) != repr(error):
                is_bug = not isinstance(error, SluiceError | LedgerError)
                _log.warning("%s: %s", subject, error, exc_info=is_bug)
            self._failures[subject] = repr(error)
        else:
            self._failures.pop(subject, None)
