"""Values of the monitor, within the operator's chart; what is empty follows the operator."""

from typing import Any

from sluice_monitor.server.settings import Settings

from tools.chart.part import Account, Count, Digest, Filled, Name, Part, Resources, Tag, sized
from tools.chart.process import settings_part

MonitorSettings: Any = settings_part(
    "MonitorSettings",
    Settings,
    without=Settings.model_fields.keys() - {"poll_seconds", "max_runs", "runbook_url"},
    instead={},
)


class MonitorImage(Part):
    """The image of the steps of pipelines."""

    registry: str = ""
    """Host before the name; the operator's if empty."""
    repository: str = ""
    """Name of the image; `sluice-components` in the folder of the operator's if empty."""
    tag: Tag = ""
    """Exact tag; the operator's if empty."""
    digest: Digest = ""
    """Digest; if set, it is used in place of the tag."""


class MonitorToken(Part):
    """The monitor's token for the ledger."""

    existing_secret: Filled = ""
    """Secret with the token; the operator's if empty."""
    key: str = "monitor-token"
    """Which of its keys holds it; the token needs the scopes `read` and `monitor`."""


class Retraining(Part):
    """Where the monitor may create Jobs."""

    enabled: bool = True
    """Give it that right; a Job can read every Secret of its namespace."""
    namespaces: tuple[Name, ...] = ()
    """In which namespaces; if empty, those of `settings.namespaces`, else the release's."""


class MonitorValues(Part):
    """Watches deployed models, opens incidents and starts retraining."""

    enabled: bool = True
    """Run it, if the operator has a ledger."""
    replicas: Count = 1
    """Replicas; one leads, the others stand by."""
    image: MonitorImage = MonitorImage()
    """The image of the steps of pipelines, which holds the monitor."""
    settings: MonitorSettings = MonitorSettings()
    """Settings of the monitor's process."""
    ledger_token: MonitorToken = MonitorToken()
    """Its token for the ledger."""
    retraining: Retraining = Retraining()
    """Where it may create Jobs for `spec.retraining`."""
    extra_env: tuple[dict[str, Any], ...] = ()
    """Further variables of its Pods, as Kubernetes writes them."""
    service_account: Account = Account()
    """Its ServiceAccount, to which the generated rights are bound."""
    resources: Resources = sized("100m", "256Mi", "1", "2Gi")
    """Of one replica; memory grows with the deployments and their columns."""
