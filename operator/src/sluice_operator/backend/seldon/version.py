"""The differences between Seldon Core 1 and 2 that matter to the engine."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from sluice_core.types import DesiredTraffic, Routes
from sluice_kube.resources import Kind, Object

from sluice_operator.backend.object_writer import Product
from sluice_operator.backend.objects import DesiredObject
from sluice_operator.backend.observed import Objects, ObservedObjects, Readiness
from sluice_operator.backend.seldon import v1, v2, v2_status
from sluice_operator.backend.target import DeploymentTarget


@dataclass(frozen=True, slots=True, kw_only=True)
class SeldonVersion(Product):
    """The kinds and functions of one major version of Seldon Core."""

    controllers: str = "Seldon's operator and scheduler"
    kinds: tuple[Kind, ...]
    """The kinds that the engine writes, in write order."""
    traffic: Kind
    """The kind that splits traffic."""
    has_remote_router: bool = False
    """Whether routes are read over the network instead of from cached objects."""
    render: Callable[
        [DeploymentTarget, DesiredTraffic, ObservedObjects, Objects], tuple[DesiredObject, ...]
    ]
    readiness: Callable[[DeploymentTarget, Objects], Readiness]
    add_answering: (
        Callable[[DeploymentTarget, Objects, Readiness, Routes | None], Readiness] | None
    ) = None
    """Adds the revisions that the router shows to be serving. None if object status suffices."""
    find_unreachable: (
        Callable[[DeploymentTarget, Objects, ObservedObjects], Mapping[str, str]] | None
    ) = None
    """Returns the revisions that report ready but are unreachable, with the reasons."""
    replica_limit: Callable[[DeploymentTarget, Objects, ObservedObjects], str] | None = None
    """Returns why fewer replicas run than requested, given the namespace's Servers."""
    requested_routes: Callable[[DeploymentTarget, Objects], Routes | None]
    uris: Callable[[DeploymentTarget, Objects], Mapping[str, str]]
    check_route_conflict: Callable[[DeploymentTarget, Iterable[Object]], None] | None = None
    """Raises `NameTakenError` if another object claims the route. None if that cannot happen."""


V2 = SeldonVersion(
    product="Seldon Core 2",
    alternative="set spec.backend.type to SeldonV1, or upgrade the Helm release with"
    " global.backend=Kubernetes",
    kinds=v2.KINDS,
    traffic=v2.TRAFFIC,
    has_remote_router=True,
    render=v2.render,
    readiness=v2_status.readiness,
    add_answering=v2_status.add_answering,
    find_unreachable=v2_status.find_unreachable,
    replica_limit=v2_status.replica_limit,
    requested_routes=v2_status.requested_routes,
    uris=v2.uris,
    check_route_conflict=v2.check_route_conflict,
)
V1 = SeldonVersion(
    product="Seldon Core 1",
    alternative="set spec.backend.type to SeldonV2",
    kinds=v1.KINDS,
    traffic=v1.TRAFFIC,
    render=v1.render,
    readiness=v1.readiness,
    requested_routes=v1.requested_routes,
    uris=v1.uris,
)
