"""The name and rights of one user, and the objects that the user can see in all namespaces."""

import re
from abc import ABC, abstractmethod
from collections.abc import Iterable
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Final

from sluice_kube.errors import ForbiddenError, NotFoundError, UnavailableError
from sluice_kube.resources import MODEL_DEPLOYMENT, Kind, Object

from sluice.services.installation.kept_lists import KeptLists
from sluice.services.installation.target import Target

_NAME: Final = re.compile(r"[a-z0-9]([-.a-z0-9]{0,251}[a-z0-9])?")


@dataclass(frozen=True, slots=True, kw_only=True)
class Right:
    """An RBAC permission."""

    verb: str
    kind: Kind
    role: str
    """A role of Sluice that grants the permission."""
    subresource: str = ""


VIEW_DEPLOYMENTS: Final = Right(verb="get", kind=MODEL_DEPLOYMENT, role="sluice-viewer")
LIST_DEPLOYMENTS: Final = replace(VIEW_DEPLOYMENTS, verb="list")


def is_login_rejected(error: Exception) -> bool:
    """Return whether an error means that the API server did not accept the credentials."""
    return isinstance(error, ForbiddenError) and error.code == "Unauthorized"


def is_api_server_down(error: Exception) -> bool:
    """Return whether an error means that the API server did not respond."""
    return isinstance(error, UnavailableError) and error.code == "ConnectionFailed"


class Access(ABC):
    """What one user may do. It remembers the API server's responses, so use it for one request."""

    def __init__(self, target: Target) -> None:
        self.target, self.traits = target, target.traits
        self._kept, self._is_refresh = KeptLists(), False

    def share_lists(self, kept: KeptLists, *, is_refresh: bool) -> None:
        """Keep long lists for later requests, which read only their changes."""
        self._kept, self._is_refresh = kept, is_refresh

    @cached_property
    @abstractmethod
    def user(self) -> str:
        """The name under which the user's actions are recorded."""

    @cached_property
    @abstractmethod
    def namespaces(self) -> tuple[str, ...]:
        """The namespaces to offer, of which there is at least one.

        These are the user's own, or those with deployments if the user can see the whole cluster.
        """

    @abstractmethod
    def select(self, namespace: str) -> Target:
        """Return the installation of a namespace, with the user's credentials.

        Raises:
            SpecError: Local mode has no such namespace.
            ClusterError: The name is not valid.
        """

    @abstractmethod
    def list_objects(self, kind: Kind, namespace: str = "") -> list[Object]:
        """Return the objects that the user may list, in one namespace or in all.

        Raises:
            ClusterError: The API server is unavailable or rejected the credentials, or the user may
                list neither this kind nor deployments there.
        """

    @abstractmethod
    def list_denied(self, kind: Kind, namespace: str = "") -> list[str]:
        """Return the namespaces whose deployments the user can see, but not objects of a kind.

        `list_objects` omits these, and the two methods share their requests.
        """

    @abstractmethod
    def list_readable(self, kind: Kind, namespace: str, problems: list[str]) -> list[Object]:
        """Like `list_objects`, but add a problem for each corrupt file, and block no writer."""

    @abstractmethod
    def _has_right(self, right: Right, namespace: str, name: str) -> bool: ...

    def find_denial(self, right: Right, namespace: str, name: str = "") -> str:
        """Return a sentence that names a right that the user lacks, or "" if the user has it.

        Args:
            right: The permission.
            namespace: The namespace of the object.
            name: The name of the object, for roles with `resourceNames`.
        """
        self.select(namespace)
        if name and not _NAME.fullmatch(name):  # in a URL, it could address another object
            raise NotFoundError(f"there is no {right.kind.kind} {name!r}", hint="check the address")
        return "" if self._has_right(right, namespace, name) else format_denial([right], namespace)

    def authenticate(self) -> str:
        """Check the credentials now, and return the user's name.

        Raises:
            ClusterError: The API server is unavailable, or rejected the credentials.
        """
        return self.user

    def find_first_denial(self, rights: Iterable[Right], namespace: str, name: str = "") -> str:
        """Return the denial of the first right that the user lacks, or "" if there is none."""
        return next(filter(None, (self.find_denial(one, namespace, name) for one in rights)), "")

    def summarize_denials(
        self, actions: Iterable[Iterable[Right]], namespace: str, name: str = ""
    ) -> str:
        """Name the first right that the user lacks for each action, or return "" if none is."""
        denied = (
            next((one for one in rights if self.find_denial(one, namespace, name)), None)
            for rights in actions
        )
        return format_denial([one for one in denied if one], namespace)


def format_denial(rights: Iterable[Right], namespace: str) -> str:
    """Return one sentence for each role that grants some of the rights."""
    by_role: dict[str, dict[str, None]] = {}
    for right in rights:
        resource = "/".join(filter(None, (right.kind.plural, right.subresource)))
        by_role.setdefault(right.role, {})[f"`{right.verb} {resource}`"] = None
    return " ".join(
        f"You need the permission{'s' if len(names) > 1 else ''} {', '.join(names)} in namespace"
        f" {namespace}, which the role `{role}` grants."
        for role, names in by_role.items()
    )
