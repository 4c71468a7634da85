"""What Seldon Core 1 has told Istio: the VirtualService that it keeps. Pure reading.

Source: createIstioResources in operator/controllers/seldondeployment_controller.go at 1.17.1.
"""

from collections.abc import Mapping
from typing import Any

from sluice_kube.resources import VIRTUAL_SERVICE, Object

from sluice_operator.kube.cache import ObjectCache
from sluice_operator.seldon.errors import RouterError
from sluice_operator.seldon.target import DeploymentTarget
from sluice_operator.seldon.traffic import to_percents
from sluice_operator.seldon.v1_workloads import service_name
from sluice_operator.types import Routes

WHOLE = 100


class VirtualServiceRoutes:
    """A `RouterReport` for Seldon Core 1; reads the store, sends no request."""

    def __init__(self, store: ObjectCache) -> None:
        self._store = store

    def routes(self, target: DeploymentTarget) -> Routes | None:
        """The routes of a deployment; none at all before Seldon has written any.

        Raises:
            RouterError: The VirtualService is not one that Seldon writes.
        """
        body = self._store.get(VIRTUAL_SERVICE, target.namespace, target.deployment)
        return Routes() if body is None else parse_routes(body, target.deployment)

    def expire(self, target: DeploymentTarget) -> None:
        """Nothing is kept here."""


def parse_routes(body: Object, deployment: str) -> Routes:
    """Weights and mirror of a VirtualService; REST and gRPC must agree.

    Raises:
        RouterError: It is not one that Seldon writes.
    """
    rules = (body.get("spec") or {}).get("http") or ()
    try:
        tables = [_parse_rule(rule, deployment) for rule in rules]
    except (AttributeError, KeyError, TypeError, ValueError) as odd:
        raise RouterError(
            f"VirtualService {deployment} has a route that Seldon does not write ({odd!r}); if"
            " it was edited, undo that",
            code="UnexpectedRoute",
        ) from odd
    if not tables:
        return Routes()
    if any(table != tables[0] for table in tables):
        raise RouterError(
            f"VirtualService {deployment}: REST and gRPC have different routes",
            code="RouteMismatch",
        )
    return tables[0]


def _parse_rule(rule: Mapping[str, Any], deployment: str) -> Routes:
    destinations = rule.get("route") or ()
    alone = len(destinations) == 1
    shares = {
        _parse_predictor(one["destination"], deployment): WHOLE
        if alone
        else int(one.get("weight") or 0)
        for one in destinations
    }
    mirror = rule.get("mirror")
    copied = {_parse_predictor(mirror, deployment): _mirror_percent(rule)} if mirror else {}
    return Routes(
        weights=to_percents({name: share for name, share in shares.items() if share}),
        mirror=copied,
    )


def _mirror_percent(rule: Mapping[str, Any]) -> int:
    """A mirror without percentage copies everything."""
    value = float((rule.get("mirrorPercentage") or {}).get("value", WHOLE))
    if not value.is_integer():
        raise ValueError(f"mirrorPercentage {value} is not whole")
    return int(value)


def _parse_predictor(destination: Mapping[str, Any], deployment: str) -> str:
    """The subset names the predictor; the host must be its Service."""
    name, host = str(destination["subset"]), str(destination["host"])
    if host.partition(".")[0] != service_name(deployment, name):
        raise ValueError(f"host {host} is not that of predictor {name}")
    return name
