"""Values of the observability charts: Prometheus and the Grafana dashboards."""

from typing import Annotated, Literal

from pydantic import Field

from tools.chart.part import (
    Account,
    Chart,
    Duration,
    Image,
    Name,
    Part,
    Persistence,
    Pod,
    Resources,
    UnauthenticatedNetwork,
    sized,
)

Period = Annotated[
    str, Field(pattern=r"^\b([1-9]\d*w)?([1-9]\d*d)?([1-9]\d*h)?([1-9]\d*m)?([1-9]\d*s)?$")
]
Receiver = Annotated[
    dict[str, tuple[dict[str, object], ...]],
    Field(json_schema_extra={"propertyNames": {"pattern": "_configs$"}}),
]


class Alerts(Part):
    """Prometheus rules to install."""

    recording: bool = True
    """Install the recording rules, which the dashboards use."""
    alerting: bool = True
    """Install the alerting rules."""
    monitor: bool = True
    """Include the alerts about incidents and the monitor. Disable it if you disable the monitor."""
    runbook_url: Annotated[str, Field(pattern=r"^(https?://[A-Za-z0-9._~:/?@&=+%-]+)?$")] = ""
    """URL of the runbook page that alerts link to, without a fragment. If empty, `runbook_url` is
    the page's path in the repository."""
    as_prometheus_rule: bool = False
    """Create a PrometheusRule for the Prometheus Operator instead of rule files."""
    labels: dict[str, str] = Field(default={})
    """Labels that the Prometheus Operator selects the PrometheusRule by."""


class Alertmanager(Part):
    """A single Alertmanager that routes alerts by their `owner` label."""

    enabled: bool = False
    """Run Alertmanager."""
    image: Image = Image(repository="prom/alertmanager", tag="v0.28.1")
    """Alertmanager image, version 0.25 or later."""
    owners: dict[str, Receiver] = Field(default={})
    """A receiver for each `spec.monitor.owner`, in Alertmanager's format but without `name`."""
    default_receiver: Receiver = Field(default={})
    """Receiver for all other alerts. Required."""
    global_config: dict[str, object] = Field(default={})
    """The `global` section of Alertmanager's configuration, such as `smtp_smarthost`."""
    existing_secret: Name = ""
    """Secret to mount at `/etc/alertmanager/secrets`, for fields that end in `_file`."""
    group_wait: Period = "30s"
    """How long to wait for more alerts before sending a group's first notification."""
    group_interval: Period = "5m"
    """Minimum time between notifications for a group."""
    persistence: Persistence = Persistence(size="1Gi")
    """Persistent storage for silences and the notification log."""
    resources: Resources = sized("10m", "32Mi", "500m", "256Mi")
    """Resources of the server."""


class PrometheusValues(Chart):
    """A single Prometheus server with the scrape configuration and rules that rollouts need."""

    server: bool = True
    """Run a Prometheus server. Disable it to install only the rules."""
    image: Image = Image(repository="prom/prometheus", tag="v3.5.0")
    """Prometheus image, version 2.42 or later."""
    discovery: Literal["pods", "none"] = "pods"
    """Target discovery. `pods` queries the API server. `none` relies on `extraScrapeConfigs`, for
    Prometheus builds without Kubernetes support."""
    namespaces: tuple[Name, ...] = ()
    """Namespaces whose Pods are scraped. Defaults to the release namespace."""
    shared_operator: Annotated[str, Field(pattern=r"^([a-z0-9-]+\.[a-z0-9-]+)?$")] = ""
    """A shared operator in another namespace, as `SERVICE.NAMESPACE`. Its deployment metrics are
    kept only for this namespace."""
    scrape_interval: Duration = "5s"
    """Scrape interval, at most 60s. Use 5s for fast rollouts."""
    scrape_timeout: Duration = "4s"
    """Scrape timeout. It must be shorter than the interval, and at most 10s."""
    retention: Duration = "15d"
    """How long samples are kept."""
    alertmanagers: tuple[str, ...] = ()
    """Existing Alertmanagers, each as `host:port` or a URL."""
    alertmanager: Alertmanager = Alertmanager()
    """A small bundled Alertmanager, for clusters that have none."""
    rules: Alerts = Alerts()
    """Prometheus rules to install."""
    extra_scrape_configs: tuple[dict[str, object], ...] = ()
    """Additional `scrape_configs`."""
    service_account: Account = Account()
    """ServiceAccount of Prometheus. It can read the Pods in the scraped namespaces."""
    pod: Pod = Pod(run_as_user=65534)
    """Pod scheduling, metadata and user ID."""
    persistence: Persistence = Persistence(size="10Gi")
    """Persistent storage, which is kept on uninstall."""
    resources: Resources = sized("200m", "512Mi", "2", "2Gi")
    """Resources of the server."""
    network_policy: UnauthenticatedNetwork = UnauthenticatedNetwork()
    """Restricts access to the server."""


class DashboardsValues(Chart):
    """Grafana dashboards as ConfigMaps, which Grafana's sidecar discovers by label."""

    label: str = "grafana_dashboard"
    """Label that Grafana's sidecar looks for."""
    label_value: str = "1"
    """Value of the sidecar's label."""
    folder: str = "Sluice"
    """Folder in Grafana (annotation `grafana_folder`)."""
