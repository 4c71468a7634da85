"""`sluice init` and `sluice train`: create a project, then train and register its model."""

import re
from pathlib import Path
from typing import Annotated, Any

import typer
from sluice.services.ci.provider import Provider
from sluice.services.defaults import PROJECT_FILE
from sluice.services.installation.target import DEFAULT_WORKSPACE, Target

from sluice_cli.options import (
    ContextOption,
    HostOption,
    ImageOption,
    KubeconfigOption,
    NamespaceOption,
    Output,
    OutputOption,
    ProjectOption,
    SettingsOption,
    WorkspaceOption,
    parse_source_options,
)


def init(  # noqa: PLR0913, PLR0917 - one for each option
    name: Annotated[
        str | None,
        typer.Argument(
            help="name of the model; defaults to --target, or with --ci to the project's"
        ),
    ] = None,
    file: ProjectOption = PROJECT_FILE,
    tables: Annotated[
        list[str] | None,
        typer.Option(
            "--from",
            metavar="TABLE",
            help="infer the project from this file, folder, glob pattern or URL; repeat it for"
            " tables that add features to the first",
            show_default=False,
        ),
    ] = None,
    query: Annotated[
        str | None,
        typer.Option(
            "--query",
            metavar="SELECT",
            help="SELECT or table name, for a database source",
            show_default=False,
        ),
    ] = None,
    source: Annotated[
        list[str] | None,
        typer.Option(
            "--source",
            metavar="KEY=VALUE",
            help="another key of `source`, such as sheet=2026 or decimal=','; may be repeated",
            show_default=False,
        ),
    ] = None,
    target: Annotated[
        str | None,
        typer.Option(
            "--target",
            metavar="COLUMN",
            help="column to predict",
            show_default="inferred from the table",
        ),
    ] = None,
    time: Annotated[
        str | None,
        typer.Option(
            "--time",
            metavar="COLUMN",
            help="column with the time at which each row would have been predicted",
            show_default="inferred from the table",
        ),
    ] = None,
    known: Annotated[
        list[str] | None,
        typer.Option(
            "--assume-known",
            metavar="NAME",
            help="use a table, TABLE.COLUMN or column that could leak the outcome, because it is"
            " known at prediction time; may be repeated",
            show_default=False,
        ),
    ] = None,
    series: Annotated[
        list[str] | None,
        typer.Option(
            metavar="COLUMN", help="forecast each series that this column names; may be repeated"
        ),
    ] = None,
    horizon: Annotated[
        str | None, typer.Option(metavar="DURATION", help="how far ahead to forecast, such as 7d")
    ] = None,
    function: Annotated[
        str | None,
        typer.Option(
            metavar="FILE:NAME",
            help="train with this function of a script or notebook, such as train.py:fit; none of"
            " its code runs now",
        ),
    ] = None,
    ci: Annotated[
        Provider | None,
        typer.Option(
            "--ci",
            help="also create a workflow that checks pull requests and deploys to staging",
            show_default=False,
        ),
    ] = None,
) -> None:
    """Create a commented sluice.yaml, from a template or inferred from tables.

    With --ci, an existing project only gets the workflow. No file is overwritten.
    """
    script, tables = _read_script(function, file, tables)
    if not tables and (target or query or source):
        raise typer.BadParameter(
            "--target, --query and --source require a table; specify it with --from"
        )
    if (known or time or series or horizon) and not tables:
        raise typer.BadParameter(
            "--time, --assume-known, --series and --horizon require a table; specify it with --from"
        )
    from sluice.services.ci.workflow import plan_workflow, read_project_name

    from sluice_cli.output import print_text

    has_project = ci is not None and not tables and file.exists()
    name = read_project_name(file, name) if has_project else name or _name_after(target)
    if name is None:
        raise typer.BadParameter("specify a name for the model, as in `sluice init churn`")
    workflow = plan_workflow(ci, name, file) if ci else None  # fails before anything is written
    if tables:
        _write_draft(
            name,
            file,
            _parse_source(tables, query, source),
            target,
            tables[1:],
            known=known or [],
            time=time,
            series=series or [],
            horizon=horizon,
            script=script,
        )
    elif not has_project:
        _write_template(name, file)
    if workflow:
        print_text("\n".join((*workflow.write(), *(f"next: {one}" for one in workflow.advice))))


def _read_script(
    function: str | None, file: Path, tables: list[str] | None
) -> tuple[Any, list[str] | None]:
    """Return the script of --function, and the tables, which default to the one that it reads."""
    if function is None:
        return None, tables
    from sluice.services.training.script import Script

    script = Script.read(function, file.parent)
    if tables:
        return script, tables
    if not (table := script.extract.table):
        raise typer.BadParameter("--function requires a table; specify it with --from")
    beside = script.file.parent / table
    return script, [str(beside) if beside.exists() else table]


