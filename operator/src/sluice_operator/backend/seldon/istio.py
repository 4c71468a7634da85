"""Reads routes from the Istio VirtualService that Seldon Core 1 maintains. No I/O.

Source: createIstioResources in operator/controllers/seldondeployment_controller.go at 1.17.1.
"""

from collections.abc import Mapping
from typing import Any

from sluice_core.types import Routes
from sluice_kube.resources import VIRTUAL_SERVICE, Object

from sluice_operator.backend.interface import RouterError
from sluice_operator.backend.seldon.traffic import to_percents
from sluice_operator.backend.seldon.v1_workloads import service_name
from sluice_operator.backend.target import DeploymentTarget
from sluice_operator.kube.cache import ObjectCache

WHOLE = 100


class VirtualServiceRoutes:
    """A `RouterReport` for Seldon Core 1 that reads the cache and sends no requests."""

    def __init__(self, store: ObjectCache) -> None:
        self._store = store

    def routes(self, target: DeploymentTarget) -> Routes | None:
        """Return a deployment's routes, which are empty until Seldon has written them.

        Raises:
            RouterError: The VirtualService is not in the form that Seldon writes.
        """
        body = self._store.get(VIRTUAL_SERVICE, target.namespace, target.deployment)
        return Routes() if body is None else parse_routes(body, target.deployment)

    def expire(self, target: DeploymentTarget) -> None:
        """Do nothing, because this report keeps no state."""


def parse_routes(body: Object, deployment: str) -> Routes:
    """Return the weights and mirror of a VirtualService. REST and gRPC must agree.

    Raises:
        RouterError: The VirtualService is not in the form that Seldon writes.
    """
    rules = (body.get("spec") or {}).get("http") or ()
    try:
        tables = [_parse_rule(rule, deployment) for rule in rules]
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        raise RouterError(
            f"VirtualService {deployment} has a route that Seldon did not create ({error!r});"
            " revert any manual edits",
            code="UnexpectedRoute",
        ) from error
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
    """Return the mirror percentage, which defaults to 100."""
    value = float((rule.get("mirrorPercentage") or {}).get("value", WHOLE))
    if not value.is_integer():
        raise ValueError(f"mirrorPercentage {value} is not an integer")
    return int(value)


def _parse_predictor(destination: Mapping[str, Any], deployment: str) -> str:
    """Return the predictor that the subset names. The host must be its Service."""
    name, host = str(destination["subset"]), str(destination["host"])
    if host.partition(".")[0] != service_name(deployment, name):
        raise ValueError(f"host {host} does not belong to predictor {name}")
    return name
