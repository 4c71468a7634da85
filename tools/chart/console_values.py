"""Values of the web console in the umbrella chart."""

from typing import Annotated, Any

from pydantic import Field

from tools.chart.front_values import LABEL
from tools.chart.part import Account, Count, Filled, Image, Part, Pod, Resources, SecretKeys, sized

Namespace = Annotated[str, Field(pattern=rf"^{LABEL}$", max_length=63)]


class ConsoleToken(Part):
    """The console's ledger token."""

    existing_secret: Filled = ""
    """Secret with the token. Defaults to the operator's."""
    key: str = "console-token"
    """Key of the token in the Secret. It requires the scopes `audit`, `review` and `label`."""


class ConsoleValues(Part):
    """The web console. It is installed if `front.hosts.console` is set."""

    namespaces: tuple[Namespace, ...] = ()
    """Namespaces to show, to users with rights there. Defaults to those that the operator watches.
    If it watches all, the console's ServiceAccount can list the names of namespaces."""
    ledger_token: ConsoleToken = ConsoleToken()
    """The console's ledger token."""
    store_credentials: SecretKeys = SecretKeys()
    """Secret with credentials that can read MLflow's bucket. Defaults to those of MLflow."""
    replicas: Count = 1
    """Number of replicas. With more than one, a PodDisruptionBudget is created."""
    image: Image = Image(repository="sluice-components")
    """Image of the console. Pipeline steps use the same image."""
    extra_env: tuple[dict[str, Any], ...] = ()
    """Additional environment variables, in the format of a container's `env`."""
    service_account: Account = Account()
    """ServiceAccount of the Pods. It has no rights on Sluice's objects."""
    resources: Resources = sized("100m", "384Mi", "2", "1Gi")
    """Resources of each replica."""
    pod: Pod = Pod()
    """Pod scheduling, metadata and user ID."""