def _name_after(target: str | None) -> str | None:
    return re.sub(r"[^a-z0-9]+", "-", (target or "").lower()).strip("-") or None


def _parse_source(tables: list[str], query: str | None, pairs: list[str] | None) -> dict[str, str]:
    if query and len(set(tables)) > 1:
        raise typer.BadParameter(
            "--query applies to a single --from; add other tables under `views` in the file"
        )
    return parse_source_options(tables[0], pairs, query or "")


def _write_draft(
    name: str,
    file: Path,
    source: dict[str, str],
    target: str | None,
    others: list[str],
    **options: Any,
) -> None:
    from sluice.services.project import write_draft
    from sluice_base.text import names_option

    from sluice_cli.output import console

    for finding in (findings := write_draft(name, file, source, target, others, **options)):
        console.print(finding, markup=False, soft_wrap=True)
    if any(map(names_option, findings)):
        console.print(
            f"to use other options, delete {file} and run `sluice init` again", markup=False
        )
    console.print(f"created {file}; run `sluice train`, or edit it first", markup=False)


def _write_template(name: str, file: Path) -> None:
    from sluice.services.project import write_template

    from sluice_cli.output import console

    schema = write_template(name, file)
    console.print(f"created {file}; edit it, then run `sluice train`", markup=False)
    console.print(
        f"created {schema}, a JSON Schema for completion and validation in editors", markup=False
    )


def train(  # noqa: PLR0913, PLR0917 - each is an option of the command
    file: ProjectOption = PROJECT_FILE,
    workspace: WorkspaceOption = DEFAULT_WORKSPACE,
    cluster: Annotated[bool, typer.Option("--cluster", help="train in Kubeflow")] = False,
    pods: Annotated[
        bool, typer.Option("--pods", help="train in one Pod per step, on a shared volume")
    ] = False,
    job: Annotated[bool, typer.Option("--job", help="train in one Job, without Kubeflow")] = False,
    settings: SettingsOption = None,
    host: HostOption = "",
    image: ImageOption = "",
    kubeconfig: KubeconfigOption = None,
    context: ContextOption = "",
    namespace: NamespaceOption = "",
    run: Annotated[
        str, typer.Option("--run", help="in a cluster: follow this existing run or Job")
    ] = "",
    no_wait: Annotated[
        bool, typer.Option("--no-wait", help="in a cluster: return once the run has started")
    ] = False,
    verbose: Annotated[
        bool, typer.Option("--verbose", "-v", help="also show whether it was compiled to ONNX")
    ] = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """Run the training pipeline locally or in a cluster, and register the model.

    With --namespace, local sources are uploaded and no cluster.yaml is needed. The pipeline runs in
    Kubeflow if it is installed, and otherwise in a Job.
    """
    # without -n, --cluster and --pods take their namespace and addresses from cluster.yaml
    is_installed = bool(namespace or context or job)
    if kubeconfig and not (is_installed or pods):
        typer.echo("warning: --kubeconfig is ignored; add -n to train in that cluster", err=True)
    _check_options((cluster, pods, job), run=run, can_follow=cluster or (is_installed and not pods))
    from sluice_cli.output import console, err_console, print_json

    if is_installed or cluster or pods:
        from sluice.services.training.installation import train_in_installation
        from sluice.services.training.remote import PipelineOptions, RemoteMode, train_remote

        target = Target(kubeconfig=kubeconfig, context=context, namespace=namespace)
        options = PipelineOptions(
            file=file, settings=settings, host=host, image=image, target=target
        )
        mode = RemoteMode(
            pods=pods, job=job, kubeflow=cluster, run=run, wait=not no_wait, workspace=workspace
        )
        result = (train_in_installation if is_installed else train_remote)(options, mode)
    else:
        from sluice_cli.training import train_with_progress

        # With JSON output, progress goes to stderr so that scripts can parse stdout.
        progress_console = err_console if output is Output.JSON else console
        result = train_with_progress(file, workspace, progress_console)
    if output is Output.JSON:
        print_json(result)
    elif verbose and result.get("compilation"):
        typer.echo(result["compilation"])


def _check_options(modes: tuple[bool, ...], *, run: str, can_follow: bool) -> None:
    if sum(modes) > 1:
        raise typer.BadParameter("use only one of --cluster, --pods and --job")
    if run and not can_follow:
        raise typer.BadParameter("--run requires --cluster or --namespace, and excludes --pods")
