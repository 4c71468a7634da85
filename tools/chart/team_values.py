"""Values of the chart that creates a team's namespace."""

from typing import Annotated, Literal

from pydantic import Field

from tools.chart.part import Name, Part, Resources, sized

Subject = Annotated[str, Field(min_length=1)]
Amount = Annotated[str, Field(pattern=r"^\d+(\.\d+)?(m|k|M|G|T|Ki|Mi|Gi|Ti)?$")] | int


class People(Part):
    """Kubernetes users and groups."""

    groups: tuple[Subject, ...] = ()
    """Group names."""
    users: tuple[Subject, ...] = ()
    """User names."""


class TeamGovernance(Part):
    """The people who decide about releases under a GovernancePolicy."""

    owners: People = People()
    """Users who approve as Owner."""
    validators: People = People()
    """Users who approve as Validator."""
    testers: People = People()
    """Users who sign off as Tester."""
    auditors: People = People()
    """Users who read deployments, approvals, role bindings and the console's audit log."""
    emergency: People = People()
    """Users who may override unmet conditions for up to 24 hours."""


class TeamNetwork(Part):
    """Restricts access to the team's Pods."""

    enabled: bool = True
    """Allow connections only from the team's own Pods and from `namespaces`. The `seldon` chart
    covers the gateway, Seldon's Envoy and scheduler, and model servers."""
    namespaces: tuple[Name, ...] = ()
    """Additional namespaces that can connect, such as an ingress controller's. The release
    namespace is always allowed."""


class TeamValues(Part):
    """A namespace for one team, with its quota, permissions and NetworkPolicy."""

    namespace: Annotated[
        str, Field(pattern=r"^([a-z0-9]([-a-z0-9]*[a-z0-9])?)?$", max_length=63)
    ] = ""
    """The team's namespace. Defaults to the release name."""
    create_namespace: bool = True
    """Create the namespace, with the `podSecurity` label. It is kept on uninstall."""
    pod_security: Literal["baseline", "restricted"] = "baseline"
    """Pod Security Standard to enforce. Both levels deny Pods access to the node's files."""
    members: People = People()
    """Users who deploy, control rollouts and train. They can run Pods, so they can read every
    Secret in the namespace and act as any of its ServiceAccounts."""
    viewers: People = People()
    """Users with read-only access to deployments, records, Pods and logs."""
    reviewers: People = People()
    """Users who label the review queue in the console, and so see raw inputs. Members can too."""
    governance: TeamGovernance = TeamGovernance()
    """The people who decide about releases. Members have none of these roles by default."""
    secrets: tuple[Name, ...] = ("sluice-tokens", "sluice-pipeline")
    """Secrets that members can write."""
    quota: dict[str, Amount] = {  # noqa: RUF012 - pydantic copies it
        "requests.cpu": "8",
        "requests.memory": "16Gi",
        "limits.memory": "48Gi",
        "requests.storage": "100Gi",
        "pods": 50,
        "count/modeldeployments.sluice.dev": 20,
    }
    """The ResourceQuota's `hard` limits. The team's ledger, MLflow and storage also count against
    them."""
    container_defaults: Resources = sized("100m", "128Mi", "2", "1Gi")
    """Default resources for containers that specify none, which the quota would otherwise
    reject."""
    network_policy: TeamNetwork = TeamNetwork()
    """Restricts access to the team's Pods, if the network plugin enforces policies."""
