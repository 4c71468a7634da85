"""Values of the operator chart. Its `settings` come from the operator's settings model."""

from typing import Any

from sluice_operator.controller.settings import Settings

from tools.chart.monitor_values import MonitorValues
from tools.chart.part import (
    Account,
    Chart,
    Count,
    Disruption,
    Filled,
    Image,
    Monitor,
    NamespacedText,
    NamespacedUrl,
    NetworkPolicy,
    Part,
    Port,
    Resources,
    Telemetry,
    sized,
)
from tools.chart.process import settings_part
from tools.chart.stream_values import StreamValues

OperatorSettings: Any = settings_part(
    "OperatorSettings",
    Settings,
    # The chart derives these from the Pod's namespace, identity and mounts.
    without={
        "lease_namespace",
        "lease_name",
        "identity",
        "kubeconfig",
        "bind",
        "backend",
        "gateway_ipv6",
        "gateway_namespaces",
        "require_access",
        "ledger_token_file",
        "ledger_token_secret",
        "ledger_token_key",
        "mlflow_token_file",
        "prometheus_token_file",
        "prometheus_password_file",
        "prometheus_ca_file",
        "receivers_file",
        "stage_key_file",
    },
    instead={
        "prometheus_url": NamespacedUrl,
        "mlflow_url": NamespacedUrl,
        "mlflow_tracking_url": NamespacedUrl,
        "ledger": NamespacedText,
        "serving_token_secret": Filled,
    },
)


class Kinds(Part):
    """Sluice's CustomResourceDefinitions (CRDs)."""

    install: bool = True
    """Install and upgrade the CRDs with this chart. Disable it for a second release in a
    cluster."""


class Policy(Part):
    """Admission policies and user roles."""

    install: bool = True
    """Install the ValidatingAdmissionPolicy for RolloutActions. Disable it for a second release in
    a cluster."""
    roles: bool = True
    """Create the ClusterRoles for users: sluice-viewer, -editor, -releaser, -owner, -validator,
    -tester, -auditor, -reviewer and -emergency."""
    uninstall: bool = True
    """Block `helm uninstall` while ModelDeployments exist in the release namespace or in
    `settings.namespaces`."""


class Verdicts(Part):
    """Network access to the verdict endpoint."""

    client_namespaces: tuple[str, ...] = ("argo-rollouts", "flagger-system")
    """Namespaces whose Pods the NetworkPolicy admits to the verdict port."""


class LedgerToken(Part):
    """A token for authenticating to the ledger."""

    existing_secret: Filled = ""
    """Secret with the token. Leave empty if the ledger requires no token."""
    key: str
    """Key to read from the Secret."""


class PrometheusLogin(Part):
    """How the operator authenticates to Prometheus."""

    own_token: bool = False
    """Send the token of the operator's ServiceAccount, as OpenShift monitoring requires."""
    existing_secret: Filled = ""
    """Secret with a token or password. Leave empty if Prometheus requires no authentication."""
    token_key: str = ""
    """Key of the bearer token in the Secret."""
    password_key: str = ""
    """Key of the password for `settings.prometheusUsername` in the Secret."""


class PrometheusAuthority(Part):
    """Private CA that signed Prometheus's certificate. By default, public CAs are trusted."""

    existing_secret: Filled = ""
    """Secret with the CA certificate."""
    existing_config_map: Filled = ""
    """ConfigMap with the CA certificate. Used if no Secret is set."""
    key: str = "ca.crt"
    """Key that contains the CA certificate, in PEM format."""


class SecretUrls(Part):
    """URLs that contain a password. They override the URLs in `settings`."""

    existing_secret: Filled = ""
    """Secret with the URLs."""
    prometheus_key: str = ""
    """Key of the Prometheus URL in the Secret. If empty, `settings.prometheusUrl` is used."""
    mlflow_key: str = ""
    """Key of the MLflow URL in the Secret. If empty, `settings.mlflowUrl` is used."""
    mlflow_tracking_key: str = ""
    """Key of the tracking URL in the Secret. If empty, `settings.mlflowTrackingUrl` is used."""
    mlflow_token_key: str = ""
    """Key of a bearer token for MLflow in the Secret. A renewed token needs no restart."""
    ledger_key: str = ""
    """Key of the ledger URL in the Secret. If empty, `settings.ledger` is used."""


class Notifications(Part):
    """Webhooks about rollouts."""

    existing_secret: Filled = ""
    """Secret with the key `receivers.yaml`, and with any files that it refers to."""


