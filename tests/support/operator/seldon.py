"""Both Seldon generations in fault tests: their objects, their routes, and manual edits."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from sluice_core.types import Routes
from sluice_kube.resources import (
    SELDON_DEPLOYMENT,
    SELDON_EXPERIMENT,
    SELDON_MODEL,
    SELDON_SERVER,
    VIRTUAL_SERVICE,
    Kind,
    name_of,
)
from sluice_operator.backend.interface import RouterError
from sluice_operator.backend.seldon.engine import RouterReport
from sluice_operator.backend.seldon.istio import VirtualServiceRoutes
from sluice_operator.backend.seldon.version import V1, V2, SeldonVersion
from sluice_operator.backend.target import DeploymentTarget
from sluice_operator.kube.cache import ObjectCache

from support.kube.memory_api_server import MemoryApiServer
from support.seldon.painter import SeldonPainter

Plain = dict[str, Any]


@dataclass(frozen=True, slots=True, kw_only=True)
class Generation:
    """What a fault test needs to know about one generation."""

    dialect: SeldonVersion
    backend: str
    """The value of `spec.backend.type`."""
    kinds: tuple[Kind, ...]
    """The watched kinds, apart from our own."""
    traffic: Kind
    has_entry: bool
    """Whether a Model has the deployment's own name."""
    uris: Callable[[MemoryApiServer], dict[str, str]]
    """The models that should run, with the URI of each."""
    report: Callable[[SeldonPainter, ObjectCache], RouterReport]
    """How the operator learns of routes."""
    meddled: Callable[[Plain, str], None]
    """Simulates a manual edit of the traffic object that sends all traffic to one model."""

    def left(self, memory: MemoryApiServer) -> set[str]:
        """The names of all remaining objects."""
        kinds = (*self.dialect.kinds, VIRTUAL_SERVICE)
        return {name_of(body) for kind in kinds for body in memory.list(kind)}


class PaintedIstio(VirtualServiceRoutes):
    """VirtualServices from the operator's store, which are sometimes unparseable."""

    def __init__(self, painter: SeldonPainter, store: ObjectCache) -> None:
        super().__init__(store)
        self._painter = painter

    def routes(self, place: DeploymentTarget) -> Routes | None:
        """See `RouterReport.routes`."""
        if self._painter.unreadable:
            raise RouterError(self._painter.unreadable)
        return super().routes(place)


def _models(memory: MemoryApiServer) -> dict[str, str]:
    return {name_of(one): one["spec"]["storageUri"] for one in memory.list(SELDON_MODEL)}


def _predictors(memory: MemoryApiServer) -> dict[str, str]:
    bodies = memory.list(SELDON_DEPLOYMENT)
    every = [one for body in bodies for one in body["spec"]["predictors"]]
    return {one["name"]: one["graph"]["modelUri"] for one in every}


def _entry_alone(spec: Plain, entry: str) -> None:
    spec["candidates"] = [{"name": entry, "weight": 100}]


def _last_alone(spec: Plain, entry: str) -> None:
    """Send all traffic to the last predictor, which is the candidate if there is one."""
    for one in spec["predictors"]:
        one["traffic"] = 0
    spec["predictors"][-1]["traffic"] = 100


CORE_2 = Generation(
    dialect=V2,
    backend="SeldonV2",
    kinds=(SELDON_MODEL, SELDON_EXPERIMENT, SELDON_SERVER),
    traffic=SELDON_EXPERIMENT,
    has_entry=True,
    uris=_models,
    report=lambda painter, store: painter,
    meddled=_entry_alone,
)
CORE_1 = Generation(
    dialect=V1,
    backend="SeldonV1",
    kinds=(SELDON_DEPLOYMENT, VIRTUAL_SERVICE),
    traffic=SELDON_DEPLOYMENT,
    has_entry=False,
    uris=_predictors,
    report=PaintedIstio,
    meddled=_last_alone,
)
GENERATIONS = {"1.17.1": CORE_1, "2.6.0": CORE_2, "2.10.2": CORE_2}
"""By the version of Seldon."""
