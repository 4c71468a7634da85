"""Values shared by several charts. Field docstrings go into the schema, values.yaml and README."""

from typing import Annotated, Any, Literal

from pydantic import BaseModel, ConfigDict, Field
from pydantic.alias_generators import to_camel

Quantity = Annotated[str, Field(pattern=r"^\d+(\.\d+)?(m|k|M|G|T|Ki|Mi|Gi|Ti)?$")]
Name = Annotated[str, Field(pattern=r"^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$", max_length=253)]
Filled = Annotated[str, Field(pattern=r"^([^{}\s]|\{\{.*\}\})*$")]
"""Text without spaces that can contain templates, such as `{{ .Release.Name }}-ledger`."""
Url = Annotated[str, Field(pattern=r"^(https?://([^{}\s]|\{\{.*\}\})+)?$")]
"""A URL that can contain templates."""
NamespacedUrl = Annotated[str, Field(pattern=r"^(https?://([^{}\s]|\{\{.*\}\}|\{namespace\})+)?$")]
"""A URL with templates, in which the operator replaces `{namespace}` for each deployment."""
NamespacedText = Annotated[str, Field(pattern=r"^([^{}\s]|\{\{.*\}\}|\{namespace\})*$")]
Tag = Annotated[
    str,
    Field(
        pattern=r"^([\w][\w.-]{0,127})?$", json_schema_extra={"not": {"enum": ["latest", "main"]}}
    ),
]
Digest = Annotated[str, Field(pattern=r"^(sha256:[0-9a-f]{64})?$")]
Port = Annotated[int, Field(ge=1, le=65535)]
Count = Annotated[int, Field(ge=1, le=100)]
User = Annotated[int, Field(ge=1)]
"""A user ID. Root (0) is rejected."""
Duration = Annotated[str, Field(pattern=r"^\b(\d+w)?(\d+d)?(\d+h)?(\d+m)?(\d+s)?$")]
"""A duration that is passed to Prometheus, which takes no fractions."""


class Part(BaseModel):
    """A group of values. Unknown names are rejected."""

    model_config = ConfigDict(
        frozen=True,
        extra="forbid",
        alias_generator=to_camel,
        validate_by_name=True,
        use_attribute_docstrings=True,
    )


class Global(Part):
    """Values that apply to all subcharts."""

    backend: Literal["SeldonV2", "Kubernetes", "Both"] = "SeldonV2"
    """What serves the models. `Kubernetes` needs no part of Seldon. With `Both`, each deployment's
    `spec.backend.type` chooses, which lets you move deployments from one to the other."""
    image_registry: Annotated[str, Field(pattern=r"^([^\s/][^\s]*[^\s/])?$")] = ""
    """Overrides the registry of every image, for private registries and air-gapped clusters."""
    sluice_image_registry: Annotated[str, Field(pattern=r"^([^\s/]+(/[^\s/]+)*)?$")] = ""
    """Registry of Sluice's own images, such as `registry.example.com/ml`. For these images, it
    takes precedence over `imageRegistry`. Other images are not affected."""
    image_pull_secrets: tuple[Name, ...] = ()
    """Image pull Secrets, in addition to each chart's own."""
    mlflow_workspace: Name = ""
    """Workspace of your own MLflow server, if it has several."""
    storage_class: Name = ""
    """StorageClass for volumes that specify none. If empty, the cluster's default is used."""
    missing_storage_class: Literal["Warn", "Fail", "Ignore"] = "Warn"
    """What the umbrella chart does on installation if a volume's StorageClass does not exist. The
    check lists StorageClasses, so `Warn` applies only to a release that installs the CRDs."""
    generate_passwords: bool = True
    """Generate passwords when no Secret is specified. Disable it for tools that render without
    cluster access, such as Argo CD. The chart then fails instead of generating a new password on
    every render."""
    omit_user_ids: bool = False
    """Omit the user and group IDs of all Pods, for clusters that assign them, such as OpenShift."""
    ipv6: bool = False
    """Make the gateway, the front proxy and MLflow listen on IPv6. The nodes must support it."""


class Image(Part):
    """A container image."""

    registry: str = ""
    """Image registry. Leave empty for the default registry."""
    repository: Annotated[str, Field(min_length=1)]
    """Image repository."""
    tag: Tag = ""
    """Image tag. Defaults to the chart's appVersion. `latest` is rejected."""
    digest: Digest = ""
    """Image digest. If set, it is used instead of the tag."""
    pull_policy: Literal["IfNotPresent", "Always", "Never"] = "IfNotPresent"
    """Image pull policy."""


class Amounts(Part):
    """CPU and memory."""

    cpu: Quantity
    """CPU, in cores."""
    memory: Quantity
    """Memory, in bytes."""


class Resources(Part):
    """Resource requests and limits of a container."""

    requests: Amounts
    """Resource requests."""
    limits: Amounts
    """Resource limits."""


def sized(cpu: str, memory: str, most_cpu: str, most_memory: str) -> Resources:
    """Return resources from CPU and memory requests, followed by their limits."""
    return Resources(
        requests=Amounts(cpu=cpu, memory=memory),
        limits=Amounts(cpu=most_cpu, memory=most_memory),
    )


