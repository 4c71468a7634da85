"""The name and rights of one user, and the objects that the user can see in all namespaces."""

import re
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import cached_property
from threading import Lock
from typing import TYPE_CHECKING, Final

from sluice_kube.errors import ClusterError, ForbiddenError, NotFoundError, UnavailableError
from sluice_kube.interface import ObjectList
from sluice_kube.resources import MODEL_DEPLOYMENT, Kind, Object

from sluice.services.installation.target import Target

if TYPE_CHECKING:
    from sluice_kube.client import KubernetesClient

_NAME: Final = re.compile(r"[a-z0-9]([-.a-z0-9]{0,251}[a-z0-9])?")

MIN_OBJECTS: Final = 250
"""Fewer objects are listed again, which is cheap and does not take the second that a watch does."""
MAX_GAP_SECONDS: Final = 10.0
"""After a longer gap, there may be more changes than a watch delivers in its second."""
MAX_AGE_SECONDS: Final = 60.0
"""A watch can lag, and a CRD's new defaults change no version, so lists are repeated this often."""
_MAX_WATCHES: Final = 32


@dataclass(frozen=True, slots=True, kw_only=True)
class _Kept:
    objects: ObjectList
    listed_at: float
    updated_at: float


class KeptLists:
    """The latest long list of each kind and namespace. It is thread-safe.

    Users share the lists, but each result follows a watch or a list with the user's own
    credentials. Both rights include reading all objects of the namespace, so a list grants nothing.

    Lists are kept between requests, so that only changes are read.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._kept: dict[tuple[Kind, str], _Kept] = {}
        self._lock = Lock()

    def keep(self, kind: Kind, lists: Mapping[str, ObjectList]) -> None:
        """Keep the fresh lists of one page, by namespace, if they are long enough together."""
        if sum(map(len, lists.values())) >= MIN_OBJECTS and len(lists) <= _MAX_WATCHES:
            now = self._clock()
            with self._lock:
                for scope, objects in lists.items():
                    self._kept[kind, scope] = _Kept(objects=objects, listed_at=now, updated_at=now)

    def update(
        self, api: "KubernetesClient", kind: Kind, scopes: Collection[str], *, is_refresh: bool
    ) -> dict[str, ObjectList]:
        """Return the current objects of each namespace, or nothing if they must be listed.

        A refresh takes a second and little CPU time. Other requests, for which a user is waiting,
        compare the versions of all objects instead.

        Raises:
            ClusterError: The API server does not respond.
        """
        now = self._clock()
        with self._lock:
            self._kept = {
                key: one
                for key, one in self._kept.items()
                if now - one.updated_at < MAX_GAP_SECONDS and now - one.listed_at < MAX_AGE_SECONDS
            }
            kept = {
                scope: self._kept[kind, scope] for scope in scopes if (kind, scope) in self._kept
            }
        if len(kept) < len(scopes) or sum(len(one.objects) for one in kept.values()) < MIN_OBJECTS:
            return {}
        read = api.update_list if is_refresh else api.relist

        def read_changes(scope: str) -> ObjectList | None:
            try:
                return read(kind, scope, kept[scope].objects)
            except ClusterError as error:
                if error.code == "ConnectionFailed":  # a list would wait for the same timeout
                    raise
                return None

        with ThreadPoolExecutor(_MAX_WATCHES) as pool:
            results = dict(zip(kept, pool.map(read_changes, kept), strict=True))
        lists = {scope: objects for scope, objects in results.items() if objects is not None}
        with self._lock:
            for scope, objects in lists.items():
                if self._kept.get((kind, scope)) is kept[scope]:
                    self._kept[kind, scope] = replace(kept[scope], objects=objects, updated_at=now)
        return lists if len(lists) == len(scopes) else {}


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
