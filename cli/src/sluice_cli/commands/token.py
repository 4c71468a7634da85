"""`sluice token`: the API tokens that a deployment accepts."""

from typing import Annotated

import typer

from sluice_cli.commands.options import Output, OutputOption, Target, read_target, with_target
from sluice_cli.commands.rollout import NameArgument

app = typer.Typer(help="API tokens of a deployment: create, list, revoke.", no_args_is_help=True)


def _complete_client(context: typer.Context, incomplete: str) -> list[str]:
    from sluice_cli.tokens import complete_clients

    return complete_clients(read_target(context), context.params.get("name") or "", incomplete)


ClientArgument = Annotated[
    str,
    typer.Argument(help="who uses the token, such as billing", autocompletion=_complete_client),
]


@app.command()
@with_target
def create(
    target: Target, name: NameArgument, client: ClientArgument, output: OutputOption = Output.TEXT
) -> None:
    """Print a new token for a client; only its digest is kept."""
    from sluice_cli.tokens import create_token

    create_token(target, name, client, output)


@app.command("list")
@with_target
def list_tokens(target: Target, name: NameArgument, output: OutputOption = Output.TEXT) -> None:
    """Client, ID and time of creation of each token."""
    from sluice_cli.tokens import show_tokens

    show_tokens(target, name, output)


@app.command()
@with_target
def revoke(
    target: Target,
    name: NameArgument,
    client: ClientArgument,
    token_id: Annotated[
        str | None, typer.Option("--id", help="only this one of the client's tokens")
    ] = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Refuse the tokens of a client from now on."""
    from sluice_cli.tokens import revoke_tokens

    revoke_tokens(target, name, client, token_id, output)
