"""`sluice key`: create the keys that sign packages and stage statements."""

from pathlib import Path
from typing import Annotated

import typer

from sluice_cli.options import Output, OutputOption

app = typer.Typer(help="Create signing keys, and print their public keys.", no_args_is_help=True)

_NameOption = Annotated[
    str, typer.Option("--name", help="name in the policy; defaults to the file's name and key ID")
]
_StageOption = Annotated[
    str,
    typer.Option("--stage", metavar="STAGE", help="the key signs for this stage, not packages"),
]


@app.command()
def create(
    file: Annotated[Path, typer.Argument(help="new file for the private key")],
    name: _NameOption = "",
    stage: _StageOption = "",
    output: OutputOption = Output.TEXT,
) -> None:
    """Create a key pair in FILE and FILE.pub, and print its entry for a GovernancePolicy."""
    from sluice.services.packages.keys import create_key

    from sluice_cli.output import print_progress
    from sluice_cli.stages import print_key

    key = create_key(file, name, stage)
    print_progress(f"created {file}; keep it secret, and add this to spec.keys of the policy:")
    print_key(key, output)


@app.command()
def show(
    file: Annotated[Path, typer.Argument(help="private or public key in PEM format")],
    name: _NameOption = "",
    stage: _StageOption = "",
    output: OutputOption = Output.TEXT,
) -> None:
    """Print the public key as an entry for spec.keys of a GovernancePolicy."""
    from sluice.services.packages.keys import show_key

    from sluice_cli.stages import print_key

    print_key(show_key(file, name, stage), output)
