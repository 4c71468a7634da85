"""`sluice features`: list feature views, and manage the online store."""

from pathlib import Path
from typing import Annotated

import typer
from sluice.services import defaults
from sluice.services.installation.target import DEFAULT_WORKSPACE, Target

from sluice_cli.options import (
    Output,
    OutputOption,
    WorkspaceOption,
    is_typed,
    parse_pairs,
    read_target,
    with_target,
)

app = typer.Typer(help="List feature views, and fill and inspect the online store.")


def _complete_view(context: typer.Context, incomplete: str) -> list[str]:
    from sluice.services.features.store_access import complete_views

    return complete_views(read_target(context), context.params.get("store") or "", incomplete)


FileOption = Annotated[
    Path | None,
    typer.Option("--file", "-f", help="the project file; defaults to sluice.yaml if it exists"),
]
StoreOption = Annotated[
    str,
    typer.Option(
        "--store",
        metavar="URL",
        help="the online store; defaults to SLUICE_FEATURE_STORE, or else to the installation's",
    ),
]
RegistryOption = Annotated[
    str,
    typer.Option("--registry", help="URL of the model registry; defaults to the installation's"),
]


@app.callback(invoke_without_command=True)
@with_target
def show_views(
    target: Target,
    line: typer.Context,
    file: FileOption = None,
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    registry: RegistryOption = "",
    store: StoreOption = "",
    output: OutputOption = Output.TEXT,
) -> None:
    """List the feature views with their owner, their freshness and the models that use them."""
    if command := line.invoked_subcommand:
        if any(is_typed(line, name) for name in line.params):
            raise typer.BadParameter(f"put the options after `{command}`")
        return
    from sluice.services.features.catalog import list_features
    from sluice.services.features.inventory import Scope

    from sluice_cli.features import print_views

    scope = Scope(target=target, project=file, workspace=workspace, registry=registry, store=store)
    print_views(list_features(scope), output)


@app.command()
@with_target
def fill(  # noqa: PLR0913, PLR0917 - the command's options
    target: Target,
    views: Annotated[
        list[str] | None,
        typer.Argument(help="fill only the views with these names", autocompletion=_complete_view),
    ] = None,
    model: Annotated[
        list[str] | None,
        typer.Option(help="fill the views of this model instead: a URI or a package folder"),
    ] = None,
    every: Annotated[
        str | None,
        typer.Option(metavar="DURATION", help="keep running, and fill at this interval: 5m"),
    ] = None,
    follow: Annotated[
        bool, typer.Option("--follow", help="keep running, and apply new records of topics at once")
    ] = False,
    rebuild: Annotated[
        bool, typer.Option("--rebuild", help="read each topic from its start again")
    ] = False,
    at: Annotated[
        str | None,
        typer.Option(metavar="TIME", help="use only the events that were known at this time"),
    ] = None,
    base: Annotated[
        str, typer.Option(help="the folder or s3:// URL where relative source paths start")
    ] = "",
    replace_source: Annotated[
        bool,
        typer.Option("--replace-source", help="replace a copy that came from another location"),
    ] = False,
    allow_shrink: Annotated[
        bool,
        typer.Option(
            "--allow-shrink", help="replace a copy although its source has shrunk sharply"
        ),
    ] = False,
    file: FileOption = None,
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    registry: RegistryOption = "",
    store: StoreOption = "",
    output: OutputOption = Output.TEXT,
) -> None:
    """Fill the online store with the views of the project and of all deployed models."""
    from sluice.services.features.filling import FillRequest, fill_features, fill_repeatedly
    from sluice.services.features.inventory import Scope

    from sluice_cli.features import print_fills

    scope = Scope(
        target=target, project=file, workspace=workspace, registry=registry, store=store, base=base
    )
    request = FillRequest(
        names=views or (),
        models=model or (),
        at=at,
        replace_source=replace_source,
        allow_shrink=allow_shrink,
        rebuild=rebuild,
    )
    if follow:
        from sluice.services.features.filling import follow_features

        from sluice_cli.backup import exit_on_sigterm

        with exit_on_sigterm():
            print_fills(follow_features(scope, request, every), output, is_endless=True)
    elif every is None:
        print_fills(fill_features(scope, request), output)
    else:
        print_fills(fill_repeatedly(scope, request, every), output, is_endless=True)


@app.command()
@with_target
def get(
    target: Target,
    key: Annotated[
        list[str], typer.Argument(metavar="KEY=VALUE...", help="the entity, such as customer=42")
    ],
    view: Annotated[
        str, typer.Option(help="read only the view with this name", autocompletion=_complete_view)
    ] = "",
    at: Annotated[
        str | None,
        typer.Option(
            metavar="TIME",
            help="the time of the request, in UTC unless it has a zone; defaults to now",
        ),
    ] = None,
    store: StoreOption = "",
    output: OutputOption = Output.TEXT,
) -> None:
    """Show the features of one entity, as a model server would read them."""
    from sluice.services.features.entities import get_features

    from sluice_cli.features import print_values

    pairs = parse_pairs(key, "the entity", "KEY")
    if len(dict(pairs)) < len(pairs):
        raise typer.BadParameter("specify one value for each key")
    print_values(get_features(target, store, dict(pairs), view, at), output)


@app.command()
@with_target
def forget(
    target: Target,
    key: Annotated[
        str, typer.Argument(metavar="KEY=VALUE", help="the entity, such as customer=42")
    ],
    undo: Annotated[
        bool, typer.Option("--undo", help="let the next fill store the entity again")
    ] = False,
    store: StoreOption = "",
    output: OutputOption = Output.TEXT,
) -> None:
    """Erase an entity from the online store, and exclude it from later fills."""
    from sluice.services.features.entities import allow_entity, forget_entity

    from sluice_cli.features import print_erasure

    ((name, value),) = parse_pairs([key], "the entity", "KEY")
    print_erasure((allow_entity if undo else forget_entity)(target, store, name, value), output)


@app.command()
@with_target
def prune(
    target: Target,
    unused_for: Annotated[
        str,
        typer.Option(metavar="DURATION", help="keep the views that were filled within this time"),
    ] = defaults.PRUNE_UNUSED_FOR,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="list the views without deleting them")
    ] = False,
    file: FileOption = None,
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    registry: RegistryOption = "",
    store: StoreOption = "",
    output: OutputOption = Output.TEXT,
) -> None:
    """Delete the stored views that neither the project nor a deployment needs."""
    from sluice.services.features.catalog import prune_features
    from sluice.services.features.inventory import Scope

    from sluice_cli.features import print_pruned

    scope = Scope(target=target, project=file, workspace=workspace, registry=registry, store=store)
    print_pruned(prune_features(scope, unused_for, dry_run=dry_run), output, dry_run=dry_run)


@app.command()
@with_target
def export(
    target: Target,
    *,
    to: Annotated[
        Path, typer.Option("--to", help="a new or existing Feast repository", file_okay=False)
    ] = Path(defaults.FEAST_FOLDER),
    file: FileOption = None,
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    store: StoreOption = "",
    output: OutputOption = Output.TEXT,
) -> None:
    """Export the project's views to Feast, with their whole history.

    Erased subjects and forgotten entities are left out. Add -n NAMESPACE to apply the erasures of
    a cluster.
    """
    from sluice.services.features.export import export_features
    from sluice.services.features.inventory import Scope

    from sluice_cli.output import print_result

    scope = Scope(target=target, project=file, workspace=workspace, store=store)
    files = {name: str(path) for name, path in export_features(scope, to).items()}
    print_result(
        files, [f"Exported {', '.join(files)} to {to}. Run `feast apply` in that folder."], output
    )
