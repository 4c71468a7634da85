"""Measures a deployment's traffic in the Prometheus of a cluster."""

import os

from sluice_base.text import Text
from sluice_core.api.v1alpha1 import ModelDeployment
from sluice_core.errors import SpecError
from sluice_operator.controller.settings import NO_LABEL

from sluice.services.installation.cluster_services import connect
from sluice.services.installation.target import Target
from sluice.services.messages.notices import warn_about_variable
from sluice.services.rehearse.prometheus_baseline import BaselineTraffic, measure_baseline

_URL, _LABEL = "SLUICE_PROMETHEUS_URL", "SLUICE_PROMETHEUS_NAMESPACE_LABEL"


def measure_in_cluster(
    target: Target, url: str, deployment: ModelDeployment, revision: str
) -> BaselineTraffic:
    """Measure the last day, counting only the target's namespace, as the operator does.

    Raises:
        ClusterError: Prometheus is not installed, or cannot be reached.
        SpecError: It has no requests for the deployment.
    """
    with connect(target) as installation:
        if not url and (url := os.environ.get(_URL, "")):
            warn_about_variable(_URL, "Prometheus")
        label = {**(installation.operator_settings or {}), **os.environ}.get(_LABEL, "namespace")
        labels = {} if label == NO_LABEL else {label: installation.namespace}
        try:
            return measure_baseline(
                url or installation.open_prometheus(), deployment, revision, labels
            )
        except SpecError as error:
            if url or error.code != "NoBaselineTraffic":
                raise
            raise SpecError(
                f"Prometheus has no requests for {revision or deployment.metadata.name} in"
                f" {installation.place} in the last day",
                hint=Text("specify the traffic with {--rate}"),
                code=error.code,
            ) from error
