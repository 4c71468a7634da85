"""Adds the harm that the monitor has found to the summary of a rollout."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from sluice_core.api.incident import IncidentStatus
from sluice_kube.resources import Object

from sluice.services.monitor.summary import describe_client_harm
from sluice.services.rollouts.status import STOPPED, Snapshot
from sluice.services.rollouts.summary import RolloutSummary, summarize_rollout


def summarize_with_incidents(snapshot: Snapshot, incidents: Sequence[Object]) -> RolloutSummary:
    """Describe a deployment, starting with how its open incidents harm clients."""
    summary = summarize_rollout(snapshot, incidents)
    for one in incidents if snapshot.view["phase"] != STOPPED else ():
        with suppress(ValueError):  # a damaged incident must not hide the rollout
            if harm := describe_client_harm(IncidentStatus.model_validate(one["status"])):
                alerts = [f"Clients are affected now. {harm}", *summary.alerts]
                return replace(summary, alerts=alerts)
    return summary
