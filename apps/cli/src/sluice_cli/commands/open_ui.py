"""`sluice open`: reach the web pages and APIs of an installation from this machine."""

from contextlib import suppress
from threading import Event
from typing import Annotated
from urllib.parse import urlsplit

import typer
from sluice.services.installation.component import PORTS, Component
from sluice.services.installation.target import Target

from sluice_cli.options import Output, OutputOption, with_target_excluding


@with_target_excluding(home=False)
def open_components(
    target: Target,
    component: Annotated[
        Component | None,
        typer.Argument(help="if omitted, all installed web UIs are opened", show_default=False),
    ] = None,
    port: Annotated[
        int | None,
        typer.Option(
            "--port",
            min=0,
            max=65535,
            help="port on 127.0.0.1; 0 picks a free one",
            show_default=", ".join(f"{name} {number}" for name, number in PORTS.items()),
        ),
    ] = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Forward local ports to a cluster's web UIs, gateway or ledger, until Ctrl-C.

    If a default port is in use, a free one is chosen instead.
    """
    if port is not None and component is None:
        raise typer.BadParameter("--port requires a component, as in: sluice open mlflow")
    from sluice.services.installation.cluster.forwarding import forward_ports

    from sluice_cli.output import console, print_json, print_progress

    with suppress(KeyboardInterrupt), forward_ports(target, component, port) as urls:
        if output is Output.JSON:
            print_json(urls)
        else:
            width = max(map(len, urls))
            for name, url in urls.items():
                console.print(f"{name:<{width}}  {url}", markup=False, soft_wrap=True)
        if any(urlsplit(url).hostname == "127.0.0.1" for url in urls.values()):
            print_progress("forwarding; press Ctrl-C to stop")
            wait_for_interrupt()


def wait_for_interrupt() -> None:
    """Block until Ctrl-C."""
    Event().wait()
