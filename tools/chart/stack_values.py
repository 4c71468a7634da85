"""Values of the Seldon Core chart, and the list of all subcharts."""

from collections.abc import Mapping
from types import MappingProxyType
from typing import Annotated, Any, Literal

from pydantic import Field
from sluice_base.allowlist import HOST_ENTRY, IMAGE_ENTRY

from tools.chart.data_values import (
    LedgerValues,
    MlflowValues,
    ObjectStoreValues,
    PostgresqlValues,
)
from tools.chart.feature_values import ValkeyValues
from tools.chart.kfp_values import KfpValues
from tools.chart.operator_values import LedgerToken
from tools.chart.operator_values import Values as OperatorValues
from tools.chart.part import (
    WITHOUT_MODEL_SERVERS,
    Chart,
    Count,
    Disruption,
    Filled,
    Image,
    Name,
    Part,
    Pod,
    PodMonitor,
    Resources,
    SecretKeys,
    Telemetry,
    Url,
    sized,
)
from tools.chart.watching_values import DashboardsValues, PrometheusValues


class SeldonRuntime(Part):
    """Seldon's components in this namespace."""

    install: bool = True
    """Create a SeldonRuntime, from which Seldon's operator starts the scheduler and Envoy."""
    release: Annotated[str, Field(pattern=r"^2\.\d+\.\d+$")] = "2.6.0"
    """Seldon Core version. From 2.8.5, Envoy exposes its routes only inside its Pod, so an Envoy
    sidecar forwards them to the operator."""
    routes_image: Image = Image(repository="seldonio/seldon-envoy", tag="2.10.2")
    """Image of the Envoy sidecar."""
    routes_resources: Resources = sized("10m", "64Mi", "500m", "256Mi")
    """Resources of the Envoy sidecar."""
    envoy_replicas: Count = 1
    """Number of Seldon Envoy replicas. With more than one, set the operator's `envoyAdminUrls` to
    the headless Service `http://seldon-envoys:9003`, or port 9903 from Seldon 2.8.5."""
    service_type: Literal["ClusterIP", "NodePort", "LoadBalancer"] = "ClusterIP"
    """Type of the Service `seldon-mesh`, which exposes Seldon's Envoy."""
    pipelines: bool = False
    """Also run Seldon's gateways and dataflow engine. They require Kafka, and Sluice does not use
    them."""
    retries: bool = False
    """From 2.8.5, let Seldon's Envoy retry a failed request up to five times. Gates count every
    attempt, so a few failures can roll back a healthy candidate."""
    tracing: bool = False
    """Send traces to the collector set in `opentelemetry.endpoint` of Seldon's own chart."""


class Gateway(Part):
    """The Envoy that clients call. It proxies to Seldon's and retries if no server responded."""

    install: bool = True
    """Create the Deployment and Service `RELEASE-gateway`."""
    replicas: Count = 1
    """Number of gateway replicas."""
    image: Image = Image(repository="envoyproxy/envoy", tag="v1.40.2")
    """Envoy image, version 1.34 or later."""
    enforce: bool = True
    """Enforce each deployment's `access`, `fallback` and `outputs`, as configured by the operator.
    This requires Envoy 1.40 and a shell, so it is disabled if the tag indicates an older or
    distroless image."""
    service_type: Literal["ClusterIP", "NodePort", "LoadBalancer"] = "ClusterIP"
    """Type of the Service."""
    tolerations: tuple[dict[str, Any], ...] = ()
    """Tolerations of the gateway in addition to `pod.tolerations`, which model servers also get."""
    resources: Resources = sized("50m", "64Mi", "2", "512Mi")
    """Resources of each replica."""


