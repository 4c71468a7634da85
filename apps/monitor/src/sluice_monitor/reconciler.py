"""Reconciles the findings, retraining, Incident and ModelMonitor of one deployment."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

from sluice_core.api.incident import Incident
from sluice_core.api.modelmonitor import MonitorStatus
from sluice_core.api.monitor import Monitor
from sluice_kube.errors import AlreadyExistsError, ConflictError
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import MODEL_MONITOR, Object, name_of, namespace_of, status_of
from sluice_ledger.interface import Ledger

from sluice_monitor.assessment import Assessment
from sluice_monitor.clearance import assess_clearance
from sluice_monitor.deployment import Deployment
from sluice_monitor.incident import Observation
from sluice_monitor.incident_log import IncidentLog
from sluice_monitor.notifications import update_events
from sluice_monitor.retraining.backtests import BacktestRunner
from sluice_monitor.retraining.retrainer import Retrainer, RetrainingView
from sluice_monitor.skew.skew_watcher import SkewResources, SkewWatcher
from sluice_monitor.status import build_status
from sluice_monitor.tracker import set_review_policy
from sluice_monitor.watcher import RENEWAL_SECONDS, Poll, Watcher

RELIST_POLLS: Final = 30
"""The number of passes after which closed incidents are reloaded to pick up user notes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Watched:
    """The state of one deployment that metrics and alerts report."""

    namespace: str
    name: str
    spec: Monitor
    status: MonitorStatus
    incident: Incident | None = None
    """The open incident, if any."""
    retraining_exhausted: bool = False


class Reconciler:
    """Reconciles one deployment throughout its lifetime, and writes only changes."""

    def __init__(
        self,
        api: KubernetesApi,
        ledger: Ledger,
        retrainer: Retrainer | None,
        poll_seconds: float,
        resources: SkewResources,
        runbook: str,
    ) -> None:
        self._runbook = runbook
        self._api, self._ledger, self._retrainer = api, ledger, retrainer
        self.watcher = Watcher(ledger, poll_seconds)
        self.skew = SkewWatcher(ledger, resources)
        self._backtests = retrainer and BacktestRunner(retrainer.launcher, ledger)
        self.watched: Watched | None = None
        self._incidents: IncidentLog | None = None
        self._object: Object | None = None
        """The ModelMonitor as last written, without its status."""
        self._status = MonitorStatus()
        self._written_at = self._listed_at = 0.0
        self._relist_seconds = RELIST_POLLS * poll_seconds
        self._is_removed = False

    def reconcile(self, body: Object, runs: Sequence[Object], poll: Poll) -> None:
        """Run one pass for a freshly listed ModelDeployment and its TrainingRuns.

        Raises:
            SluiceError: An object could not be read or written. The next pass reloads all.
        """
        try:
            self._reconcile(body, runs, poll)
        except Exception as error:
            if not (self.watched and isinstance(error, AlreadyExistsError | ConflictError)):
                self._show_unknown(body)
            self._incidents = self._object = None
            raise

    def _show_unknown(self, body: Object) -> None:
        """Report the state as unknown, so that metrics drop `Ok` but keep the incident."""
        status = MonitorStatus(state="Unknown")
        before = self.watched or Watched(
            namespace=namespace_of(body), name=name_of(body), spec=Monitor(), status=status
        )
        incident = self._incidents.open if self._incidents else before.incident
        self.watched = replace(before, status=status, incident=incident)

    def _reconcile(self, body: Object, runs: Sequence[Object], poll: Poll) -> None:
        deployment, now = Deployment.from_object(body), poll.now
        if self._incidents is None or poll.uptime - self._listed_at >= self._relist_seconds:
            self._incidents, self._listed_at = IncidentLog(self._api, deployment), poll.uptime
        incidents, is_enabled = self._incidents, deployment.spec.enabled
        if incidents.refresh():
            self.watcher.hurry()  # older findings must not undo what newer ones have written
        found = Assessment(findings=())
        if is_enabled:
            found = self.skew.assess(self.watcher.assess(deployment, poll), deployment, poll)
        found = assess_clearance(found, deployment)
        if self._backtests:
            self._backtests.reconcile(body, now)
        retraining = RetrainingView()
        if self._retrainer:
            retraining = self._retrainer.reconcile(body, runs, incidents.open, now)
        incidents.update(
            Observation(
                deployment=deployment,
                found=found,
                now=now,
                retraining=retraining.entries,
                runbook=self._runbook,
            )
        )
        if not is_enabled:
            self._remove(deployment)
            return
        status = self._write_status(deployment, found, incidents, retraining, poll)
        self.watched = Watched(
            namespace=deployment.namespace,
            name=deployment.name,
            spec=deployment.spec,
            status=status,
            incident=incidents.open,
            retraining_exhausted=retraining.is_exhausted,
        )

    def _write_status(
        self,
        deployment: Deployment,
        found: Assessment,
        incidents: IncidentLog,
        retraining: RetrainingView,
        poll: Poll,
    ) -> MonitorStatus:
        if self._object is None:
            wanted = deployment.build_object(MODEL_MONITOR, deployment.name)
            self._object, self._is_removed = self._api.apply(MODEL_MONITOR, wanted), False
            self._status = MonitorStatus.model_validate(status_of(self._object))
            self._written_at = -RENEWAL_SECONDS
        built = build_status(deployment, found, self.watcher.state, self._status, poll.now)
        more = {
            "incident": incidents.open.metadata.name if incidents.open else "",
            "retraining": retraining.message,
            "events": update_events(
                self._status.events, deployment, incidents.recent, retraining.failures, poll.now
            ),
        }
        status = MonitorStatus.model_validate(dict(built) | more)
        is_same = status == self._status.model_copy(update={"checked_at": poll.now})
        if not is_same or poll.uptime - self._written_at >= RENEWAL_SECONDS:
            body = {**self._object, "status": status.to_dict()}
            self._object = {**self._api.replace_status(MODEL_MONITOR, body), "status": None}
            self._status, self._written_at = status, poll.uptime
        return status

    def _remove(self, deployment: Deployment) -> None:
        if self._is_removed:
            return
        self.watched = self._object = None
        self.watcher.stop()
        self._api.delete(MODEL_MONITOR, deployment.namespace, deployment.name)
        if deployment.stable.name:
            set_review_policy(self._ledger, deployment)
        self._is_removed = True
