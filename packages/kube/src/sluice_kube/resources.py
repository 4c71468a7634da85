"""The resource kinds that Sluice reads or writes, and the labels that mark its objects."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

Object = Mapping[str, Any]
"""One Kubernetes object as the API server's JSON."""

DEPLOYMENT_LABEL = "sluice.dev/deployment"
"""The name of the ModelDeployment that an object was created for."""
MANAGED_BY = {"app.kubernetes.io/managed-by": "sluice"}
EPOCH_ANNOTATION = "sluice.dev/epoch"
"""The object's `DesiredTraffic.epoch`. A newer epoch always changes the object and its
resourceVersion, so a late write from a former leader fails with a conflict."""
FIELD_MANAGER = "sluice"
FINALIZER = "sluice.dev/routes"
"""Keeps a deleted ModelDeployment until its routes are gone."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Kind:
    """One kind of one API group and version."""

    group: str
    version: str
    kind: str
    plural: str
    namespaced: bool = True

    @property
    def api_version(self) -> str:
        """The `apiVersion` of objects of this kind. The core group has no prefix."""
        return f"{self.group}/{self.version}" if self.group else self.version


MODEL_DEPLOYMENT = Kind(
    group="sluice.dev", version="v1alpha1", kind="ModelDeployment", plural="modeldeployments"
)
ROLLOUT_RUN = Kind(group="sluice.dev", version="v1alpha1", kind="RolloutRun", plural="rolloutruns")
ROLLOUT_ACTION = Kind(
    group="sluice.dev", version="v1alpha1", kind="RolloutAction", plural="rolloutactions"
)
GATE_TEMPLATE = Kind(
    group="sluice.dev", version="v1alpha1", kind="GateTemplate", plural="gatetemplates"
)
CLUSTER_GATE_TEMPLATE = Kind(
    group="sluice.dev",
    version="v1alpha1",
    kind="ClusterGateTemplate",
    plural="clustergatetemplates",
    namespaced=False,
)
MODEL_MONITOR = Kind(
    group="sluice.dev", version="v1alpha1", kind="ModelMonitor", plural="modelmonitors"
)
INCIDENT = Kind(group="sluice.dev", version="v1alpha1", kind="Incident", plural="incidents")
TRAINING_RUN = Kind(
    group="sluice.dev", version="v1alpha1", kind="TrainingRun", plural="trainingruns"
)
GOVERNANCE_POLICY = Kind(
    group="sluice.dev",
    version="v1alpha1",
    kind="GovernancePolicy",
    plural="governancepolicies",
    namespaced=False,
)
MODEL_APPROVAL = Kind(
    group="sluice.dev", version="v1alpha1", kind="ModelApproval", plural="modelapprovals"
)
MODEL_ATTESTATION = Kind(
    group="sluice.dev", version="v1alpha1", kind="ModelAttestation", plural="modelattestations"
)
SELDON_MODEL = Kind(group="mlops.seldon.io", version="v1alpha1", kind="Model", plural="models")
SELDON_EXPERIMENT = Kind(
    group="mlops.seldon.io", version="v1alpha1", kind="Experiment", plural="experiments"
)
SELDON_SERVER = Kind(group="mlops.seldon.io", version="v1alpha1", kind="Server", plural="servers")
SELDON_DEPLOYMENT = Kind(
    group="machinelearning.seldon.io",
    version="v1",
    kind="SeldonDeployment",
    plural="seldondeployments",
)
VIRTUAL_SERVICE = Kind(
    group="networking.istio.io", version="v1beta1", kind="VirtualService", plural="virtualservices"
)
AUTOSCALER = Kind(
    group="autoscaling",
    version="v2",
    kind="HorizontalPodAutoscaler",
    plural="horizontalpodautoscalers",
)
DEPLOYMENT = Kind(group="apps", version="v1", kind="Deployment", plural="deployments")
CRON_JOB = Kind(group="batch", version="v1", kind="CronJob", plural="cronjobs")
STATEFUL_SET = Kind(group="apps", version="v1", kind="StatefulSet", plural="statefulsets")
DISRUPTION_BUDGET = Kind(
    group="policy", version="v1", kind="PodDisruptionBudget", plural="poddisruptionbudgets"
)
LEASE = Kind(group="coordination.k8s.io", version="v1", kind="Lease", plural="leases")
NAMESPACE = Kind(group="", version="v1", kind="Namespace", plural="namespaces", namespaced=False)
POD = Kind(group="", version="v1", kind="Pod", plural="pods")
VOLUME_CLAIM = Kind(
    group="", version="v1", kind="PersistentVolumeClaim", plural="persistentvolumeclaims"
)
SERVICE = Kind(group="", version="v1", kind="Service", plural="services")
CONFIG_MAP = Kind(group="", version="v1", kind="ConfigMap", plural="configmaps")
JOB = Kind(group="batch", version="v1", kind="Job", plural="jobs")
SECRET = Kind(group="", version="v1", kind="Secret", plural="secrets")
EVENT = Kind(group="events.k8s.io", version="v1", kind="Event", plural="events")
CRD = Kind(
    group="apiextensions.k8s.io",
    version="v1",
    kind="CustomResourceDefinition",
    plural="customresourcedefinitions",
    namespaced=False,
)


def name_of(body: Object) -> str:
    """Return the object's name."""
    return str(body["metadata"]["name"])


def namespace_of(body: Object) -> str:
    """Return the object's namespace, or an empty string if it is cluster-scoped."""
    return str(body["metadata"].get("namespace", ""))


def labels_of(body: Object) -> dict[str, Any]:
    """Return the labels of an object or a Pod template."""
    return body["metadata"].get("labels") or {}


def annotations_of(body: Object) -> dict[str, Any]:
    """Return the annotations of an object or a Pod template."""
    return body["metadata"].get("annotations") or {}


def status_of(body: Object) -> dict[str, Any]:
    """Return the object's status, which is empty until a controller writes it."""
    return body.get("status") or {}


def list_conditions(body: Object) -> Sequence[Object]:
    """Return the status conditions of an object."""
    return status_of(body).get("conditions") or ()


def format_selector(labels: Mapping[str, str]) -> str:
    """Return the label selector that requires all of these labels."""
    return ",".join(f"{key}={value}" for key, value in sorted(labels.items()))


def has_condition(body: Object, *types: str) -> bool:
    """Return whether a status condition of one of these types is true."""
    return any(one["type"] in types and one["status"] == "True" for one in list_conditions(body))


def resource_version(body: Object) -> int:
    """Return the resourceVersion as a number, or 0 if the object was never stored.

    Kubernetes guarantees that the resourceVersions of one kind are numerically comparable.
    Source: KEP-5504, Comparable Resource Version.
    """
    return int(body["metadata"].get("resourceVersion") or 0)
