"""`sluice open`: forwards ports, prints their URLs, and waits for Ctrl-C."""

from collections.abc import Mapping
from contextlib import suppress
from threading import Event
from typing import Final
from urllib.parse import urlsplit

from rich.markup import escape
from sluice.services.cluster.installation import ClusterInstallation, connect
from sluice.services.component import PORTS, Component
from sluice.services.target import Target, format_hint
from sluice_core.text import hide_passwords
from sluice_kube.errors import ClusterError

from sluice_cli.commands.options import Output
from sluice_cli.output import err_console, print_json, print_line, print_warning

WEB_UIS: Final = (Component.KUBEFLOW, Component.MLFLOW, Component.PROMETHEUS)
_ABSENT: Final = frozenset({"ComponentNotInstalled", "ServiceNotFound"})


def forward_until_interrupted(
    target: Target, component: Component | None, port: int | None, output: Output
) -> None:
    """Forward one component, or all installed web UIs.

    Raises:
        ClusterError: No component could be opened.
    """
    with connect(target) as installation, suppress(KeyboardInterrupt):
        if component:
            urls = {component: _open(installation, component, port)}
        else:
            urls = _open_web_uis(installation, target)
        _print_urls(urls, output)
        if any(urlsplit(url).hostname == "127.0.0.1" for url in urls.values()):
            err_console.print("forwarding; press Ctrl-C to stop")
            wait_for_interrupt()


def wait_for_interrupt() -> None:
    """Block until Ctrl-C."""
    Event().wait()


def _open_web_uis(installation: ClusterInstallation, target: Target) -> dict[Component, str]:
    """Open what is installed. A component that is down does not hide the others."""
    urls, failures = {}, []
    for component in WEB_UIS:
        try:
            urls[component] = _open(installation, component, None)
        except ClusterError as error:
            failures += [] if error.code in _ABSENT else [error]
    for failure in failures if urls else failures[1:]:
        print_warning(str(failure))
    if urls:
        return urls
    if failures:
        raise failures[0]
    raise ClusterError(
        f"the installation in {installation.place} has no web UI; to reach its models, run"
        f" {format_hint(target, 'open', Component.GATEWAY)}",
        code="ComponentNotInstalled",
    )


def _open(installation: ClusterInstallation, component: Component, port: int | None) -> str:
    wanted = PORTS[component] if port is None else port
    try:
        return _forward(installation, component, wanted)
    except OSError as error:
        if port is not None:
            raise ClusterError(
                f"--port {port}: {error.strerror}; choose another port, or use --port 0",
                code="PortTaken",
            ) from error
    print_warning(f"port {wanted} is in use, so {component} gets another one")
    return _forward(installation, component, 0)


def _forward(installation: ClusterInstallation, component: Component, port: int) -> str:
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
            return installation.open_ledger("", port)


def _print_urls(urls: Mapping[Component, str], output: Output) -> None:
    shown = {component.value: hide_passwords(url) for component, url in urls.items()}
    if output is Output.JSON:
        print_json(shown)
        return
    for name, url in shown.items():
        print_line(escape(f"{name:<{max(map(len, shown))}}  {url}"))
