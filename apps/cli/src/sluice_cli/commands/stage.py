"""`sluice stage`: move a model between stages, such as staging and production."""

from pathlib import Path
from typing import Annotated

import typer
from sluice.services.installation.target import DEFAULT_WORKSPACE, HOME, Target

from sluice_cli.commands.package import ModelArgument
from sluice_cli.commands.rollout import NameArgument
from sluice_cli.options import (
    Output,
    OutputOption,
    WorkspaceOption,
    with_target,
    with_target_excluding,
)

app = typer.Typer(
    help="Promote a model to the next stage with the signed result of its rollout.",
    no_args_is_help=True,
)


@app.command()
@with_target_excluding("workspace")
def attest(
    target: Target,
    model: ModelArgument,
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    output: OutputOption = Output.TEXT,
) -> None:
    """Submit a package's evaluation and signatures as ModelAttestations."""
    from sluice.services.approvals.attestations import attest_model

    from sluice_cli.output import print_result

    names = attest_model(target, workspace, model)
    print_result({"attestations": names}, [f"modelattestation/{one}" for one in names], output)


@app.command()
@with_target
def export(
    target: Target,
    name: NameArgument,
    to: Annotated[
        Path | None, typer.Option("--to", metavar="FILE", help="file for the signed statement")
    ] = None,
    digest: Annotated[
        str, typer.Option("--digest", help="digest of the model; defaults to the stable one's")
    ] = "",
    output: OutputOption = Output.TEXT,
) -> None:
    """Show the signed result of a deployment's rollout, and save it with --to."""
    from sluice.services.stages.statements import export_statement

    from sluice_cli.output import print_result

    found = export_statement(target, name, digest, to)
    print_result(found.to_dict(), found.describe(), output)


@app.command()
@with_target
def verify(
    target: Target,
    file: Annotated[Path, typer.Argument(help="statement from `sluice stage export`")],
    *,
    key: Annotated[
        Path | None,
        typer.Option("--key", metavar="FILE", help="the stage's public key, instead of the policy"),
    ] = None,
    stage: Annotated[
        str, typer.Option("--stage", help="required stage; defaults to the policy's, or staging")
    ] = "",
    min_soak: Annotated[
        str,
        typer.Option("--min-soak", metavar="DURATION", help="required soak time, such as 24h"),
    ] = "",
    digest: Annotated[str, typer.Option("--digest", help="required digest of the model")] = "",
    output: OutputOption = Output.TEXT,
) -> None:
    """Verify a statement without contacting the stage that signed it."""
    from sluice.services.stages.statements import verify_file

    from sluice_cli.output import print_result

    found = verify_file(target, file, key=key, stage=stage, min_soak=min_soak, digest=digest)
    print_result(found.to_dict(), found.describe(), output)


@app.command()
@with_target_excluding("workspace")
def promote(  # noqa: PLR0913 - each is an option of the command
    target: Target,
    name: NameArgument,
    *,
    to_context: Annotated[
        str, typer.Option("--to-context", help="kubeconfig context of the next stage")
    ] = "",
    to_namespace: Annotated[
        str, typer.Option("--to-namespace", help="namespace of the next stage")
    ] = "",
    to_kubeconfig: Annotated[
        Path | None, typer.Option("--to-kubeconfig", help="kubeconfig file of the next stage")
    ] = None,
    to_home: Annotated[
        Path | None,
        typer.Option("--to-home", metavar="FOLDER", help="state directory of the next stage"),
    ] = None,
    to_workspace: Annotated[
        Path | None,
        typer.Option("--to-workspace", help="workspace of --to-home; defaults to --workspace"),
    ] = None,
    to_file: Annotated[
        Path | None,
        typer.Option("--to-file", metavar="FILE", help="write YAML for GitOps instead of applying"),
    ] = None,
    file: Annotated[
        Path | None,
        typer.Option(
            "--file", "-f", help="the next stage's ModelDeployment; defaults to the existing one"
        ),
    ] = None,
    digest: Annotated[
        str, typer.Option("--digest", help="fail unless the stable model has this digest")
    ] = "",
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    output: OutputOption = Output.TEXT,
) -> None:
    """Submit the stable model to the next stage, with its package, signatures and statement.

    The model is pinned to its digest. It still needs the approvals and gates of the next stage.
    """
    destination = None
    if to_context or to_namespace or to_kubeconfig:
        if to_home or to_workspace:
            raise typer.BadParameter("--to-home and --to-workspace do not apply to a cluster")
        is_same_cluster = not (to_context or to_kubeconfig)
        destination = Target(
            kubeconfig=to_kubeconfig or target.kubeconfig,
            context=target.context if is_same_cluster else to_context,
            namespace=to_namespace,
        )
    elif to_home or to_workspace:
        destination = Target(home=to_home or HOME, is_home_given=True)
    from sluice.services.stages.promotion import PromotionRequest, Site, promote_model

    from sluice_cli.stages import print_promotion

    site = Site(target=destination, workspace=to_workspace or workspace) if destination else None
    request = PromotionRequest(
        name=name,
        source=Site(target=target, workspace=workspace),
        destination=site,
        to_file=to_file,
        manifest=file,
        digest=digest,
    )
    print_promotion(promote_model(request), None if to_file else destination, output)
