"""`sluice demo`: run the demo of a project."""

from pathlib import Path
from typing import Annotated

import typer
from sluice.services import defaults
from sluice.services.installation.target import Target

from sluice_cli.options import ContextOption, KubeconfigOption, NamespaceOption


def demo(
    project: Annotated[Path, typer.Argument(help="folder with a demo.yaml")] = Path(
        "examples/flights"
    ),
    out: Annotated[Path, typer.Option(help="output folder")] = Path("build/demo"),
    port: Annotated[
        int, typer.Option(help="in local mode: port to serve the model on, at 127.0.0.1")
    ] = defaults.PORT,
    *,
    job: Annotated[
        bool,
        typer.Option("--job", help="in a cluster: train in Jobs, which is faster than Kubeflow"),
    ] = False,
    kubeconfig: KubeconfigOption = None,
    context: ContextOption = "",
    namespace: NamespaceOption = "",
) -> None:
    """Train a model and three candidates on real data, and roll them out under live traffic.

    The demo prints the address of a web console, in which you can follow the rollouts.
    With --namespace, the demo runs in a cluster, and its deployment keeps serving afterwards.
    """
    from sluice.services.demo.run import run_cluster_demo, run_demo

    from sluice_cli.demo import INTERRUPTED_MESSAGE, TerminalDisplay
    from sluice_cli.output import err_console

    target = Target(kubeconfig=kubeconfig, context=context, namespace=namespace)
    if target.traits.runs_pods or job:
        run_cluster_demo(project, out, target, TerminalDisplay(), job=job)
        return
    try:
        run_demo(project, out, port, TerminalDisplay())
    except KeyboardInterrupt:
        err_console.print(INTERRUPTED_MESSAGE)
        raise
