"""Adds the harm that the monitor has found to the summary of a rollout."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from sluice_kube.resources import Object, name_of

from sluice.services.rollouts.snapshot import Snapshot
from sluice.services.rollouts.summary import RolloutSummary, summarize_rollout


def summarize_with_incidents(snapshot: Snapshot, incidents: Sequence[Object]) -> RolloutSummary:
    """Describe a deployment, starting with how its open incidents harm clients."""
    if not incidents:
        return summarize_rollout(snapshot)
    # slow to import
    from sluice_core.api.incident import IncidentStatus  # noqa: PLC0415

    from sluice.services.monitor.wording import describe_client_harm, describe_subsided  # noqa: PLC0415

    harms, active, notes = list[str](), list[Object](), list[str]()
    for one in incidents:
        status = IncidentStatus()
        with suppress(ValueError):  # a damaged incident must not hide the rollout
            status = IncidentStatus.model_validate(one["status"])
        if status.has_subsided:
            notes.append(describe_subsided(name_of(one)))
            continue
        active.append(one)
        if snapshot.is_running and (harm := describe_client_harm(status)):
            harms.append(f"Clients are affected now. {harm}")
    summary = summarize_rollout(snapshot, active)
    return replace(summary, alerts=[*harms[:1], *summary.alerts], notes=[*summary.notes, *notes])
