"""Classifies each field of a ModelDeployment's spec by what a change to it can affect."""

from collections.abc import Mapping
from enum import StrEnum


class Influence(StrEnum):
    """What a change to a field can affect."""

    MODEL = "Model"
    """Which package runs. The change starts a rollout, which needs a clearance."""
    RESPONSE = "Response"
    """What clients receive from the same package."""
    EVIDENCE = "Evidence"
    """Which data the gates receive."""
    ROLLOUT = "Rollout"
    """How a model is judged, and when it gets traffic."""
    SCOPE = "Scope"
    """The use that was approved."""
    AVAILABILITY = "Availability"
    """Whether and how soon a request is served. An outage or a leaked token cannot wait."""
    OPERATIONS = "Operations"
    """Neither responses nor gates."""


def _list_paths(section: str, names: str) -> list[str]:
    return [f"{section}.{name}".lstrip(".") for name in names.split()]


_PATHS = {
    Influence.MODEL: _list_paths(
        "model", "uri digest requirements version url image port request response objective sample"
    )
    + _list_paths("model", "baseline command args env identity"),
    Influence.RESPONSE: [
        *_list_paths("", "backend outputs fallback governance.featureSources"),
        *_list_paths("stream", "brokers secretName input output rejected log idField subjectField"),
    ],
    Influence.EVIDENCE: [*_list_paths("stream", "labels events userField"), "monitor.enabled"],
    Influence.ROLLOUT: _list_paths(
        "", "strategy gates gateTemplates compatibility rollback noDataLimit"
    ),
    Influence.SCOPE: _list_paths("governance", "purpose riskClass"),
    Influence.AVAILABILITY: [
        *_list_paths("model", "memory replicas secretName"),
        *_list_paths("access", "tokens oidc allowedClients anonymous limits"),
        *_list_paths(
            "autoscaling", "minReplicas maxReplicas targetInFlight targetLatency scaleDownDelay"
        ),
        "stream.replicas",
    ],
    Influence.OPERATIONS: [
        *_list_paths("", "suspend progressDeadline revisionHistoryLimit notifications.receivers"),
        *_list_paths("", "model.setChampion model.allowMirroring governance.owner stream.maxLag"),
        *_list_paths("monitor", "owner runbook falseAlarmsPerMonth minDrift minDecay kpis review"),
        *_list_paths("monitor", "ignoreColumns warmUp interval maxAge maxSilence"),
        *_list_paths("recording", "sampleRate maxSize retention"),
        *_list_paths("retraining", "project cronJob triggers schedule minInterval checkInterval"),
        *_list_paths("retraining", "minNewRecords timeout maxRunsPerIncident historyLimit suspend"),
    ],
}
FIELDS: Mapping[str, Influence] = {path: one for one, paths in _PATHS.items() for path in paths}
"""A path has one or two names, and covers everything below it."""
ROLLOUT_FIELDS = tuple(_PATHS[Influence.ROLLOUT])
SERVING_FIELDS = (
    *_PATHS[Influence.RESPONSE],
    *_PATHS[Influence.EVIDENCE],
    *_PATHS[Influence.SCOPE],
)
GOVERNED_FIELDS = (*SERVING_FIELDS, *ROLLOUT_FIELDS)
"""The settings that an approval covers, in addition to the model."""
