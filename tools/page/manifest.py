"""The manifests to apply before the operator runs: CRDs, admission policies and roles."""

from sluice_core.api.access_policy import build_policy, build_roles
from sluice_core.api.crd import Resource, build_definition

from tools.page.mark import marked_yaml

API = "packages/core/src/sluice_core/api/"


def policy() -> str:
    """Return the admission policies that authorize actions and verify their author."""
    return marked_yaml(build_policy(), source=f"{API}access_policy.py")


def roles() -> str:
    """Return the roles for users."""
    return marked_yaml(build_roles(), source=f"{API}access_policy.py")


def definition(resource: Resource) -> str:
    """Return the CustomResourceDefinition of one kind."""
    return marked_yaml([build_definition(resource)], source=API)
