"""`sluice up`, `down`, `apply` and `delete`: run local mode, and manage deployments."""

from pathlib import Path
from typing import Annotated

import typer
from sluice.services.target import HOME, Target

from sluice_cli.commands.options import HomeOption, WorkspaceOption, with_target_excluding


def _parse_host(typed: str) -> str:
    from ipaddress import ip_address

    try:
        return str(ip_address("127.0.0.1" if typed == "localhost" else typed))
    except ValueError:
        advice = "use an address of this machine, or 0.0.0.0 for all interfaces"
        raise typer.BadParameter(f"{typed!r} is not an IP address; {advice}") from None


def up(  # noqa: PLR0913, PLR0917 - each is an option of the command
    home: HomeOption = HOME,
    port: Annotated[int, typer.Option(help="port for prediction requests")] = 9000,
    workspace: WorkspaceOption = Path("build/sluice"),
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
    ] = "127.0.0.1",
) -> None:
    """Start Envoy, a model server per revision, the rollout controller and the monitor locally."""
    if foreground:
        from sluice.services.local_server import serve

        serve(home, port, workspace, metrics_port, host)
    else:
        from sluice_cli.local import start

        start(home, port, workspace, metrics_port, host)


def down(home: HomeOption = HOME) -> None:
    """Stop everything that `sluice up` started. Rollout state and evidence are kept on disk."""
    from sluice_cli.local import stop

    stop(home)


@with_target_excluding()
def apply(
    target: Target,
    file: Annotated[Path, typer.Option("--file", "-f", help="ModelDeployments and gate templates")],
) -> None:
    """Apply a ModelDeployment, like kubectl. The controller then rolls out its model."""
    if target.is_cluster:
        from sluice_cli.cluster.apply import apply_in_cluster

        apply_in_cluster(file, target)
        return
    from sluice.services.home import report_new_home

    from sluice_cli.local import apply_file

    with report_new_home(target):
        apply_file(file, target.home)


@with_target_excluding()
def delete(
    target: Target,
    name: Annotated[
        str, typer.Argument(help="a ModelDeployment, or KIND/NAME as `sluice apply` prints it")
    ],
) -> None:
    """Delete a ModelDeployment (its routes first, then its servers) or a gate template."""
    if target.is_cluster:
        from sluice_cli.cluster.apply import delete_in_cluster

        delete_in_cluster(name, target)
        return
    from sluice_cli.local import delete_object

    delete_object(name, target.home)
