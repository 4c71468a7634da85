"""Forwards local ports to the components of a cluster."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from sluice_base.masking import hide_passwords
from sluice_base.text import Text
from sluice_kube.errors import ClusterError

from sluice.services.installation.cluster_services import ClusterServices, connect
from sluice.services.installation.component import PORTS, Component
from sluice.services.installation.target import Target, format_hint
from sluice.services.messages.notices import warn

WEB_UIS: Final = (Component.KUBEFLOW, Component.MLFLOW, Component.PROMETHEUS)
_ABSENT: Final = frozenset({"ComponentNotInstalled", "ServiceNotFound"})


@contextmanager
def forward_ports(
    target: Target, component: Component | None, port: int | None
) -> Iterator[dict[str, str]]:
    """Forward one component, or all installed web UIs, and yield their URLs without passwords.

    Raises:
        ClusterError: No component could be opened.
    """
    with connect(target) as installation:
        if component:
            urls = {component: _open(installation, component, port)}
        else:
            urls = _open_web_uis(installation, target)
        yield {one.value: hide_passwords(url) for one, url in urls.items()}


def _open_web_uis(installation: ClusterServices, target: Target) -> dict[Component, str]:
    """Open what is installed. A component that is down does not hide the others."""
    urls, failures = {}, []
    for component in WEB_UIS:
        try:
            urls[component] = _open(installation, component, None)
        except ClusterError as error:
            failures += [] if error.code in _ABSENT else [error]
    for failure in failures if urls else failures[1:]:
        warn(str(failure))
    if urls:
        return urls
    if failures:
        raise failures[0]
    raise ClusterError(
        f"the installation in {installation.place} has no web UI",
        hint=Text("to reach its models, run {}", format_hint(target, "open", Component.GATEWAY)),
        code="ComponentNotInstalled",
    )


def _open(installation: ClusterServices, component: Component, port: int | None) -> str:
    wanted = PORTS[component] if port is None else port
    try:
        return _forward(installation, component, wanted)
    except OSError as error:
        if port is not None:
            raise ClusterError(
                Text("{--port} {}: {}", port, error.strerror),
                hint=Text("choose another port, or use {--port} 0"),
                code="PortTaken",
            ) from error
    warn(f"port {wanted} is in use, so {component} gets another one")
    return _forward(installation, component, 0)


def _forward(installation: ClusterServices, component: Component, port: int) -> str:
    match component:
        case Component.KUBEFLOW:
            return installation.open_service("ml-pipeline-ui", 80, port)
        case Component.MLFLOW:
            return installation.open_registry(port)
        case Component.PROMETHEUS:
            return installation.open_prometheus(port)
        case Component.GATEWAY:
            return installation.open_gateway(port)
        case Component.LEDGER:
            return installation.open_ledger(port)