class SeldonNetwork(Part):
    """Makes the gateway the only route to the models."""

    enabled: bool = True
    """Allow only the gateway to reach Seldon's Envoy, only that Envoy to reach model servers, and
    only Seldon's own Pods to reach its scheduler."""
    callers: tuple[dict[str, Any], ...] = ()
    """Additional peers that can call `seldon-mesh` without a token, as in `ingress[].from`."""
    observers: tuple[dict[str, Any], ...] = Field(default=WITHOUT_MODEL_SERVERS, min_length=1)
    """Peers that can read routes and metrics. Must include the operator and Prometheus. By default,
    all Pods in the namespace except model servers."""
    controller_namespaces: tuple[Name, ...] = ("sluice", "seldon-system", "seldon-mesh")
    """Other namespaces in which Seldon's operator may run. It must reach the scheduler to load a
    model."""


class ModelServer(Part):
    """Model servers that run the Sluice runtime."""

    install: bool = True
    """Create the Server `sluice`."""
    replicas: Count = 1
    """Number of Seldon's model servers. Use one more than a Model's replicas, or Seldon 2.6.0 stops
    all traffic to the Model when a Pod terminates."""
    capabilities: tuple[str, ...] = ("sluice",)
    """Capabilities that a Model requires in order to be scheduled on these servers."""
    image: Image = Image(repository="sluice-serving")
    """Image of the model servers."""
    environments: dict[str, Annotated[str, Field(pattern=r"^[^\s@]+@sha256:[0-9a-f]{64}$")]] = (
        Field(default={})
    )
    """Images from `sluice environment image`, as `NAME: IMAGE@sha256:DIGEST`. A revision selects
    one with `NAME@` and the first 16 digits of the digest in `model.requirements` (Kubernetes
    backend only)."""
    spool_size: str = "1Gi"
    """Maximum size of the spool, which buffers predictions while the ledger is unavailable."""
    memory_overcommit_percent: Annotated[int, Field(ge=0, le=1000)] = 10
    """Percentage by which Models can exceed the requested memory (ServerConfig only)."""
    resources: Resources = sized("250m", "512Mi", "2", "1536Mi")
    """Resources of the model server container."""
    agent: Resources = sized("50m", "64Mi", "1", "1Gi")
    """Resources of Seldon's agent (ServerConfig only)."""
    rclone: Resources = sized("100m", "64Mi", "1", "256Mi")
    """Resources of rclone, which downloads model packages (ServerConfig only)."""


class ModelImages(Part):
    """The containers that run a deployment's `model.image`."""

    resources: Resources = sized("250m", "512Mi", "2", "2Gi")
    """Resources of each container. `model.memory` can raise the memory."""
    extended_resources: dict[str, Count] = Field(default={})
    """Devices of each container, such as `nvidia.com/gpu: 1`."""
    runtime_class_name: Name = ""
    """RuntimeClass of the Pods, for GPUs or a sandbox."""
    read_only_root_filesystem: bool = True
    """Allow writes only to `/tmp` and `/dev/shm`."""
    pod: Pod = Pod()
    """Scheduling, metadata and user ID. Empty scheduling rules default to those of `pod`."""
    egress: tuple[dict[str, Any], ...] = ()
    """What the Pods can reach besides DNS and the charts' ledger and
    object store, as in a NetworkPolicy's `egress`."""


class Relay(Part):
    """Deployments with `model.url` or `model.image`. They need the Kubernetes backend."""

    allowed_hosts: tuple[Annotated[str, Field(pattern=HOST_ENTRY)], ...] = ()
    """Hosts that `model.url` can name, such as `fraud.shop:8080` or `https://*.ml.example.com`."""
    allowed_images: tuple[Annotated[str, Field(pattern=IMAGE_ENTRY)], ...] = ()
    """Registries or repository paths that `model.image` can name, such as `docker.io/acme`."""
    resources: Resources = sized("50m", "192Mi", "2", "1Gi")
    """Resources of the relay's container."""
    images: ModelImages = ModelImages()
    """The containers that run a deployment's `model.image`."""


