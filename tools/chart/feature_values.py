"""Values of the online store and of the CronJob that fills it."""

from typing import Annotated

from pydantic import Field

from tools.chart.part import (
    Account,
    Chart,
    Filled,
    Image,
    NetworkPolicy,
    Part,
    Persistence,
    Pod,
    Resources,
    sized,
)

_CLIENTS = (
    {"matchLabels": {"app.kubernetes.io/part-of": "sluice"}},
    {"matchExpressions": [{"key": "seldon-server-name", "operator": "Exists"}]},
    {"matchLabels": {"pipelines.kubeflow.org/v2_component": "true"}},
    {"matchLabels": {"sluice.dev/step": "fill"}},
)


class ValkeyValues(Chart):
    """A single Valkey server as the online store for feature views."""

    enabled: bool = False
    """Install this chart. Only the umbrella chart reads this value."""
    image: Image = Image(repository="valkey/valkey", tag="9.1.0")
    """Image that contains the Valkey binaries. Its entrypoint is not used."""
    pod: Pod = Pod(run_as_user=999)
    """Pod scheduling, metadata and user ID."""
    existing_secret: Filled = ""
    """Secret with the password in the key `password`, and the server's URL with that password in
    the key `url`. If empty, a password is generated once and kept."""
    max_memory: Annotated[str, Field(pattern=r"^[1-9]\d*(mb|gb)$")] = "512mb"
    """Memory for all views, plus a second copy of the largest one during its fill."""
    settings: dict[str, str] = Field(default={})
    """Additional server settings, as in valkey.conf."""
    persistence: Persistence = Persistence(size="4Gi")
    """Persistent storage, which is kept on uninstall. It needs about four times `maxMemory`."""
    resources: Resources = sized("100m", "256Mi", "2", "1Gi")
    """Resources of the server."""
    network_policy: NetworkPolicy = NetworkPolicy(
        sources=tuple({"podSelector": selector} for selector in _CLIENTS)
    )
    """Restricts access to the server. By default, Sluice Pods, model servers and Kubeflow steps in
    its namespace can connect."""


class FollowValues(Part):
    """The Deployment that keeps the views whose source is a Kafka topic fresh."""

    enabled: bool = False
    """Create the Deployment RELEASE-feature-fill. It has the Pod settings of the CronJob."""
    replicas: Annotated[int, Field(ge=1, le=5)] = 1
    """Number of Pods. One updates each view, and another takes over 2 seconds after it stops."""


class FeatureFillValues(Part):
    """The scheduled fill of the online store."""

    enabled: bool = True
    """Create the CronJob RELEASE-feature-fill, if `seldon.featureStore` names a store."""
    schedule: Annotated[str, Field(min_length=1)] = "*/5 * * * *"
    """Cron schedule, in UTC. The interval plus a fill's duration must be below each `max_lag`."""
    follow: FollowValues = FollowValues()
    """Continuous updates from topics."""
    deadline_seconds: Annotated[int, Field(ge=60, le=86_400)] = 3600
    """Timeout in seconds. A fill that takes longer is stopped and counts as failed."""
    base: Annotated[str, Field(pattern=r"^((s3://|/).+)?$")] = ""
    """Where relative source paths start. Defaults to `training.settings.base`, or else to the base
    of the view's previous fill."""
    image: Image = Image(repository="sluice-components")
    """Image that contains the `sluice` command."""
    resources: Resources = sized("250m", "512Mi", "2", "2Gi")
    """Resources of a fill. DuckDB spills to the node's disk to stay below the memory limit."""
    service_account: Account = Account()
    """ServiceAccount of the Jobs. It lists the ModelDeployments of its namespace."""
    pod: Pod = Pod()
    """Pod scheduling, metadata and user ID."""
