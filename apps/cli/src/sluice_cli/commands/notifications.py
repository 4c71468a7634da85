"""`sluice notifications`: test the receivers of rollout notifications."""

from dataclasses import asdict
from pathlib import Path
from typing import Annotated

import typer
from sluice.services.installation.target import HOME

from sluice_cli.options import HomeOption, Output, OutputOption, read_target

app = typer.Typer(help="Test the webhooks that report rollouts.", no_args_is_help=True)


def _complete_receiver(context: typer.Context, incomplete: str) -> list[str]:
    from sluice.services.notifications import complete_receivers

    return complete_receivers(read_target(context).home, context.params.get("file"), incomplete)


@app.command("test")
def send_test(
    receivers: Annotated[
        list[str] | None,
        typer.Argument(
            help="names of receivers; all by default", autocompletion=_complete_receiver
        ),
    ] = None,
    file: Annotated[
        Path | None,
        typer.Option("--file", "-f", help="the receivers file; defaults to that of local mode"),
    ] = None,
    home: HomeOption = HOME,
    output: OutputOption = Output.TEXT,
) -> None:
    """Send a test notification from this machine, and fail unless every receiver accepts it."""
    from sluice.services.notifications import send_test_notifications

    from sluice_cli.output import print_json, print_line

    results = send_test_notifications(home, receivers or (), file)
    if output is Output.JSON:
        print_json([asdict(one) for one in results])
    else:
        print_line("\n".join(f"{one.receiver}: {one.error or 'delivered'}" for one in results))
    if not all(one.delivered for one in results):
        raise typer.Exit(1)
