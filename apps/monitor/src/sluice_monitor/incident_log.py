"""Manages the Incident objects of one deployment.

Incidents are numbered, so only one of two monitors can open the next.
"""

import logging
from dataclasses import replace
from datetime import datetime
from typing import Final

from sluice_core.api.incident import Incident, IncidentState, IncidentStatus
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import DEPLOYMENT_LABEL, INCIDENT, MODEL_DEPLOYMENT, Object, namespace_of

from sluice_monitor.assessment import Assessment
from sluice_monitor.deployment import Deployment
from sluice_monitor.incident import Observation, advance, list_uncovered, settle

KEPT_INCIDENTS: Final = 20
MINOR_PASSES: Final = 10
"""Passes to delay a minor alarm, because a large change starts small and should alert once."""

_log = logging.getLogger(__name__)


class IncidentLog:
    """The incidents of one deployment. Create a new log after any `ClusterError`."""

    def __init__(self, api: KubernetesApi, deployment: Deployment) -> None:
        """Load the incidents of the deployment."""
        self._api, self._namespace = api, deployment.namespace
        listed = api.list(
            INCIDENT, self._namespace, selector=f"{DEPLOYMENT_LABEL}={deployment.name}"
        )
        found = sorted(map(Incident.model_validate, listed), key=lambda one: one.spec.number)
        self._previous, self._latest = [None, None, *found][-2:]
        self._unsettled = [
            one
            for one in found[:-1]
            if not one.status.closed_at or one.spec.actions[one.status.actions_seen :]
        ]
        """Earlier incidents that were restored without a status or have new user actions."""
        self._waited, self._is_just_listed = 0, True
        self._number = self._latest.spec.number if self._latest else 0

    @property
    def open(self) -> Incident | None:
        """Return the incident that is not closed, if any."""
        latest = self._latest
        return latest if latest and latest.status.state is not IncidentState.CLOSED else None

    @property
    def recent(self) -> tuple[Incident, ...]:
        """The last two incidents, because one pass can close the first and open the second."""
        return tuple(one for one in (self._previous, self._latest) if one)

    def refresh(self) -> bool:
        """Reload the open incident, which users can edit.

        Return whether another monitor may have written to it.
        """
        before, was_listed, self._is_just_listed = self._latest, self._is_just_listed, False
        if self.open and not was_listed:
            self._latest = _parse(self._api.get(INCIDENT, self._namespace, self.open.metadata.name))
        return self._latest != before or (was_listed and before is not None)

    def update(self, seen: Observation) -> None:
        """Update the latest incident, and open the next one if an alarm requires it."""
        while self._unsettled:
            earlier = self._unsettled.pop()
            self._write(earlier, settle(earlier, seen))
        self._latest = self._advance(self._latest, seen)
        alarms = list_uncovered(self._latest, seen)
        self._waited = self._waited + 1 if alarms else 0
        if alarms and (self._waited >= MINOR_PASSES or not alarms[0].is_minor):
            self._create(seen.deployment)
            self._latest = self._advance(self._latest, replace(seen, retraining=()))

    def _create(self, deployment: Deployment) -> None:
        number, name = self._number + 1, deployment.name
        if number > KEPT_INCIDENTS:
            self._api.delete(INCIDENT, self._namespace, f"{name}-{number - KEPT_INCIDENTS}")
        revision = deployment.stable.name
        body = deployment.build_object(
            INCIDENT, f"{name}-{number}", number=number, revision=revision
        )
        created = _parse(self._api.create(INCIDENT, body))
        self._previous, self._latest, self._number = self._latest, created, number

    def _advance(self, incident: Incident | None, seen: Observation) -> Incident | None:
        return incident and self._write(incident, advance(incident, self._previous, seen))

    def _write(self, incident: Incident, status: IncidentStatus) -> Incident | None:
        if status == incident.status:
            return incident
        body = incident.model_copy(update={"status": status}).to_dict()
        written = _parse(self._api.replace_status(INCIDENT, body))
        for entry in status.timeline[len(incident.status.timeline) :]:
            _log.warning("Incident %s %s: %s", incident.metadata.name, entry.reason, entry.message)
        return written


def close_orphan(api: KubernetesApi, body: Object, now: datetime) -> None:
    """Close the incident of a deleted deployment, which local mode keeps, and take its actions."""
    incident = Incident.model_validate(body)
    absent = Deployment.from_object({"metadata": body["metadata"], "spec": {}})
    seen = Observation(deployment=absent, found=Assessment(findings=()), now=now)
    status = settle(incident, seen, "Unwatched", "The deployment was deleted")
    # A listing omits a corrupt deployment, for which this raises an error.
    key = namespace_of(body), incident.spec.deployment
    if status != incident.status and api.get(MODEL_DEPLOYMENT, *key) is None:
        api.replace_status(INCIDENT, {**body, "status": status.to_dict()})


def _parse(body: Object | None) -> Incident | None:
    return None if body is None else Incident.model_validate(body)
