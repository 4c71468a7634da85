"""`sluice up`, `down`, `apply` and `delete`: run local mode, and manage deployments."""

from pathlib import Path
from typing import Annotated

import typer
from sluice.services import defaults
from sluice.services.installation.target import DEFAULT_WORKSPACE, HOME, Target

from sluice_cli.options import (
    HomeOption,
    WorkspaceOption,
    is_typed,
    report_as_usage,
    with_target,
)


def _parse_host(typed: str) -> str:
    from sluice.services.installation.local.control import parse_host

    with report_as_usage():
        return parse_host(typed)


def up(
    line: typer.Context,
    home: HomeOption = HOME,
    port: Annotated[int, typer.Option(help="port for prediction requests")] = defaults.PORT,
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    foreground: Annotated[
        bool, typer.Option("--foreground", help="run in the foreground until Ctrl-C")
    ] = False,
    metrics_port: Annotated[
        int | None,
        typer.Option(
            min=1, max=65535, help="port for the monitor's Prometheus metrics, on 127.0.0.1"
        ),
    ] = None,
    host: Annotated[
        str,
        typer.Option(
            callback=_parse_host,
            metavar="ADDRESS",
            help="IP address to listen on; unless it is loopback, every deployment needs"
            " spec.access",
        ),
    ] = defaults.HOST,
) -> None:
    """Start Envoy, a model server per revision, the rollout controller and the monitor locally.

    After a crash, --port and --host default to their previous values.
    """
    from sluice.services.installation.base_url import describe_base_urls
    from sluice.services.installation.local.control import choose_address, start

    port, host = choose_address(
        home, port if is_typed(line, "port") else None, host if is_typed(line, "host") else None
    )
    if foreground:
        from sluice.services.server.process import serve

        serve(home, port, workspace, metrics_port, host)
        return
    endpoint = start(home, port, workspace, metrics_port, host)
    _print(f"Sluice is running at {endpoint.url}/v2/models/NAME/infer (pid {endpoint.pid})")
    for text in describe_base_urls(Target(home=home)):
        _print(text)


def down(home: HomeOption = HOME) -> None:
    """Stop everything that `sluice up` started. Rollout state and evidence are kept on disk."""
    from sluice.services.installation.local.control import stop

    _print("Sluice has stopped" if stop(home) else f"{home}: Sluice is not running")


@with_target
def apply(
    target: Target,
    file: Annotated[
        Path,
        typer.Option(
            "--file", "-f", help="ModelDeployments, gate templates and governance objects"
        ),
    ],
) -> None:
    """Apply a ModelDeployment, like kubectl. The controller then rolls out its model."""
    from sluice.services.deploy.apply import apply_manifest
    from sluice.services.installation.choice import choose_installation
    from sluice.services.installation.home import report_new_home

    with report_new_home(target):
        target, deployments = apply_manifest(target, file, lambda name: _print(f"{name} applied"))
        names = [one.metadata.name for one in deployments]
        for step in choose_installation(target).advise_after_apply(names):
            _print(step.text, "yellow" if step.is_warning else None)


@with_target
def delete(
    target: Target,
    name: Annotated[
        str, typer.Argument(help="a ModelDeployment, or KIND/NAME as `sluice apply` prints it")
    ],
) -> None:
    """Delete a ModelDeployment (its routes first, then its servers) or another applied object."""
    from sluice.services.installation.choice import choose_installation

    _print(choose_installation(target).delete(name))


def _print(text: str, style: str | None = None) -> None:
    from sluice_cli.output import console

    console.print(text, style=style, markup=False, soft_wrap=True)
