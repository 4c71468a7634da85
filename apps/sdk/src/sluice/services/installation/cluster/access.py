"""A user's rights in a cluster, as RBAC grants them."""

from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from functools import cached_property, partial
from typing import Final, TypeVar

from sluice_kube.client import KubernetesClient
from sluice_kube.errors import ForbiddenError, NotFoundError
from sluice_kube.interface import ObjectList
from sluice_kube.login import read_kubeconfig
from sluice_kube.resources import MODEL_DEPLOYMENT, NAMESPACE, Kind, Object, name_of, namespace_of
from typing_extensions import override

from sluice.services.installation.access import LIST_DEPLOYMENTS, Access, Right, format_denial
from sluice.services.installation.cluster_services import check_namespace, log_in
from sluice.services.installation.namespace_finder import NamespaceFinder
from sluice.services.installation.target import Session, Target

_OTHER_NAMESPACE: Final = " To open another namespace, add `?namespace=NAME` to the address."
_Objects = TypeVar("_Objects", bound=Sequence[Object])


class ClusterAccess(Access):
    """Queries the API server, with the user's credentials."""

    def __init__(self, target: Target) -> None:
        super().__init__(target)
        self._rights: dict[tuple[str, Kind, str, str, str], bool] = {}
        self._lists: dict[tuple[Kind, str], dict[str, list[Object] | None]] = {}

    @cached_property
    @override
    def user(self) -> str:
        return self._session.api.whoami()

    @cached_property
    @override
    def namespaces(self) -> tuple[str, ...]:
        found = self._find_scopes(MODEL_DEPLOYMENT)
        if found == [""]:
            listed: Sequence[Object] | None = self._lists.get((MODEL_DEPLOYMENT, ""), {}).get("")
            if listed is None:
                fetch = self._session.api.list_metadata
                listed = self._select_served(MODEL_DEPLOYMENT, _list(fetch, MODEL_DEPLOYMENT, ""))
            found = sorted(set(map(namespace_of, listed or ())))
        return tuple(found) or (self._session.namespace,)

    @override
    def select(self, namespace: str) -> Target:
        check_namespace(namespace)
        if not self._is_served(namespace):
            raise NotFoundError(
                f"this console does not show namespace {namespace}",
                hint=f"run `sluice console -n {namespace}` on your machine, or add it to"
                " `console.namespaces` in Helm",
                code="NamespaceNotFound",
            )
        return replace(self.target, namespace=namespace)

    @override
    def _has_right(self, right: Right, namespace: str, name: str) -> bool:
        may = partial(self._may, right.verb, right.kind, namespace, right.subresource)
        # The right on all objects comes first, so that a list needs one request for all its rows.
        return may() or bool(name and may(name))

    @override
    def list_objects(self, kind: Kind, namespace: str = "") -> list[Object]:
        return [body for one in self._collect(kind, namespace).values() for body in one or ()]

    @override
    def list_readable(self, kind: Kind, namespace: str, problems: list[str]) -> list[Object]:
        return self.list_objects(kind, namespace)

    @override
    def list_denied(self, kind: Kind, namespace: str = "") -> list[str]:
        lists = self._collect(kind, namespace)
        return [scope for scope, found in lists.items() if found is None]

    @cached_property
    def _session(self) -> Session:
        return self.target.session or open_session(self.target)

    @cached_property
    def _own_namespaces(self) -> list[str]:
        return self._session.finder.find(self._session.api, self.user)

    def _is_served(self, namespace: str) -> bool:
        served = self.target.session.namespaces if self.target.session else ()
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
        if self.target.namespace or len(self._session.namespaces) == 1:
            return [self.target.namespace or self._session.namespace]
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
                denial = format_denial([replace(LIST_DEPLOYMENTS, kind=kind)], where)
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


def open_session(target: Target) -> Session:
    """Log in with the kubeconfig."""
    api, namespace, context = log_in(target)
    named = read_kubeconfig(target.kubeconfig, context).namespaces if context else frozenset()
    finder = NamespaceFinder(partial(_list_candidates, api, {namespace, *named}))
    return Session(api=api, namespace=namespace, context=context, finder=finder)


def _list_candidates(api: KubernetesClient, named: Collection[str]) -> Collection[str]:
    """Return all namespaces if the user may list them, or else those in the kubeconfig."""
    if api.allowed("list", NAMESPACE):
        return [name_of(one) for one in api.list_metadata(NAMESPACE)]
    return named
