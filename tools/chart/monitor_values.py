"""Values of the monitor in the operator chart. Empty values default to the operator's."""

from typing import Any

from sluice_monitor.server.settings import Settings

from tools.chart.part import Account, Count, Digest, Filled, Name, Part, Resources, Tag, sized
from tools.chart.process import settings_part

MonitorSettings: Any = settings_part(
    "MonitorSettings",
    Settings,
    without=Settings.model_fields.keys()
    - {"poll_seconds", "max_runs", "feature_sources", "runbook_url"},
    instead={},
)


class MonitorImage(Part):
    """The image that pipeline steps use."""

    registry: str = ""
    """Image registry. Defaults to the operator's."""
    repository: str = ""
    """Image repository. Defaults to `sluice-components` under the same path as the operator's."""
    tag: Tag = ""
    """Image tag. Defaults to the operator's."""
    digest: Digest = ""
    """Image digest. If set, it is used instead of the tag."""


class MonitorToken(Part):
    """The monitor's ledger token."""

    existing_secret: Filled = ""
    """Secret with the token. Defaults to the operator's."""
    key: str = "monitor-token"
    """Key of the token in the Secret. It requires the scopes `read`, `monitor` and `explain`."""


class Retraining(Part):
    """The monitor's permission to create Jobs."""

    enabled: bool = True
    """Allow the monitor to create retraining Jobs. A Job can read every Secret in its namespace."""
    namespaces: tuple[Name, ...] = ()
    """Namespaces where the monitor can create Jobs. Defaults to `settings.namespaces`, or to the
    release namespace if that is empty."""


class MonitorValues(Part):
    """Watches deployed models, opens incidents and starts retraining."""

    enabled: bool = True
    """Run the monitor, provided that the operator has a ledger."""
    replicas: Count = 1
    """Number of replicas. One is the leader and the others are on standby."""
    image: MonitorImage = MonitorImage()
    """Image of the monitor. Pipeline steps use the same image."""
    settings: MonitorSettings = MonitorSettings()
    """Settings of the monitor process."""
    ledger_token: MonitorToken = MonitorToken()
    """The monitor's ledger token."""
    retraining: Retraining = Retraining()
    """Permission to create Jobs for `spec.retraining`."""
    extra_env: tuple[dict[str, Any], ...] = ()
    """Additional environment variables, in the format of a container's `env`."""
    service_account: Account = Account()
    """ServiceAccount that the monitor's roles are bound to."""
    resources: Resources = sized("100m", "256Mi", "1", "2Gi")
    """Resources of each replica. Memory use grows with the number of deployments and columns."""
