"""The name and rights of one user, and the objects that the user can see in all namespaces."""

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import cached_property, partial
from typing import Final, TypeVar

from sluice_core.errors import SpecError
from sluice_core.user import find_user
from sluice_kube.client import KubernetesClient
from sluice_kube.errors import ForbiddenError, NotFoundError, UnavailableError
from sluice_kube.interface import ObjectList
from sluice_kube.kubeconfig import read_kubeconfig
from sluice_kube.resources import MODEL_DEPLOYMENT, NAMESPACE, Kind, Object, name_of, namespace_of
from sluice_operator.laptop.home import NAMESPACE as LOCAL_NAMESPACE

from sluice.services.installation.cluster.services import check_namespace, log_in
from sluice.services.installation.environment import PROXY_BYPASS
from sluice.services.installation.home import open_home
from sluice.services.installation.kept_lists import KeptLists
from sluice.services.installation.namespace_finder import NamespaceFinder
from sluice.services.installation.target import Session, Target

_NAME: Final = re.compile(r"[a-z0-9]([-.a-z0-9]{0,251}[a-z0-9])?")
_OTHER_NAMESPACE: Final = " To open another namespace, add `?namespace=NAME` to the address."
_Objects = TypeVar("_Objects", bound=Sequence[Object])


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


@contextmanager
def share_login(target: Target) -> Iterator[Target]:
    """Yield a target whose operations share one login, instead of each reading the kubeconfig.

    Raises:
        ClusterError: The login failed.
    """
    if not target.is_cluster:
        yield target
        return
    with PROXY_BYPASS:  # otherwise port-forwards would change variables that other threads read
        yield replace(target, session=_open_session(target))


def is_login_rejected(error: Exception) -> bool:
    """Return whether an error means that the API server did not accept the credentials."""
    return isinstance(error, ForbiddenError) and error.code == "Unauthorized"


def is_api_server_down(error: Exception) -> bool:
    """Return whether an error means that the API server did not respond."""
    return isinstance(error, UnavailableError) and error.code == "ConnectionFailed"


