"""`sluice token`: manage the API tokens of a deployment."""

from typing import Annotated

import typer
from sluice.services.installation.target import Target

from sluice_cli.commands.rollout import NameArgument
from sluice_cli.options import Output, OutputOption, read_target, with_target

app = typer.Typer(help="Create, list and revoke a deployment's API tokens.", no_args_is_help=True)


def _complete_client(context: typer.Context, incomplete: str) -> list[str]:
    from sluice.services.serving.tokens import complete_clients

    return complete_clients(read_target(context), context.params.get("name") or "", incomplete)


ClientArgument = Annotated[
    str,
    typer.Argument(help="name of the client, such as billing", autocompletion=_complete_client),
]


@app.command()
@with_target
def create(
    target: Target, name: NameArgument, client: ClientArgument, output: OutputOption = Output.TEXT
) -> None:
    """Create and print a token for a client. Only its digest is stored."""
    from sluice.services.serving.tokens import create_token

    from sluice_cli.tokens import print_created

    print_created(create_token(target, name, client), output)


@app.command("list")
@with_target
def show_tokens(target: Target, name: NameArgument, output: OutputOption = Output.TEXT) -> None:
    """List the client, ID and creation time of each token."""
    from sluice.services.serving.tokens import list_tokens

    from sluice_cli.tokens import print_tokens

    print_tokens(name, list_tokens(target, name), output)


@app.command()
@with_target
def revoke(
    target: Target,
    name: NameArgument,
    client: ClientArgument,
    token_id: Annotated[
        str | None, typer.Option("--id", help="revoke only the token with this ID")
    ] = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Revoke a client's tokens."""
    from sluice.services.serving.tokens import revoke_tokens

    from sluice_cli.tokens import print_revoked

    print_revoked(revoke_tokens(target, name, client, token_id), output)
