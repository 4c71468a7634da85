"""`sluice console`: the web console on this machine."""

import os
import sys
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer
from sluice.services.installation.target import Target

from sluice_cli.commands.open_ui import wait_for_interrupt
from sluice_cli.options import Output, OutputOption, with_target_excluding


@with_target_excluding("workspace")
def console(
    target: Target,
    port: Annotated[
        int | None,
        typer.Option(
            "--port",
            min=0,
            max=65535,
            help="port on 127.0.0.1; 0 picks a free one",
            show_default="9080, or a free one",
        ),
    ] = None,
    workspace: Annotated[
        Path | None,
        typer.Option(
            "--workspace",
            "-w",
            help="folder for artifacts and the model registry",
            show_default="that of the running Sluice, or build/sluice",
        ),
    ] = None,
    no_browser: Annotated[
        bool, typer.Option("--no-browser", help="only print the address")
    ] = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """Open the web console, until Ctrl-C.

    The console listens on 127.0.0.1 and acts with your own rights. In a cluster, it shows all
    namespaces that you can see, unless you select one with -n.
    """
    import webbrowser

    from sluice.services.installation.local.control import check_workspace
    from sluice_console.server import serve_console, tune_process

    from sluice_cli.output import print_json, print_progress

    if workspace:
        check_workspace(target.home, workspace)
        target = replace(target, workspace=workspace)
    tune_process()
    with suppress(KeyboardInterrupt), serve_console(target, port) as address:
        if output is Output.JSON:
            print_json({"url": address})
        else:
            typer.echo(address)
            if not no_browser and _has_desktop():
                webbrowser.open(address)
        sys.stdout.flush()
        print_progress("the console is running at this address; press Ctrl-C to stop it")
        wait_for_interrupt()


def _has_desktop() -> bool:
    """Return whether a browser would open in a window, instead of taking over the terminal."""
    has_display = any(os.environ.get(name) for name in ("DISPLAY", "WAYLAND_DISPLAY"))
    return sys.stdout.isatty() and (has_display or sys.platform == "darwin")
