"""The name and rights of one user, and the objects that the user can see in all namespaces."""

from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Final

from sluice_core.errors import SpecError
from sluice_core.user import find_user
from sluice_kube.errors import ForbiddenError
from sluice_kube.resources import MODEL_DEPLOYMENT, Kind, Object, namespace_of
from sluice_operator.laptop.home import NAMESPACE

from sluice.services.cluster.installation import check_namespace, log_in
from sluice.services.home import open_home
from sluice.services.target import Session, Target


@dataclass(frozen=True, slots=True, kw_only=True)
class Right:
    """An RBAC permission."""

    verb: str
    kind: Kind
    role: str
    """A role of Sluice that grants the permission."""
    subresource: str = ""


VIEW_DEPLOYMENTS: Final = Right(verb="get", kind=MODEL_DEPLOYMENT, role="sluice-viewer")


def share_login(target: Target) -> Target:
    """Return a target whose operations share one login, instead of each reading the kubeconfig.

    Raises:
        ClusterError: The login failed.
    """
    if not target.is_cluster:
        return target
    api, namespace, context = log_in(target)
    return replace(target, session=Session(api=api, namespace=namespace, context=context))


class Access:
    """What one user may do. It remembers the API server's responses, so use it for one request.

    In local mode, the user may do everything, and the only namespace is `default`.
    """

    def __init__(self, target: Target) -> None:
        self._target = target
        self._denials: dict[tuple[Right, str, str], str] = {}

    @property
    def is_cluster(self) -> bool:
        """Whether the installation is a cluster."""
        return self._target.is_cluster

    @cached_property
    def user(self) -> str:
        """The name under which the user's actions are recorded."""
        return log_in(self._target)[0].whoami() if self.is_cluster else find_user()

    @cached_property
    def namespaces(self) -> tuple[str, ...]:
        """The namespaces to offer: those with visible deployments, or else the user's default."""
        found = sorted({namespace_of(body) for body in self.list_objects(MODEL_DEPLOYMENT)})
        return tuple(found) or (log_in(self._target)[1] if self.is_cluster else NAMESPACE,)

    def select(self, namespace: str) -> Target:
        """Return the installation of a namespace, with the user's credentials.

        Raises:
            SpecError: Local mode has no such namespace.
            ClusterError: The name is not valid.
        """
        if self.is_cluster:
            check_namespace(namespace)
            return replace(self._target, namespace=namespace)
        if namespace != NAMESPACE:
            raise SpecError(
                f"local mode has only the namespace {NAMESPACE}", code="NamespaceNotFound"
            )
        return self._target

    def find_denial(self, right: Right, namespace: str, name: str = "") -> str:
        """Return a sentence that names a right that the user lacks, or "" if the user has it."""
        target = self.select(namespace)
        if not self.is_cluster:
            return ""
        if (right, namespace, name) not in self._denials:
            api = log_in(target)[0]
            is_allowed = api.allowed(right.verb, right.kind, namespace, right.subresource)
            denial = "" if is_allowed else _format_denial(right, namespace)
            self._denials[right, namespace, name] = denial
        return self._denials[right, namespace, name]

    def list_objects(self, kind: Kind, namespace: str = "") -> list[Object]:
        """Return the objects that the user may list, in one namespace or in all."""
        target = self.select(namespace) if namespace else self._target
        if not self.is_cluster:
            return list(open_home(target.home).objects.list(kind, NAMESPACE))
        api, default, _ = log_in(target)
        for scope in dict.fromkeys((target.namespace, default)):
            with suppress(ForbiddenError):
                return list(api.list(kind, scope))
        return []


def _format_denial(right: Right, namespace: str) -> str:
    resource = "/".join(filter(None, (right.kind.plural, right.subresource)))
    return (
        f"You need the permission `{right.verb} {resource}` in namespace {namespace}, which the"
        f" role `{right.role}` grants."
    )
