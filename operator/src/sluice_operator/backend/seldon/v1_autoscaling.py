"""Renders a Seldon Core 1 predictor's `hpaSpec`, from which Seldon creates an HPA. No I/O."""

from collections.abc import Mapping, Sequence
from typing import Any

from sluice_kube.interface import Plain
from sluice_kube.resources import Object

from sluice_operator.backend.autoscaler import render_metric
from sluice_operator.backend.seldon.v1_workloads import Predictor, read_replicas
from sluice_operator.backend.target import DeploymentTarget


def render_hpa_spec(target: DeploymentTarget, present: Predictor | None, inherited: int) -> Plain:
    """Return the autoscaling fields of the first componentSpec.

    Without `spec.autoscaling`, an `hpaSpec` that Sluice did not write is kept. Seldon starts a
    predictor with one Pod, so a candidate's minimum is the replica count inherited from stable.
    That minimum only decreases afterwards, because load scales both revisions equally.
    """
    scaling, held = target.autoscaling, _read_hpa_spec(present)
    metrics = [render_metric(target.deployment)]
    if scaling is None:
        return {"hpaSpec": None} if held.get("metricsv2") == metrics else {}
    inherited = min(inherited, held.get("minReplicas", inherited), scaling.max_replicas)
    return {
        "hpaSpec": {
            "minReplicas": max(scaling.min_replicas, inherited),
            "maxReplicas": scaling.max_replicas,
            "metrics": None,  # the older form, which Seldon would prefer
            "metricsv2": metrics,
        }
    }


def describe_ramp_up(target: DeploymentTarget, body: Object, predictor: Predictor) -> str:
    """Describe the inherited replicas that a candidate without traffic lacks, or return ""."""
    if target.autoscaling is None or predictor.get("traffic"):
        return ""
    inherited = _read_hpa_spec(predictor).get("minReplicas", 0)
    available = read_replicas(body, predictor)[0].available
    if inherited <= max(available, target.autoscaling.min_replicas):
        return ""
    return f"scaling up to match stable: {available} of {inherited} replicas are available"


def _read_hpa_spec(predictor: Predictor | None) -> Mapping[str, Any]:
    components: Sequence[Plain] = (predictor or {}).get("componentSpecs") or ({},)
    return components[0].get("hpaSpec") or {}
