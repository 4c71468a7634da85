"""The metric and status of the HorizontalPodAutoscalers of all backends. No I/O.

Each revision has an autoscaler, and all of them read the load of the whole deployment. Either the
candidate or stable can therefore take all traffic at any time.
"""

from collections.abc import Iterable
from math import ceil

from sluice_core.api.serving import Autoscaling
from sluice_kube.interface import Plain
from sluice_kube.resources import (
    DEPLOYMENT_LABEL,
    SELDON_DEPLOYMENT,
    Object,
    list_conditions,
    name_of,
)

from sluice_operator.backend.observed import ScalingLimit
from sluice_operator.backend.target import DeploymentTarget

METRIC = "sluice_desired_pods"
"""The external metric, which helm/prometheus computes from the load and the targets."""


SCALE_UP = {"type": "Percent", "value": 100, "periodSeconds": 60}
"""At most double the Pods per minute, because a backlog overstates how many are needed."""
SCALE_DOWN = {"type": "Pods", "value": 1, "periodSeconds": 15}
DEFAULT_DELAY_SECONDS = 300


def render_behavior(scaling: Autoscaling) -> Plain:
    """Return how quickly an HPA adds and removes Pods."""
    delay = scaling.scale_down_delay
    window = DEFAULT_DELAY_SECONDS if delay is None else ceil(delay.total_seconds())
    return {
        "scaleUp": {"policies": [SCALE_UP]},
        "scaleDown": {"policies": [SCALE_DOWN], "stabilizationWindowSeconds": window},
    }


def render_metric(deployment: str, spare: int = 0) -> Plain:
    """Return an HPA metric whose value is the Pod count. An HPA cannot add a spare Pod itself."""
    labels = {"deployment": deployment, "spare": str(spare)}
    return {
        "type": "External",
        "external": {
            "metric": {"name": METRIC, "selector": {"matchLabels": labels}},
            "target": {"type": "AverageValue", "averageValue": "1"},
        },
    }


def read_deployment(autoscaler: Object) -> str:
    """Return the deployment that an autoscaler scales, or "" if there is none.

    The autoscalers that Seldon Core 1 creates have an owner reference but no Sluice labels.
    """
    metadata = autoscaler["metadata"]
    owners = metadata.get("ownerReferences") or ()
    names = (one["name"] for one in owners if one["kind"] == SELDON_DEPLOYMENT.kind)
    return str(next(names, (metadata.get("labels") or {}).get(DEPLOYMENT_LABEL, "")))


def find_limit(target: DeploymentTarget, autoscalers: Iterable[Object]) -> ScalingLimit | None:
    """Return why the replicas do not follow the load, or None if they do."""
    if target.autoscaling is None:
        return None
    for body in sorted(autoscalers, key=name_of):
        conditions = {one["type"]: one for one in list_conditions(body)}
        for condition in (conditions.get(kind, {}) for kind in ("AbleToScale", "ScalingActive")):
            if condition.get("status") == "False":
                return _describe_failure(name_of(body), condition)
        if conditions.get("ScalingLimited", {}).get("reason") == "TooManyReplicas":
            return ScalingLimit(
                reason="MaxReplicasReached",
                message="The load requires more replicas than autoscaling.maxReplicas"
                f" ({target.autoscaling.max_replicas}); raise it, or raise the autoscaling targets",
            )
    return None


def _describe_failure(name: str, condition: Object) -> ScalingLimit:
    cause = str(condition.get("message", ""))
    if "scaledObject name is not specified" in cause:
        return ScalingLimit(
            reason="MetricUnavailable",
            message=f"HorizontalPodAutoscaler {name} cannot scale, because KEDA provides this"
            " cluster's external metrics; replace spec.autoscaling with model.replicas",
        )
    if condition.get("reason") == "FailedGetExternalMetric":
        return ScalingLimit(
            reason="MetricUnavailable",
            message=f"HorizontalPodAutoscaler {name} cannot scale, because it cannot read {METRIC};"
            " check prometheus-adapter and the recording rules, see docs/guides/autoscaling.md"
            f" ({cause.rpartition('}: ')[2]})",  # drop the selector as Go prints it
        )
    return ScalingLimit(
        reason="AutoscalerFailed",
        message=f"HorizontalPodAutoscaler {name} cannot scale ({cause}): see"
        f" `kubectl describe hpa {name}`",
    )
