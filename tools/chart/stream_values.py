"""Values of the stream processes in the operator chart. Empty values default to the operator's."""

from typing import Any

from tools.chart.monitor_values import MonitorImage
from tools.chart.part import Account, Filled, Name, Part, Port, Resources, sized


class StreamToken(Part):
    """The ledger token of the stream processes."""

    existing_secret: Filled = ""
    """Secret with the token, in each of the namespaces. Defaults to the name of the operator's."""
    key: str = "streams-token"
    """Key of the token in the Secret. It requires the scopes `write`, `label` and `monitor`."""


class StreamValues(Part):
    """The Pods that the operator creates for ModelDeployments with `spec.stream`."""

    enabled: bool = True
    """Allow `spec.stream`. This lets the operator create Deployments in `namespaces`."""
    namespaces: tuple[Name, ...] = ()
    """Namespaces that may have streams. Defaults to `settings.namespaces`, or to the release
    namespace if that is empty."""
    image: MonitorImage = MonitorImage()
    """Image of the stream processes. Pipeline steps use the same image."""
    model_url: str = "http://seldon-mesh"
    """URL of Seldon's Envoy, as a Pod in the deployment's namespace reaches it."""
    ledger_token: StreamToken = StreamToken()
    """The ledger token of the stream processes."""
    extra_env: tuple[dict[str, Any], ...] = ()
    """Additional environment variables, in the format of a container's `env`."""
    service_account: Account = Account()
    """ServiceAccount of the Pods. It can only get the ModelDeployments of its namespace."""
    resources: Resources = sized("100m", "256Mi", "1", "1Gi")
    """Resources of each replica. Memory use does not grow with the backlog."""
    egress_ports: tuple[Port, ...] = ()
    """Ports of your brokers and schema registry. If set, the NetworkPolicy allows only these, DNS,
    the API server, Seldon's Envoy and the ledger. If empty, it allows every port."""
