"""Hands routes to the gateway, and reports which of them its Pods have loaded.

The backend stores a deployment's routes in a ConfigMap. The gateway's thread combines those of a
namespace, delivers them, and confirms each once all ready Pods have it.
"""

import time
from collections import defaultdict
from collections.abc import Callable, Mapping
from datetime import timedelta
from functools import lru_cache

from sluice_kube.errors import ForbiddenError
from sluice_kube.resources import CONFIG_MAP, MODEL_DEPLOYMENT, POD, Object, name_of

from sluice_operator.backend.objects import read_owner_uid
from sluice_operator.gateway.upstreams import Upstreams
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.kube.rbac import POD_TEMPLATE, SERVER_KINDS

ROUTES_KEY = "routes.json"
PINS_KEY = "pins.json"
"""The digest of each revision without one in its spec. It is not in the Pod template, because a
change there would replace the running Pods."""
CACHED_KINDS = (*SERVER_KINDS, POD_TEMPLATE, POD)


def name_routes(deployment: str) -> str:
    """Return the name of the ConfigMap with a deployment's routes."""
    return f"model-{deployment}-routes"


def find_route_map(store: ObjectCache, namespace: str, deployment: str) -> Object | None:
    """Return the cached ConfigMap with a deployment's routes, if any."""
    owned = store.owned(CONFIG_MAP, namespace, deployment)
    return next((one for one in owned if name_of(one) == name_routes(deployment)), None)


def read_upstreams(route_map: Object | None) -> Upstreams | None:
    """Return the routes in a ConfigMap, or None if it is missing or damaged."""
    return _parse((route_map.get("data") or {}).get(ROUTES_KEY, "")) if route_map else None


@lru_cache(maxsize=4096)
def _parse(text: str) -> Upstreams | None:
    try:
        return Upstreams.model_validate_json(text)
    except ValueError:
        return None


def require_listed(store: ObjectCache, namespace: str) -> None:
    """Raise `ForbiddenError` while the cache may lack the routes of a namespace."""
    for kind in CACHED_KINDS:
        if problem := store.find_problem(kind, namespace):
            raise ForbiddenError(problem)


class LoadedRoutes:
    """The routes that workers have requested, and those that the gateways have confirmed."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._since: dict[str, dict[tuple[str, str], float]] = {}
        self._problems: dict[str, str] = {}
        self._requested = defaultdict[str, dict[str, Object]](dict)

    def request(self, namespace: str, deployment: str, route_map: Object | None) -> None:
        """Keep a ConfigMap as this leader has written it. Edits by others then move no traffic."""
        if route_map is None:
            self._requested[namespace].pop(deployment, None)
        else:
            self._requested[namespace][deployment] = route_map

    def find_requested(self, store: ObjectCache, namespace: str, deployment: str) -> Object | None:
        """Return the ConfigMap that this leader wrote last, or else the stored one."""
        own = self._requested[namespace].get(deployment)
        owner = store.get(MODEL_DEPLOYMENT, namespace, deployment)
        is_recreated = own and owner and read_owner_uid(own) != owner["metadata"]["uid"]
        return own if own and not is_recreated else find_route_map(store, namespace, deployment)

    def forget(self, namespace: str) -> None:
        """Discard everything, because another replica may lead."""
        self._requested.pop(namespace, None)
        self.report(namespace, {}, "")

    def report(self, namespace: str, serials: Mapping[str, str], problem: str) -> set[str]:
        """Store each deployment's confirmed `Upstreams.serial`, and return those that changed."""
        before = self._since.get(namespace, {})
        after = {key: before.get(key, self._clock()) for key in serials.items()}
        self._since[namespace], self._problems[namespace] = after, problem
        return {name for name, _ in before.keys() ^ after.keys()}

    def find_age(self, namespace: str, deployment: str, serial: str) -> timedelta | None:
        """Return for how long all ready Pods have had these routes, or None if they do not."""
        since = self._since.get(namespace, {}).get((deployment, serial))
        return None if since is None else timedelta(seconds=self._clock() - since)

    def get_problem(self, namespace: str) -> str:
        """Return why a gateway has been outdated for longer than an update takes, or ""."""
        return self._problems.get(namespace, "")