class Access:
    """What one user may do. It remembers the API server's responses, so use it for one request.

    In local mode, the user may do everything, and the only namespace is `default`.
    """

    def __init__(self, target: Target) -> None:
        self._target = target
        self._rights: dict[tuple[str, Kind, str, str, str], bool] = {}
        self._lists: dict[tuple[Kind, str], dict[str, list[Object] | None]] = {}
        self._kept, self._is_refresh = KeptLists(), False

    def share_lists(self, kept: KeptLists, *, is_refresh: bool) -> None:
        """Keep long lists for later requests, which read only their changes."""
        self._kept, self._is_refresh = kept, is_refresh

    @property
    def is_cluster(self) -> bool:
        """Whether the installation is a cluster."""
        return self._target.is_cluster

    @cached_property
    def user(self) -> str:
        """The name under which the user's actions are recorded."""
        return self._session.api.whoami() if self.is_cluster else find_user()

    @cached_property
    def namespaces(self) -> tuple[str, ...]:
        """The namespaces to offer, of which there is at least one.

        These are the user's own, or those with deployments if the user can see the whole cluster.
        """
        if not self.is_cluster:
            return (LOCAL_NAMESPACE,)
        found = self._find_scopes(MODEL_DEPLOYMENT)
        if found == [""]:
            listed: Sequence[Object] | None = self._lists.get((MODEL_DEPLOYMENT, ""), {}).get("")
            if listed is None:
                fetch = self._session.api.list_metadata
                listed = self._select_served(MODEL_DEPLOYMENT, _list(fetch, MODEL_DEPLOYMENT, ""))
            found = sorted(set(map(namespace_of, listed or ())))
        return tuple(found) or (self._session.namespace,)

    def authenticate(self) -> str:
        """Check the credentials now, and return the user's name.

        Raises:
            ClusterError: The API server is unavailable, or rejected the credentials.
        """
        return self.user

    def select(self, namespace: str) -> Target:
        """Return the installation of a namespace, with the user's credentials.

        Raises:
            SpecError: Local mode has no such namespace.
            ClusterError: The name is not valid.
        """
        if self.is_cluster:
            check_namespace(namespace)
            if not self._is_served(namespace):
                raise NotFoundError(
                    f"this console does not show namespace {namespace}; run `sluice console -n"
                    f" {namespace}` on your machine, or add it to `console.namespaces` in Helm",
                    code="NamespaceNotFound",
                )
            return replace(self._target, namespace=namespace)
        if namespace != LOCAL_NAMESPACE:
            raise SpecError(
                f"local mode has only the namespace {LOCAL_NAMESPACE}", code="NamespaceNotFound"
            )
        return self._target

    def find_denial(self, right: Right, namespace: str, name: str = "") -> str:
        """Return a sentence that names a right that the user lacks, or "" if the user has it.

        Args:
            right: The permission.
            namespace: The namespace of the object.
            name: The name of the object, for roles with `resourceNames`.
        """
        self.select(namespace)
        if name and not _NAME.fullmatch(name):  # in a URL, it could address another object
            raise NotFoundError(f"there is no {right.kind.kind} {name!r}; check the address")
        if not self.is_cluster:
            return ""
        may = partial(self._may, right.verb, right.kind, namespace, right.subresource)
        # The right on all objects comes first, so that a list needs one request for all its rows.
        return "" if may() or (name and may(name)) else _format_denial([right], namespace)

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
        return _format_denial([one for one in denied if one], namespace)

    def list_objects(self, kind: Kind, namespace: str = "") -> list[Object]:
        """Return the objects that the user may list, in one namespace or in all.

        Raises:
            ClusterError: The API server is unavailable or rejected the credentials, or the user may
                list neither this kind nor deployments there.
        """
        target = self.select(namespace) if namespace else self._target
        if not self.is_cluster:
            return list(open_home(target.home).objects.list(kind, LOCAL_NAMESPACE))
        return [body for one in self._collect(kind, namespace).values() for body in one or ()]

    def list_denied(self, kind: Kind, namespace: str = "") -> list[str]:
        """Return the namespaces whose deployments the user can see, but not objects of a kind.

        `list_objects` omits these, and the two methods share their requests.
        """
        lists = self._collect(kind, namespace) if self.is_cluster else {}
        return [scope for scope, found in lists.items() if found is None]

    @cached_property
    def _session(self) -> Session:
        return self._target.session or _open_session(self._target)

    @cached_property
    def _own_namespaces(self) -> list[str]:
        return self._session.finder.find(self._session.api, self.user)

    def _is_served(self, namespace: str) -> bool:
        served = self._target.session.namespaces if self._target.session else ()
        return not served or namespace in served

    def _may(
        self, verb: str, kind: Kind, namespace: str, subresource: str = "", name: str = ""
    ) -> bool:
        key = (verb, kind, namespace, subresource, name)
        if key not in self._rights:
            self._rights[key] = self._session.api.allowed(*key)
        return self._rights[key]

    def _find_scopes(self, kind: Kind) -> list[str]:
        """Return the namespaces in which to list a kind, where "" is the whole cluster."""
        if not kind.namespaced:
            return [""]
        if self._target.namespace or len(self._session.namespaces) == 1:
            return [self._target.namespace or self._session.namespace]
        return [""] if self._may("list", kind, "") else self._own_namespaces

    def _collect(self, kind: Kind, namespace: str) -> dict[str, list[Object] | None]:
        if (kind, namespace) in self._lists:
            return self._lists[kind, namespace]
        if namespace:
            self.select(namespace)
        session = self._session
        scopes = [namespace] if namespace else self._find_scopes(kind) or [session.namespace]
        found = self._fetch_lists(kind, scopes)
        lists = {scope: self._select_served(kind, found.get(scope)) for scope in scopes}
        if all(one is None for one in lists.values()) and kind.namespaced:
            where = namespace or (scopes[0] if len(scopes) == 1 else session.namespace)
            if not any(self._may("list", MODEL_DEPLOYMENT, scope) for scope in scopes):
                denial = _format_denial([replace(LIST_DEPLOYMENTS, kind=kind)], where)
                advice = "" if namespace else _OTHER_NAMESPACE
                raise ForbiddenError(denial + advice, code="Forbidden")
        elif namespace and lists[namespace] and kind == MODEL_DEPLOYMENT:
            session.finder.remember(self.user, namespace)
        self._lists[kind, namespace] = lists
        return lists

    def _fetch_lists(self, kind: Kind, scopes: Sequence[str]) -> dict[str, ObjectList]:
        """Return the objects of each namespace in which RBAC allows the request."""
        api = self._session.api
        if updated := self._kept.update(api, kind, scopes, is_refresh=self._is_refresh):
            self._is_refresh = False  # a watch of another kind would take another second
            return updated
        results = ((scope, _list(api.list, kind, scope)) for scope in scopes)
        lists = {scope: found for scope, found in results if found is not None}
        self._kept.keep(kind, lists)
        return lists

    def _select_served(self, kind: Kind, found: Sequence[Object] | None) -> list[Object] | None:
        if found is None:
            return None
        return [one for one in found if not kind.namespaced or self._is_served(namespace_of(one))]


def _list(fetch: Callable[[Kind, str], _Objects], kind: Kind, scope: str) -> _Objects | None:
    """Return the objects, or None if RBAC forbids the request."""
    try:
        return fetch(kind, scope)
    except ForbiddenError as error:
        if error.code != "Forbidden":
            raise
        return None


def _open_session(target: Target) -> Session:
    api, namespace, context = log_in(target)
    named = read_kubeconfig(target.kubeconfig, context).namespaces if context else frozenset()
    finder = NamespaceFinder(partial(_list_candidates, api, {namespace, *named}))
    return Session(api=api, namespace=namespace, context=context, finder=finder)


def _list_candidates(api: KubernetesClient, named: Collection[str]) -> Collection[str]:
    """Return all namespaces if the user may list them, or else those in the kubeconfig."""
    if api.allowed("list", NAMESPACE):
        return [name_of(one) for one in api.list_metadata(NAMESPACE)]
    return named


def _format_denial(rights: Iterable[Right], namespace: str) -> str:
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
