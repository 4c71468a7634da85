"""Values of the web console in the umbrella chart."""

from typing import Annotated, Any

from pydantic import Field

from tools.chart.front_values import LABEL, Word
from tools.chart.part import Account, Count, Filled, Image, Part, Pod, Resources, SecretKeys, sized

Namespace = Annotated[str, Field(pattern=rf"^{LABEL}$", max_length=63)]


class ConsoleToken(Part):
    """The console's ledger token."""

    existing_secret: Filled = ""
    """Secret with the token. Defaults to the operator's."""
    key: str = "console-token"
    """Key of the token in the Secret. It requires the scopes `audit`, `review` and `label`."""


class Impersonation(Part):
    """For an API server that does not trust the OIDC provider."""

    enabled: bool = False
    """Let the console verify tokens and impersonate users. Anyone who can run a Pod with its
    ServiceAccount can then act as those users, and forge their approvals."""
    prefix: Annotated[str, Field(pattern=r"^[a-z0-9.-]+:$")] = "oidc:"
    """Prefix of the users and groups in Kubernetes. Bind roles to the prefixed names."""
    users: tuple[Word, ...] = ()
    """Users to impersonate, without the prefix. `*` lets the ServiceAccount impersonate any user,
    including the cluster's administrators."""
    groups: tuple[Word, ...] = ()
    """Groups to pass on, without the prefix. A user's other groups are ignored."""


class ConsoleValues(Part):
    """The web console. It is installed if `front.hosts.console` is set."""

    namespaces: tuple[Namespace, ...] = ()
    """Namespaces to show, to users with rights there. Defaults to those that the operator watches.
    If it watches all, the console's ServiceAccount can list the names of namespaces."""
    ledger_token: ConsoleToken = ConsoleToken()
    """The console's ledger token."""
    store_credentials: SecretKeys = SecretKeys()
    """Secret with credentials that can read MLflow's bucket. Defaults to those of MLflow."""
    impersonation: Impersonation = Impersonation()
    """For an API server that does not trust the OIDC provider."""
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
