"""What is applied to a cluster before any operator runs: kinds, policy and roles."""

from sluice_operator.api.access_policy import build_policy, build_roles
from sluice_operator.api.crd import Resource, build_definition

from tools.page.mark import marked_yaml

API = "operator/src/sluice_operator/api/"


def policy() -> str:
    """Who may steer, and under which name."""
    return marked_yaml(build_policy(), source=f"{API}access_policy.py")


def roles() -> str:
    """Roles to bind people to."""
    return marked_yaml(build_roles(), source=f"{API}access_policy.py")


def definition(resource: Resource) -> str:
    """The CustomResourceDefinition of one kind."""
    return marked_yaml([build_definition(resource)], source=API)