class StageKey(Part):
    """The key that signs the results of rollouts in namespaces that are stages."""

    existing_secret: Filled = ""
    """Secret with the key `key`, which holds a private key from `sluice key create`."""


class Gateways(Part):
    """Gateways that enforce `access`, `fallback` and `outputs` of ModelDeployments."""

    enabled: bool = True
    """Let the operator configure gateways. This grants permission to write one Secret, and to list
    and annotate Pods."""
    namespaces: tuple[str, ...] = ()
    """Namespaces of the gateways. Defaults to `settings.namespaces`, or to the release namespace if
    that is empty."""
    token_secrets: tuple[str, ...] = ("sluice-tokens",)
    """Secrets with API tokens that the operator can read in those namespaces. Use `*` for all
    Secrets."""
    require_access: bool = False
    """Reject requests to deployments that have no `spec.access`."""


class OperatorNetwork(NetworkPolicy):
    """Restricts the operator's incoming and outgoing connections."""

    egress_ports: tuple[Port, ...] = (443, 6443, 9090, 8080, 5000, 9003, 9903)
    """Ports that the operator can connect to: the API server, Prometheus, the ledger, MLflow and
    Envoy's routes. DNS and the ports of the URLs in `settings` are always allowed. Add a port if
    its URL is in a Secret, or if a Service forwards to a different port."""


class Values(Chart):
    """The Sluice operator, which watches ModelDeployments and serves them through Seldon Core."""

    monitor_only: bool = False
    """Run only the monitor, for a team that uses the operator of another release."""
    replicas: Count = 2
    """Number of replicas. One is the leader and the others are on standby."""
    image: Image = Image(repository="sluice-operator")
    """The operator's image."""
    settings: OperatorSettings = OperatorSettings()
    """Settings of the operator process. The Lease has the same name as the chart's objects."""
    ledger_token: LedgerToken = LedgerToken(key="operator-token")
    """The operator's ledger token. If `settings.ledger` contains `{namespace}`, the Secret is read
    from each watched namespace."""
    prometheus_login: PrometheusLogin = PrometheusLogin()
    """How the operator authenticates to Prometheus."""
    prometheus_authority: PrometheusAuthority = PrometheusAuthority()
    """Private CA that signed Prometheus's certificate. By default, public CAs are trusted."""
    secret_urls: SecretUrls = SecretUrls()
    """URLs that contain a password. They override the URLs in `settings`."""
    notifications: Notifications = Notifications()
    """Webhooks about rollouts."""
    verdicts: Verdicts = Verdicts()
    """The endpoint for Argo Rollouts and Flagger, which `settings.verdictNamespaces` enables."""
    stage_key: StageKey = StageKey()
    """The key that signs the results of rollouts in namespaces that are stages."""
    telemetry: Telemetry = Telemetry()
    """OpenTelemetry export of rollout traces, and of the operator's and monitor's metrics."""
    extra_env: tuple[dict[str, Any], ...] = ()
    """Additional environment variables, in the format of a container's `env`. For example, set
    `HTTPS_PROXY` to reach Prometheus through a proxy."""
    gateway: Gateways = Gateways()
    """Gateways that enforce `access`, `fallback` and `outputs` of ModelDeployments."""
    crds: Kinds = Kinds()
    """Sluice's CustomResourceDefinitions (CRDs)."""
    policy: Policy = Policy()
    """Admission policies and user roles."""
    service_account: Account = Account()
    """ServiceAccount that the operator's roles are bound to."""
    resources: Resources = sized("100m", "192Mi", "1", "512Mi")
    """Resources of each replica. Memory use grows with the number of deployments. The limit is
    sized for 1,000 active rollouts."""
    disruption_budget: Disruption = Disruption()
    """PodDisruptionBudget, which limits evictions during node drains."""
    network_policy: OperatorNetwork = OperatorNetwork()
    """Restricts the operator's incoming and outgoing connections."""
    service_monitor: Monitor = Monitor()
    """Scraping through the Prometheus Operator."""
    monitor: MonitorValues = MonitorValues()
    """The monitor. It shares the operator's settings for the ledger, namespaces, logs, ports,
    nodes, NetworkPolicy and ServiceMonitor."""
    streams: StreamValues = StreamValues()
    """The Pods that consume `spec.stream`. They share the operator's settings for the ledger, logs,
    nodes, NetworkPolicy and ServiceMonitor."""
