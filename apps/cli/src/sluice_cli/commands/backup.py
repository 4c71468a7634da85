"""`sluice backup`: back up and restore a cluster installation."""

from pathlib import Path
from typing import Annotated

import typer
from sluice.services import defaults
from sluice.services.backup.choices import Method, Part

from sluice_cli.options import Output, OutputOption

app = typer.Typer(
    help="Create, list, verify and restore backups of a cluster installation.",
    no_args_is_help=True,
)

_METHOD = Method(defaults.VERIFY_METHOD)
LocationArgument = Annotated[
    str, typer.Argument(help="backup location: a folder or s3://BUCKET/PATH")
]
NameArgument = Annotated[str, typer.Argument(help="name of a backup, or latest")]
LedgerOption = Annotated[
    str,
    typer.Option(
        "--ledger", metavar="URL", help="the ledger's database: postgresql://USER@HOST/DATABASE"
    ),
]
MlflowOption = Annotated[
    str, typer.Option("--mlflow", metavar="URL", help="MLflow's database, in the same format")
]
SkipOption = Annotated[
    list[Part] | None, typer.Option("--skip", help="skip this part; may be repeated")
]
KubeconfigOption = Annotated[
    Path | None, typer.Option("--kubeconfig", help="kubeconfig file; defaults to kubectl's")
]
ContextOption = Annotated[
    str, typer.Option("--context", help="kubeconfig context; defaults to the current one")
]


@app.command()
def create(  # noqa: PLR0913, PLR0917 - each is an option of the command
    location: LocationArgument,
    ledger: LedgerOption = "",
    mlflow: MlflowOption = "",
    bucket: Annotated[
        list[str] | None, typer.Option("--bucket", help="bucket to back up; may be repeated")
    ] = None,
    namespace: Annotated[
        list[str] | None,
        typer.Option(
            "--namespace", "-n", help="namespace to back up; may be repeated; defaults to all"
        ),
    ] = None,
    keep: Annotated[
        int | None,
        typer.Option(
            "--keep",
            min=defaults.MINIMUM["keep"],
            help="keep only the newest N backups; by default all are kept",
        ),
    ] = None,
    method: Annotated[
        Method | None,
        typer.Option("--verify", help="verify the new backup, as with `verify --method`"),
    ] = None,
    skip: SkipOption = None,
    kubeconfig: KubeconfigOption = None,
    context: ContextOption = "",
    output: OutputOption = Output.TEXT,
) -> None:
    """Back up Kubernetes objects, databases and buckets without downtime."""
    from sluice.services.backup.tasks import Installation

    from sluice_cli import backup

    installation = Installation(
        databases={Part.LEDGER: ledger, Part.MLFLOW: mlflow},
        buckets=bucket or (),
        namespaces=namespace or (),
        skipped=skip or (),
        kubeconfig=kubeconfig,
        context=context,
    )
    backup.create(location, installation, keep, method, output)


@app.command("copy-erasures")
def copy_erasures(
    location: LocationArgument,
    ledger: Annotated[
        str, typer.Option("--ledger", metavar="URL", help="the ledger's database, as for `create`")
    ],
) -> None:
    """Copy the erasure list to the backups. `sluice erase` runs this in a Job if it needs to."""
    from sluice.services.backup import tasks

    from sluice_cli.output import print_line

    print_line(f"New subjects in the copy: {tasks.copy_erasures(location, ledger)}")


@app.command("list")
def list_backups(
    location: LocationArgument,
    max_age: Annotated[
        float | None,
        typer.Option(
            "--max-age",
            metavar="HOURS",
            min=0,
            max=1_000_000,
            help="exit with 1 if no usable backup is this recent",
        ),
    ] = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """List the name, state, version, size, parts and verification of each backup."""
    from sluice_cli import backup

    backup.show(location, max_age, output)


@app.command()
def verify(
    location: LocationArgument,
    name: NameArgument = defaults.LATEST_BACKUP,
    method: Annotated[
        Method,
        typer.Option(
            "--method",
            help="restore needs PostgreSQL's server programs; auto falls back to checksum",
        ),
    ] = _METHOD,
    output: OutputOption = Output.TEXT,
) -> None:
    """Verify a backup's checksums, restore its databases temporarily, and compare row counts."""
    from sluice_cli import backup

    backup.verify(location, name, method, output)


@app.command()
def restore(
    location: LocationArgument,
    name: NameArgument,
    ledger: LedgerOption = "",
    mlflow: MlflowOption = "",
    skip: SkipOption = None,
    kubeconfig: KubeconfigOption = None,
    context: ContextOption = "",
    output: OutputOption = Output.TEXT,
) -> None:
    """Restore a backup into a new installation. If it is interrupted, run it again."""
    from sluice.services.backup.tasks import Installation

    from sluice_cli import backup

    installation = Installation(
        databases={Part.LEDGER: ledger, Part.MLFLOW: mlflow},
        skipped=skip or (),
        kubeconfig=kubeconfig,
        context=context,
    )
    backup.restore(location, name, installation, output)