class ServerConfig(Part):
    """The ServerConfig `mlserver`, which is the template for per-revision Servers."""

    install: bool = False
    """Create the ServerConfig. Leave it disabled if Seldon's own chart creates it from Sluice's
    values (see the README)."""
    agent_image: Image = Image(repository="seldonio/seldon-agent", tag="2.6.0")
    """Image of Seldon's agent."""
    rclone_image: Image = Image(repository="seldonio/seldon-rclone", tag="2.6.0")
    """Image of Seldon's rclone."""


class Packages(Part):
    """Object store for model packages: rclone's remote `s3`, used for `s3://BUCKET/...` URIs."""

    endpoint: Url = ""
    """URL of the object store. If empty, AWS S3 is used."""
    region: str = "us-east-1"
    """Region of the object store."""
    credentials: SecretKeys = SecretKeys()
    """Secret with the object store's credentials. Leave unnamed to use the ServiceAccount's."""
    mlflow_url: Url = ""
    """MLflow server that proxies its artifacts. Only the Kubernetes backend can download them."""
    mlflow_secret: Filled = ""
    """Secret with `MLFLOW_TRACKING_TOKEN`, or `MLFLOW_TRACKING_USERNAME` and
    `MLFLOW_TRACKING_PASSWORD`, for that server. A model's code cannot read it."""


class FeatureStore(Part):
    """The online store from which model servers read feature views."""

    url: Filled = ""
    """URL of a store without a password, such as `valkey://valkey:6379`."""
    existing_secret: Filled = ""
    """Secret with the URL, for a store with a password. It overrides `url`."""
    key: str = "url"
    """Key to read from the Secret."""


class SeldonValues(Chart):
    """A runtime, a gateway and Sluice model servers for an existing Seldon Core 2 installation."""

    runtime: SeldonRuntime = SeldonRuntime()
    """Seldon's components in this namespace."""
    gateway: Gateway = Gateway()
    """The Envoy that clients call. It proxies to Seldon's and retries if no server responded."""
    server: ModelServer = ModelServer()
    """Model servers that run the Sluice runtime."""
    relay: Relay = Relay()
    """Deployments with `model.url` or `model.image`. They need the Kubernetes backend."""
    server_config: ServerConfig = ServerConfig()
    """The ServerConfig `mlserver`, which is the template for per-revision Servers."""
    packages: Packages = Packages()
    """Object store that model servers download packages from."""
    service_account_annotations: dict[str, str] = Field(default={})
    """Annotations of the model servers' ServiceAccount, for example to bind it to a cloud IAM role.
    If set, they run as `RELEASE-model-server` instead of Seldon's `seldon-server`."""
    ledger_token: LedgerToken = LedgerToken(key="serving-token")
    """The model servers' ledger token."""
    feature_store: FeatureStore = FeatureStore()
    """The online store, which models with feature views require."""
    telemetry: Telemetry = Telemetry()
    """OpenTelemetry export of a span for each prediction request."""
    log_level: Literal["debug", "info", "warn", "error"] = "info"
    """Log level of Seldon's agent."""
    disruption_budget: Disruption = Disruption()
    """PodDisruptionBudgets for the gateway, the Server `sluice` and the dedicated Servers."""
    network_policy: SeldonNetwork = SeldonNetwork()
    """Makes the gateway the only route to the models."""
    pod_monitor: PodMonitor = PodMonitor()
    """Scrape all model servers through the Prometheus Operator. Gates depend on these metrics."""


PARTS: Mapping[str, type[Chart]] = MappingProxyType(
    {
        "operator": OperatorValues,
        "postgresql": PostgresqlValues,
        "object-store": ObjectStoreValues,
        "ledger": LedgerValues,
        "mlflow": MlflowValues,
        "prometheus": PrometheusValues,
        "grafana-dashboards": DashboardsValues,
        "seldon": SeldonValues,
        "kfp": KfpValues,
        "valkey": ValkeyValues,
    }
)
"""The subcharts of the umbrella chart, in documentation order."""
