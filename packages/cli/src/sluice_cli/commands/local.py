"""`sluice up`, `down`, `apply` and `delete`: run local mode, and manage deployments."""

from functools import partial
from pathlib import Path
from typing import Annotated

import typer
from sluice.services import defaults
from sluice.services.installation.target import DEFAULT_WORKSPACE, HOME, Target, format_hint

from sluice_cli.options import HomeOption, WorkspaceOption, is_typed, with_target_excluding


def _parse_host(typed: str) -> str:
    from ipaddress import ip_address

    try:
        return str(ip_address("127.0.0.1" if typed == "localhost" else typed))
    except ValueError:
        advice = "use an address of this machine, or 0.0.0.0 for all interfaces"
        raise typer.BadParameter(f"{typed!r} is not an IP address; {advice}") from None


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
    ] = "127.0.0.1",
) -> None:
    """Start Envoy, a model server per revision, the rollout controller and the monitor locally.

    After a crash, --port and --host default to their previous values.
    """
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
    _print_base_urls(Target(home=home))


def down(home: HomeOption = HOME) -> None:
    """Stop everything that `sluice up` started. Rollout state and evidence are kept on disk."""
    from sluice.services.installation.local.control import stop

    _print("Sluice has stopped" if stop(home) else f"{home}: Sluice is not running")


@with_target_excluding()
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
    from sluice.services.approvals.attach import attach_to_deployments
    from sluice.services.approvals.pinning import pin_digests

    pin = partial(pin_digests, target)
    if target.is_cluster:
        from sluice.services.installation.cluster.apply import apply_file

        target, deployments = apply_file(file, target, lambda name: _print(f"{name} applied"), pin)
        attach_to_deployments(target, deployments)
        for name in deployments:
            _print(f"to follow the rollout, run {format_hint(target, 'rollout', 'watch', name)}")
        return
    from sluice.services.installation.governance_objects import is_governed
    from sluice.services.installation.home import report_new_home
    from sluice.services.installation.local import control as local
    from sluice.services.installation.local.apply import apply_file as apply_locally
    from sluice.services.installation.object_names import DEPLOYMENT
    from sluice.services.rollouts.status import open_rollouts

    with report_new_home(target):
        names = apply_locally(file, target.home, pin)
        for name in names:
            _print(f"{name} applied")
        deployments = [one.partition("/")[2] for one in names if one.startswith(DEPLOYMENT)]
        attach_to_deployments(target, deployments)
        _print_base_urls(target, deployments)
        if deployments and not local.is_running(target.home):
            _print("Sluice is not running; start it with `sluice up`", "yellow")
        elif deployments and is_governed(open_rollouts(target), {}):
            _print(f"a change may need approval; to check, run {format_hint(target, 'approvals')}")


@with_target_excluding()
def delete(
    target: Target,
    name: Annotated[
        str, typer.Argument(help="a ModelDeployment, or KIND/NAME as `sluice apply` prints it")
    ],
) -> None:
    """Delete a ModelDeployment (its routes first, then its servers) or another applied object."""
    from sluice.services.installation.choice import choose_installation

    _print(choose_installation(target).delete(name))


def _print_base_urls(target: Target, names: list[str] | None = None) -> None:
    from sluice.services.installation.base_url import describe_base_urls

    for line in describe_base_urls(target, names):
        _print(line)


def _print(text: str, style: str | None = None) -> None:
    from sluice_cli.output import console

    console.print(text, style=style, markup=False, soft_wrap=True)
