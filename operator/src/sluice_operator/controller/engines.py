"""How the operator reaches each backend that serves models in a cluster.

`sluice_core.api.backends` has the features of each, which admission needs without the operator.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from sluice_core.api.backends import BackendType

from sluice_operator.backend.seldon.engine import RouterReport
from sluice_operator.backend.seldon.envoy_routes import EnvoyRoutes
from sluice_operator.backend.seldon.istio import VirtualServiceRoutes
from sluice_operator.backend.seldon.version import V1, V2, SeldonVersion
from sluice_operator.controller.settings import Settings
from sluice_operator.evidence.prometheus.queries import (
    RUNTIME,
    SELDON_V1,
    SELDON_V2,
    SELDON_V2_OWN_SERVERS,
    MetricNames,
)
from sluice_operator.kube.cache import ObjectCache


@dataclass(frozen=True, slots=True, kw_only=True)
class Engine:
    """What differs between the backends."""

    series: Mapping[str, MetricNames]
    """The metric names to query, by `SLUICE_PROMETHEUS_SERIES`, or by "" if it has no effect."""
    seldon: SeldonVersion | None = None
    open_report: Callable[[Settings, ObjectCache], RouterReport] | None = None
    """Opens the reader of the routes that Seldon's router has loaded."""


ENGINES: Mapping[BackendType, Engine] = {
    BackendType.SELDON_V2: Engine(
        series={"Seldon": SELDON_V2, "OwnServers": SELDON_V2_OWN_SERVERS, "Runtime": RUNTIME},
        seldon=V2,
        open_report=lambda settings, _: EnvoyRoutes(settings.envoy_admin_urls),
    ),
    BackendType.SELDON_V1: Engine(
        series={"": SELDON_V1}, seldon=V1, open_report=lambda _, store: VirtualServiceRoutes(store)
    ),
    BackendType.KUBERNETES: Engine(series={"": RUNTIME}),
}