class Pod(Part):
    """Pod scheduling, metadata and user ID."""

    run_as_user: User = 65532
    """User and group ID of the processes, and group ID of the volumes."""
    annotations: dict[str, str] = {}
    """Additional Pod annotations."""
    labels: dict[str, str] = {}
    """Additional Pod labels."""
    node_selector: dict[str, str] = {}
    """Node selector of the Pods."""
    tolerations: tuple[dict[str, Any], ...] = ()
    """Tolerations of the Pods."""
    affinity: dict[str, Any] = {}
    """Affinity of the Pods. Replaces the chart's default affinity, if it has one."""
    topology_spread_constraints: tuple[dict[str, Any], ...] = ()
    """Topology spread constraints of the Pods."""
    priority_class_name: Name = ""
    """PriorityClass of the Pods."""


class Account(Part):
    """The ServiceAccount."""

    create: bool = True
    """Create the ServiceAccount. If false, the one in `name` must exist."""
    name: Name = ""
    """Name of the ServiceAccount. Defaults to the name of the chart's objects."""
    annotations: dict[str, str] = {}
    """Annotations of the ServiceAccount, for example to bind it to a cloud IAM role."""


class Persistence(Part):
    """Persistent storage, which is kept on uninstall."""

    enabled: bool = True
    """Store data in a PersistentVolumeClaim. If false, the data is lost when the Pod is deleted."""
    existing_claim: Name = ""
    """Existing PersistentVolumeClaim to use instead of creating one."""
    size: Quantity = "8Gi"
    """Size of the PersistentVolumeClaim that the chart creates."""
    storage_class: Name = ""
    """StorageClass of the PersistentVolumeClaim."""
    access_mode: Literal["ReadWriteOnce", "ReadWriteOncePod", "ReadWriteMany"] = "ReadWriteOnce"
    """Access mode of the PersistentVolumeClaim."""


class NetworkPolicy(Part):
    """Restricts access to the Pods."""

    enabled: bool = True
    """Create a NetworkPolicy. It takes effect only if the network plugin enforces policies."""
    sources: tuple[dict[str, Any], ...] = ({"podSelector": {}},)
    """Peers that can connect, as in `ingress[].from`. By default, all Pods in the namespace."""


WITHOUT_MODEL_SERVERS: tuple[dict[str, Any], ...] = (
    {
        "podSelector": {
            "matchExpressions": [
                {"key": "seldon-server-name", "operator": "DoesNotExist"},
                {
                    "key": "app.kubernetes.io/name",
                    "operator": "NotIn",
                    "values": ["sluice-model-server"],
                },
            ]
        }
    },
)
"""The Pods of the namespace, except those that run the code of a model."""


class UnauthenticatedNetwork(NetworkPolicy):
    """Restricts access to Pods that have no authentication."""

    sources: tuple[dict[str, Any], ...] = WITHOUT_MODEL_SERVERS
    """Peers that can connect, as in `ingress[].from`. By default, all Pods in the namespace except
    model servers."""


class Monitor(Part):
    """Scraping through the Prometheus Operator."""

    enabled: bool = False
    """Create a ServiceMonitor."""
    interval: Duration = "15s"
    """Scrape interval, at most 60s."""
    labels: dict[str, str] = {}
    """Labels that the Prometheus Operator selects this object by."""


class PodMonitor(Monitor):
    """Scraping through the Prometheus Operator."""

    enabled: bool = False
    """Create a PodMonitor."""
    namespaces: tuple[Name, ...] = ()
    """Namespaces whose Pods are scraped. Defaults to the release namespace."""


class Telemetry(Part):
    """OpenTelemetry export over OTLP."""

    endpoint: Url = ""
    """URL of an OTLP collector. If empty, nothing is exported."""
    protocol: Literal["http/protobuf", "grpc"] = "http/protobuf"
    """Protocol of the endpoint."""
    existing_secret: Filled = ""
    """Secret with request headers, in the format `name=value,name=value`."""
    headers_key: str = "headers"
    """Key of the headers in the Secret."""
    variables: dict[str, str] = {}
    """Additional `OTEL_*` environment variables, such as `OTEL_TRACES_SAMPLER`."""


class Disruption(Part):
    """PodDisruptionBudget, which limits evictions during node drains."""

    enabled: bool = True
    """Create a PodDisruptionBudget if there is more than one replica."""
    max_unavailable: Count = 1
    """Maximum number of replicas that can be unavailable at the same time."""


class SecretKeys(Part):
    """A Secret with object store credentials."""

    name: Filled = ""
    """Name of the Secret."""
    access_key: str = "accesskey"
    """Key in the Secret that contains the access key ID."""
    secret_key: str = "secretkey"
    """Key in the Secret that contains the secret access key."""


class Chart(Part):
    """Values that every chart has."""

    enabled: bool = True
    """Install this chart. Only the umbrella chart reads this value."""
    global_: Global = Field(default=Global(), alias="global")
    """Values that apply to all subcharts."""
    fullname_override: Annotated[
        str, Field(pattern=r"^([a-z]([-a-z0-9]*[a-z0-9])?)?$", max_length=52)
    ] = ""
    """Name of the chart's objects. Defaults to RELEASE-CHART."""
    image_pull_secrets: tuple[Name, ...] = ()
    """Image pull Secrets."""
    pod: Pod = Pod()
    """Pod scheduling, metadata and user ID."""
